//! Tests that discarding already checked operations bounds a history's size and never hides a
//! violation.

use crate::scale;
use crate::synthetic::{Mix, Shape, SplitMix64, generate};
use squall_history::linearizability::{BriefVerdict, SearchLimits, check_linearizable};
use squall_history::{History, HistoryBuilder, Outcome};
use squall_system::Output;

fn passes(history: &History) -> bool {
    check_linearizable(history, SearchLimits::new(1_000_000)) == BriefVerdict::Yes
}

/// Replays the history `whole`, discarding checked operations at intervals of `every` events.
/// Returns the remaining history and the peak number of retained operations.
fn pruned(whole: &History, every: u64, recent: usize) -> (History, usize) {
    let ends = whole.operations.iter().flat_map(|o| [(o.invoked_at, o), (o.returned_at, o)]);
    let mut events: Vec<_> = ends.collect();
    events.sort_by_key(|(at, _)| *at);
    let (mut builder, mut most, mut dropped) = (HistoryBuilder::new(), 0, 0);
    for (seq, (at, operation)) in (0..).zip(events) {
        match at == operation.invoked_at {
            true => builder.invoke(operation.id, &operation.op, seq, at),
            false => builder.complete(operation.id, &operation.outcome, seq, at),
        }
        most = most.max(builder.retained_operation_count());
        if seq % every == 0 {
            builder.prune(recent, SearchLimits::new(1_000_000), &mut |part| {
                dropped += part.operations.len()
            });
        }
    }
    assert_eq!(dropped + builder.retained_operation_count(), whole.operations.len());
    (builder.finish(), most)
}

fn shape(operations: u64, keys: u64, seed: u64) -> Shape {
    Shape { operations, clients: 4, keys, values: 0, unknown: 20_000, mix: Mix::STORE, seed }
}

#[test]
fn pruning_bounds_retained_operations() {
    let (rest, most) = pruned(&generate(&shape(20_000, 5, 1)), 400, 200);
    assert!(passes(&rest));
    assert!(most < 1000, "{most} operations were retained");
}

#[test]
fn pruning_hides_no_violation_even_with_wrong_indexes() {
    let (mut wrong, mut confirmed) = (0, 0);
    for seed in 0..1_000 * scale() {
        let mut draw = SplitMix64::new(seed);
        let mut whole = generate(&Shape { values: 3, ..shape(30, 1, seed) });
        let values: Vec<_> = whole.operations.iter().map(|o| o.op.value().cloned()).collect();
        for operation in &mut whole.operations {
            let Outcome::Ok { output, index, .. } = &mut operation.outcome else { continue };
            *index = draw.below(10);
            if operation.op.is_read() && draw.chance(100_000) {
                *output = Output::Value(values[draw.below(30) as usize].clone());
            }
        }
        let (rest, _) = pruned(&whole, 1 + seed % 7, 0);
        let (is_right, is_confirmed) = (passes(&whole), passes(&rest));
        assert!(is_right || !is_confirmed, "seed {seed}");
        wrong += u64::from(!is_right);
        confirmed += u64::from(is_confirmed && rest.operations.len() < 30);
    }
    assert!(
        wrong.min(confirmed) > 200 * scale(),
        "{wrong} histories had violations, {confirmed} passed after pruning"
    );
}
