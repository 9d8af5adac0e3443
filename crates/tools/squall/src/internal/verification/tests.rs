use squall_scenario::{FeatureKind, Judge, KnownFailure};
use squall_trace::{
    AppliedExemption, CheckId, Exemption, Inconclusive, InconclusiveCause, Signature, Status,
    Verdict, Violation,
};

use super::finding::Blindness;
use super::outcome::Findings;
use super::*;
use crate::internal::needs::Observations;

/// Returns a case with this `expect` table and `more` keys.
fn case(expect: &str, more: &str) -> Case {
    case_in_format("1.7", expect, more)
}

fn case_in_format(version: &str, expect: &str, more: &str) -> Case {
    let text = format!(
        "squall-case = '{version}'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
         expect = {{ {expect} }}\n{more}"
    );
    squall_scenario::parse_case("x.case.toml", &text, &[]).unwrap()
}

/// Returns the finding of a passing run of `case`, after a `change` to its report.
fn finding_with(case: &Case, change: impl FnOnce(&mut RunReport)) -> Finding {
    let mut run = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);
    let mut report = run.run_to_verdict();
    assert_eq!(report.verdict, Verdict::Pass);
    change(&mut report);
    finding(case, &run, &report)
}

fn violation(signature: &str, message: &str) -> Violation {
    Violation::new(signature.parse::<Signature>().unwrap(), message)
}

#[test]
fn outcome_follows_from_the_findings() {
    use Finding::{Blind, Evidence, HasBug, HasBugAndOtherFailure, HasPartOfBug};
    use Outcome::{
        BlindGuard, Fixed, NoEvidence, OtherFailure, Regressed, Reproduced, TooFewSeeds,
    };

    let rate = "failure-rate = { of = 'case', failed = 5, seeds = 10, uncovered = 5 }";
    let mixed = case(
        "verdict = 'pass', signatures = ['sut/halt']",
        &rate.replace(" }", ", mixed = true }"),
    );
    let fixed = case("verdict = 'pass', signatures = ['sut/halt']", rate);
    let open = case("verdict = 'fail', signatures = ['sut/halt']", rate);
    let unguarded = case("verdict = 'pass', signatures = ['sut/halt']", "");

    let other = Finding::OtherFailure { has_ended_early: false };
    let early = Finding::OtherFailure { has_ended_early: true };
    let unchecked = Blindness::Untested(CheckId::Sut, "");
    let declared = Blindness::Exempt(Exemption::DeclaredExit);
    let blind = Blind(unchecked.clone());
    let excused = Blind(declared.clone());
    let damaged = Blind(Blindness::Exempt(Exemption::DamagedExit));
    let limit = Inconclusive::new(InconclusiveCause::RunLimit, "");
    let cut_off = Blind(Blindness::Inconclusive(limit.clone()));
    let missed =
        Blind(Blindness::Inconclusive(Inconclusive::new(InconclusiveCause::MissedStep, "")));

    let ended = Blindness::EarlyEnd("a".into());
    let disguise = Blindness::Disguise("a".into());
    let similar = Blind(disguise.clone());
    let unrelated = Blind(ended.clone());

    // The first finding is that of the saved seed. Each other one is worth one expected failure.
    let table: [(&Case, &[&Finding], Outcome); 29] = [
        (
            &fixed,
            &[&Evidence, &Evidence, &Evidence, &Evidence, &similar],
            BlindGuard(disguise.clone()),
        ),
        (&fixed, &[&similar, &Evidence, &Evidence, &Evidence], BlindGuard(disguise)),
        (&fixed, &[&unrelated, &Evidence, &Evidence, &Evidence], Fixed),
        (
            &fixed,
            &[&Evidence, &Evidence, &Evidence, &Evidence, &unrelated, &unrelated, &unrelated],
            Fixed,
        ),
        (
            &fixed,
            &[
                &Evidence, &Evidence, &Evidence, &Evidence, &unrelated, &unrelated, &unrelated,
                &unrelated,
            ],
            BlindGuard(ended),
        ),
        (&fixed, &[&Evidence, &Evidence, &Evidence, &Evidence], Fixed),
        (&fixed, &[&Evidence, &Evidence, &Evidence], TooFewSeeds),
        (&fixed, &[&Evidence, &Evidence, &Evidence, &blind], TooFewSeeds),
        (&mixed, &[&Evidence, &Evidence, &Evidence, &Evidence], Outcome::MixedRate),
        (&mixed, &[&Evidence, &HasBug], Regressed),
        (&fixed, &[&Evidence, &blind, &blind], NoEvidence(Some(unchecked.clone()))),
        (&fixed, &[&HasBug], Regressed),
        (&fixed, &[&other, &Evidence, &HasBug], Regressed),
        (&fixed, &[&Evidence, &Evidence, &other], OtherFailure(OwnBug::DidNotOccur)),
        (&fixed, &[&Evidence, &Evidence, &early], OtherFailure(OwnBug::MayBeHidden)),
        (&fixed, &[&other, &blind], OtherFailure(OwnBug::MayBeHidden)),
        (&fixed, &[&Evidence, &Evidence, &Evidence, &excused], BlindGuard(declared.clone())),
        (&fixed, &[&excused, &Evidence, &Evidence], BlindGuard(declared)),
        (&fixed, &[&damaged, &Evidence, &Evidence, &Evidence, &damaged], Fixed),
        (&fixed, &[&missed, &Evidence, &Evidence, &Evidence], Fixed),
        (&fixed, &[&cut_off, &Evidence, &Evidence], Outcome::Inconclusive(limit)),
        (&open, &[&HasBug], Reproduced),
        (&open, &[&cut_off, &HasBugAndOtherFailure, &HasBug], Reproduced),
        (&open, &[&other, &HasBug], OtherFailure(OwnBug::Occurs)),
        (&open, &[&HasBugAndOtherFailure], OtherFailure(OwnBug::Occurs)),
        (&open, &[&HasPartOfBug], Outcome::PartlyReproduced),
        (&open, &[&Evidence, &Evidence, &Evidence, &Evidence], Outcome::NotReproduced),
        (&unguarded, &[&Evidence], Fixed),
        (&unguarded, &[&blind], NoEvidence(Some(unchecked))),
    ];
    for (case, findings, expected) in table {
        let all = Vec::from_iter(findings[1..].iter().copied().cloned());
        let measured_evidence = all.iter().filter(|finding| **finding == Evidence).count() as u64;
        let others = Findings { all, measured_evidence };
        assert_eq!(decide(case, findings[0], &others), expected, "{findings:?}");
    }
}

#[test]
fn bug_is_identified_by_its_signature_and_its_wording() {
    let worded = case("verdict = 'pass', signatures = ['sut/halt'], wording = 'entry*is lost'", "");
    let wordless = case("verdict = 'pass', signatures = ['sut/halt']", "");
    let data = case("verdict = 'pass', signatures = ['linearizable/stale-read']", "");
    for (case, signature, message, expected) in [
        (&worded, "sut/halt", "entry 7 is lost", true),
        (&worded, "sut/halt", "entry 7 is corrupt", false),
        (&worded, "sut/panic", "entry 7 is lost", false),
        (&wordless, "sut/halt", "entry 7 is corrupt", true),
        (&data, "linearizable/stale-read", "", true),
        (&data, "durability/acked-write-lost", "", false),
    ] {
        let verdict = Verdict::Fail(vec![violation(signature, message)]);
        let found = finding_with(case, |report| report.verdict = verdict);
        assert_eq!(found.has_bug(), expected, "{signature} {message}");
    }
}

#[test]
fn listed_entry_needs_evidence_if_it_can_match_the_bug() {
    let lost = "signatures = ['durability/acked-write-lost']";
    let stall = "signatures = ['liveness/no-leader']";
    let crash = "signatures = ['sut/halt'], wording = 'lost'";
    let any_stall = "['liveness/*']\nevents = ['cause']";
    for (verdict, bug, entry, signature, message, is_known) in [
        ("pass", lost, "['durability/row-lost#a']", "durability/row-lost#a", "", true),
        ("pass", lost, "['durability/*']", "durability/acked-write-lost", "", false),
        ("pass", lost, "['durability/*']", "durability/row-lost#a", "", false),
        (
            "pass",
            lost,
            "['durability/*']\nearlier = ['cause']",
            "durability/row-lost#a",
            "cause",
            false,
        ),
        ("pass", stall, any_stall, "liveness/no-read", "cause", true),
        ("pass", stall, any_stall, "liveness/no-leader", "cause", true),
        ("pass", stall, "['liveness/*']\nearlier = ['cause']", "liveness/no-read", "cause", true),
        ("fail", stall, any_stall, "liveness/no-read", "cause", true),
        ("fail", stall, any_stall, "liveness/no-leader", "cause", false),
        ("pass", crash, "['sut/halt']", "sut/halt", "corrupt", true),
        ("pass", crash, "['sut/halt']", "sut/halt", "lost", false),
        ("pass", crash, "['sut/halt']\nevents = ['wording:lost']", "sut/halt", "lost", false),
    ] {
        let list = format!("[[failure]]\nname = 'a'\nreason = 'x'\nsignatures = {entry}");
        let mut case = case(&format!("verdict = '{verdict}', {bug}"), "");
        case.scenario.add_other_bugs(KnownFailure::parse_list("x", list.as_bytes()).unwrap());

        let violation = violation(signature, message).with_events(&[(1, 0)]);
        let status = Judge::new(&case.scenario).status(&violation);
        assert_eq!(status.known_as().is_some(), is_known, "{verdict} {bug}, {entry}, {signature}");
    }
}

#[test]
fn run_with_a_known_failure_counts_unless_that_may_hide_the_bug() {
    let case = case("verdict = 'pass', signatures = ['sut/panic']", "");
    for (signature, has_reached_end, expected) in [
        ("sut/halt", true, Finding::Evidence),
        ("sut/halt", false, Finding::Blind(Blindness::EarlyEnd("other".into()))),
        ("sut/panic", true, Finding::Blind(Blindness::Disguise("other".into()))),
    ] {
        let known = Violation { status: Status::Known("other".into()), ..violation(signature, "") };
        let found = finding_with(&case, |report| {
            report.verdict = Verdict::Fail(vec![known]);
            report.has_reached_end = has_reached_end;
        });
        assert_eq!(found, expected, "{signature}, {has_reached_end}");
    }
}

/// Returns the finding of seed 1 of `case`, if it has a known failure with this `signature`.
fn finding_beside(case: &Case, signature: &str) -> Finding {
    let known = Violation { status: Status::Known("other".into()), ..violation(signature, "full") };
    finding_with(case, |report| report.verdict = Verdict::Fail(vec![known]))
}

#[test]
fn known_anomaly_of_a_key_hides_another_anomaly() {
    let case = case("verdict = 'pass', signatures = ['linearizable/stale-read']", "");
    let hidden = Finding::Blind(Blindness::EarlyEnd("other".into()));
    assert_eq!(finding_beside(&case, "linearizable/value-never-written"), hidden);
    assert_eq!(finding_beside(&case, "durability/row-lost#users"), Finding::Evidence);
}

#[test]
fn known_crash_with_another_wording_is_only_suspected_in_the_saved_seed() {
    let mut case = case("verdict = 'pass', signatures = ['sut/halt'], wording = 'lost'", "");
    let suspected = Finding::Blind(Blindness::Disguise("other".into()));
    assert_eq!(finding_beside(&case, "sut/halt"), suspected);

    case.seed = 2;
    let not_counted = Finding::Blind(Blindness::EarlyEnd("other".into()));
    assert_eq!(finding_beside(&case, "sut/halt"), not_counted);
}

#[test]
fn exemption_only_blinds_a_seed_to_the_failure_that_it_excuses() {
    let exit = AppliedExemption::new(Exemption::DeclaredExit, [1], "");
    let exit = exit.excusing(&Signature::of_sut("halt", "corrupt"));
    let stale = AppliedExemption::new(Exemption::StaleReads, [], "");
    for (bug, applied, is_blind) in [
        ("sut/halt#corrupt", &exit, true),
        ("sut/*", &exit, true),
        ("sut/halt#full", &exit, false),
        ("linearizable/stale-read", &exit, false),
        ("linearizable/stale-read", &stale, true),
        ("linearizable/lost-update", &stale, false),
    ] {
        let case = case(&format!("verdict = 'pass', signatures = ['{bug}']"), "");
        let found = finding_with(&case, |report| report.applied_exemptions = vec![applied.clone()]);
        let blind = Finding::Blind(Blindness::Exempt(applied.exemption));
        assert_eq!(found, if is_blind { blind } else { Finding::Evidence }, "{bug}");
    }
}

#[test]
fn older_case_needs_the_part_of_a_server_that_revealed_its_bug() {
    for (signature, wording, name) in [
        ("convergence/diverged#users.epoch", "", "users.epoch"),
        ("durability/row-lost#tokens", "", "tokens.*"),
        ("sut/assertion#check-bad-sum", "a program of the operator failed", "check"),
    ] {
        let expect =
            format!("verdict = 'pass', signatures = ['{signature}'], wording = '{wording}'");
        let finding_if_declared = |name: &str| {
            finding_with(&case_in_format("1.6", &expect, "sut = 'server:a.toml'"), |report| {
                report.tested.extend(
                    [CheckId::Convergence, CheckId::Durability].map(|id| (id.name(), true)),
                );
                report.declared_locations.insert(name.to_owned());
            })
        };
        assert_eq!(finding_if_declared(name), Finding::Evidence);
        assert!(matches!(
            finding_if_declared("users"),
            Finding::Blind(Blindness::Lacks(features)) if features[0].name == name
        ));
    }
}

#[test]
fn pattern_must_match_the_recorded_line_or_else_the_wording() {
    let recorded = "needs = { lines = ['ERROR code 7 in the log'], except = ['*'] }";
    let expect = "verdict = 'pass', signatures = ['sut/assertion#error'], \
                  wording = 'it logged a forbidden line: ERROR code*in the log'";
    for (needs, pattern, counts) in [
        (recorded, "ERROR code 7*log", true),
        (recorded, "ERROR code 8", false),
        ("", "ERROR code 7", true),
        ("", "log*ERROR", false),
    ] {
        let version = if needs.is_empty() { "1.6" } else { "1.7" };
        let case = case_in_format(version, expect, &format!("sut = 'server:a.toml'\n{needs}"));
        let found = finding_with(&case, |report| {
            let pieces = pattern.split('*').map(str::to_owned).collect();
            report.declared_locations.insert("error".to_owned());
            report.forbidden_patterns.insert("error".to_owned(), vec![pieces]);
        });
        assert_eq!(found == Finding::Evidence, counts, "{needs}, {pattern}");
    }
}

#[test]
fn occurrence_is_needed_only_if_every_failure_and_some_pass_had_it() {
    let mut case = case("verdict = 'pass', signatures = ['sut/halt']", "");
    let mut run = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);
    let report = run.run_to_verdict();
    let reach = |report: &mut RunReport, points: &[&str]| {
        report.application_coverage =
            points.iter().map(|name| (format!("app/{name}"), 1)).collect();
    };

    let mut observations = Observations::default();
    let mut observe = |has_bug, points: &[&str]| {
        let mut report = report.clone();
        reach(&mut report, points);
        if has_bug {
            report.verdict = Verdict::Fail(vec![violation("sut/halt", "")]);
        } else {
            // A seed counts as a pass although it has an unrelated failure.
            report.verdict = Verdict::Fail(vec![violation("durability/row-lost#users", "")]);
        }
        observations.add(&case, &run, &report);
    };
    (0..5).for_each(|_| observe(true, &["cause", "trace", "noise"]));
    observe(true, &["cause", "trace"]);
    observe(false, &["cause", "noise"]);
    observe(false, &["noise"]);

    let (needs, uncovered) = observations.conclude(&case, &run.sut).unwrap();
    assert_eq!(uncovered, 1);
    case.needs = needs;
    assert_eq!(finding_with(&case, |report| reach(report, &["cause"])), Finding::Evidence);
    assert_eq!(
        finding_with(&case, |report| reach(report, &["trace", "noise"])),
        Finding::Blind(Blindness::Lacks(vec![FeatureKind::Coverage.of("cause")]))
    );
}
