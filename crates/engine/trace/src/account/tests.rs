//! Tests of the notes that follow from the totals, and of those that a terminal shows.

use squall_system::NodeSet;

use super::*;
use crate::any_value::{AnyValue, Source};
use crate::{Exemption, HealthCheck, HealthResult, Signature};

impl AnyValue for Account {
    fn generate(source: &mut Source) -> Self {
        let kind = source.choose(&[NoteKind::Exemption, NoteKind::OwnCheck, NoteKind::Unused]);
        let note = Note { kind, text: source.any(), items: source.list(2, Source::any) };
        Account { held: source.list(2, Source::any), notes: vec![note] }
    }
}

/// Returns the totals of one run in which only the `tested` checks had anything to examine.
fn run(tested: &[&str]) -> ScenarioTotals {
    let mut totals = ScenarioTotals { name: "chaos".into(), runs: 1, ..ScenarioTotals::default() };
    for check in ["config-safety", "linearizable"] {
        totals.tested.checks.insert(check.into(), tested.contains(&check).into());
    }
    totals
}

fn skip(totals: &mut ScenarioTotals, reason: &str, item: &str) {
    totals.tested.not_tested.insert(reason.into(), [(item.into(), 1)].into());
}

fn text(account: &Account, is_verbose: bool) -> String {
    let lines = account.lines(is_verbose, "-v").into_iter();
    lines.map(|(label, text)| format!("{label}: {text}\n")).collect()
}

#[test]
fn terminal_shows_the_exemptions_and_the_three_gravest_notes_and_counts_the_rest() {
    let mut totals = run(&["linearizable"]);
    totals.tested.faults.insert("clog".into(), 0);
    totals.tested.limits.extend(Note::list(NoteKind::Relaxed, "relaxed by", ["`stale-reads`"]));
    totals.coverage.insert("app/lease expired".into(), 0);
    totals
        .exemptions
        .insert(Exemption::DamagedNode, Extent { runs: 1, nodes: NodeSet::first_n(1) });

    let expected = "\
exempt: damaged-node {n1}
note: not tested (never reached): lease expired
note: relaxed by: `stale-reads`
note: not tested (nothing to check): config-safety
more: 1 note, which -v shows
";
    let account = Account::new(&[totals]);
    assert_eq!(text(&account, false), expected);
    assert!(text(&account, true).ends_with("without effect: clog\nheld: linearizable\n"));
}

#[test]
fn undeclared_feature_is_neither_shown_nor_counted_by_default() {
    let mut totals = run(&["config-safety", "linearizable"]);
    skip(&mut totals, "it does not support learners", "cluster.learners");

    let account = Account::new(&[totals]);
    assert_eq!(text(&account, false), "");
    assert!(text(&account, true).contains("because it does not support learners"));
}

#[test]
fn workaround_is_shown_beside_any_number_of_graver_notes_and_after_a_failure() {
    for failed_runs in [0, 1] {
        let mut totals = ScenarioTotals { failed_runs, ..run(&[]) };
        skip(&mut totals, CheckTotals::WORKAROUNDS, "delay-purge");
        let mut account = Account::new(&[totals]);
        account.extend((0..5).map(|check| Note::sentence(NoteKind::OwnCheck, format!("{check}"))));

        let text = text(&account, false);
        assert!(text.contains("your production system still has the bugs"), "{text}");
        assert_eq!(text.matches("note: ").count(), 3, "{text}");
    }
}

#[test]
fn violated_check_has_neither_held_nor_gone_untested() {
    let mut failed = run(&["linearizable"]);
    failed.signatures.insert(Signature::new("config-safety", "two-pending"));
    failed.signatures.insert(Signature::new("linearizable", "stale-read"));
    let mut other = run(&["linearizable"]);
    other.tested.limits.extend(Note::list(
        NoteKind::CheckOff,
        "off",
        ["config-safety/two-pending"],
    ));

    assert!(text(&Account::new(&[other.clone()]), true).contains("config-safety"));
    assert_eq!(Account::new(&[other, failed]), Account::default());
}

#[test]
fn health_check_that_most_runs_have_met_is_only_counted() {
    for (met, is_shown) in [(2, true), (3, false)] {
        let mut totals = ScenarioTotals { runs: met + 2, ..ScenarioTotals::default() };
        for (result, runs) in [(HealthResult::Met, met), (HealthResult::NoQuorum, 2)] {
            let extent = Extent { runs, nodes: NodeSet::EMPTY };
            totals.health.insert((HealthCheck::Service, result), extent);
        }

        let text = text(&Account::new(&[totals]), false);
        assert_eq!(text.starts_with("note: not tested in 2 runs"), is_shown, "{text}");
        assert_eq!(text.starts_with("more: 1 note"), !is_shown, "{text}");
    }
}

#[test]
fn limit_remains_only_if_every_finished_run_has_it() {
    let with = |items: [&str; 2]| {
        let mut totals = run(&[]).tested;
        totals.limits.extend(Note::list(NoteKind::CheckOff, "off", items));
        totals
    };

    let mut sum = CheckTotals::default();
    for part in [with(["a", "b"]), CheckTotals::default(), with(["b", "c"])] {
        sum.add(&part);
    }
    assert_eq!(sum.limits[0].to_string(), "off: b");

    sum.add(&run(&[]).tested);
    assert_eq!(sum.limits, []);
}

#[test]
fn long_list_is_cut_to_one_line() {
    let names = (0..30).map(|number| format!("check-{number}"));
    let note = Note::list(NoteKind::CheckOff, "not tested", names).expect("it has items");
    assert_eq!(note.brief(), "not tested: check-0, check-1, check-2, check-3, check-4 and 25 more");
}
