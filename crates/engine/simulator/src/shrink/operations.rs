//! Shrinking passes that turn the workload into a script, from which single operations can be
//! removed.

use std::collections::BTreeMap;

use bytes::Bytes;
use squall_history::OpId;
use squall_scenario::ScriptedOp;
use squall_system::{NodeId, Op};
use squall_trace::EventKind;

use super::Search;

/// Replaces the random workload with the operations that it generated in the best run.
pub(super) fn script_workload(search: &mut Search<'_>) {
    search.pass = "workload";
    if search.best.candidate.scenario.workload.script.is_empty() {
        let script = fault_phase_operations(search);
        search.attempt_change(|scenario| scenario.workload.script = script);
    }
}

/// Replaces the keys and values of scripted operations with short ones.
pub(super) fn rename(search: &mut Search<'_>) {
    let mut script = renamed(&search.best.candidate.scenario.workload.script);
    if search.contract.is_expensive {
        make_traceable(&mut script);
    }
    if !script.is_empty() {
        search.attempt_change(|scenario| scenario.workload.script = script);
    }
}

/// Sorts the scripted operations by start time.
pub(super) fn sort(search: &mut Search<'_>) {
    search.attempt_change(|scenario| scenario.workload.script.sort_by_key(|op| op.at));
}

/// Repeats the best run and returns the operations of its fault phase as a script, each directed at the
/// node that received its first attempt.
fn fault_phase_operations(search: &mut Search<'_>) -> Vec<ScriptedOp> {
    let mut script: Vec<(OpId, ScriptedOp)> = Vec::new();
    let mut asked: BTreeMap<OpId, NodeId> = BTreeMap::new();
    let mut in_fault_phase = true;
    search.observe(&mut |event| match &event.kind {
        EventKind::Phase { name } => in_fault_phase = *name == squall_trace::Phase::Faults,
        // The system's own workload reacts to its results, so it runs again instead.
        EventKind::Invoke { id, op } if in_fault_phase && !id.is_from_workload() => {
            // Removing faults or earlier operations may keep this one from starting.
            let op = ScriptedOp {
                optional: true,
                ..ScriptedOp::new(id.client, event.at, (**op).clone())
            };
            script.push((*id, op));
        }
        EventKind::Attempt { id, to, .. } => {
            asked.entry(*id).or_insert(*to);
        }
        _ => {}
    });

    let with_node = |(id, op): (OpId, ScriptedOp)| ScriptedOp { to: asked.get(&id).copied(), ..op };
    script.into_iter().map(with_node).collect()
}

/// Renames keys to `k0`, `k1`, ... and values to `1`, `2`, ... in order of appearance.
fn renamed(script: &[ScriptedOp]) -> Vec<ScriptedOp> {
    let mut keys = BTreeMap::new();
    let mut values = BTreeMap::new();
    let index = |indexes: &mut BTreeMap<Bytes, usize>, name: &Bytes| {
        let next = indexes.len();
        *indexes.entry(name.clone()).or_insert(next)
    };

    let renamed = script.iter().map(|scripted| {
        let key = crate::key_name(index(&mut keys, scripted.op.key()) as u64, 0);
        let mut value = |old: &Bytes| Bytes::from((index(&mut values, old) + 1).to_string());
        let values = [scripted.op.expected_value().flatten(), scripted.op.value()];
        let [expect, new] = values.map(|old| old.map(&mut value));
        let new = match &scripted.op {
            Op::Call { call, .. } => call.clone(),
            _ => new.unwrap_or_default(),
        };

        let op = scripted.op.kind().to_op(key, expect, new);
        ScriptedOp { op, ..scripted.clone() }
    });
    renamed.collect()
}

/// Names each value after the operation that first writes it, as in `2.1_`. Only such values are
/// [recognized](crate::recorder::written_values) in a server's files, which its explanations rely on.
fn make_traceable(script: &mut [ScriptedOp]) {
    let mut counts = BTreeMap::new();
    let mut names = BTreeMap::new();
    for ScriptedOp { client, op, .. } in script.iter() {
        let number = counts.entry(client).or_insert(0);
        *number += 1;
        if let Some(value) = op.value() {
            names.entry(value.clone()).or_insert(Bytes::from(format!("{client}.{number}_")));
        }
    }

    let name = |value: &Bytes| names.get(value).unwrap_or(value).clone();
    for ScriptedOp { op, .. } in script {
        if let Some(value) = op.value() {
            let expected = op.expected_value().flatten().map(name);
            *op = op.kind().to_op(op.key().clone(), expected, name(value));
        }
    }
}

/// Applies [`make_traceable`] to the `new` script if it was applied to the `old` one. Removing an
/// operation or a client changes the IDs of the later operations, so their values must change too.
pub(super) fn keep_traceable(old: &[ScriptedOp], new: &mut [ScriptedOp]) {
    let mut traceable = old.to_vec();
    make_traceable(&mut traceable);
    if !old.is_empty() && old == traceable {
        make_traceable(new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renaming_preserves_equality() {
        let put = |client, key: &'static str, value: &'static str| {
            ScriptedOp::new(client, 0, Op::Put { key: key.into(), value: value.into() })
        };
        let mut script = renamed(&[put(1, "k7", "1.4"), put(2, "k9", "2.1"), put(1, "k7", "2.1")]);
        let expected = [put(1, "k0", "1"), put(2, "k1", "2"), put(1, "k0", "2")];
        assert_eq!(script, expected);

        make_traceable(&mut script);
        assert_eq!(script, [put(1, "k0", "1.1_"), put(2, "k1", "2.1_"), put(1, "k0", "2.1_")]);

        // Other values stay as they are, because the failure may depend on their size.
        let mut shorter = [script[2].clone()];
        keep_traceable(&expected, &mut shorter);
        assert_eq!(shorter, [put(1, "k0", "2.1_")]);
        keep_traceable(&script, &mut shorter);
        assert_eq!(shorter, [put(1, "k0", "1.1_")]);
    }
}
