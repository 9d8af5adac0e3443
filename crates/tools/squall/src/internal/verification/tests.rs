use squall_scenario::Judge;
use squall_trace::{
    AppliedExemption, CheckId, Exemption, Inconclusive, InconclusiveCause, Signature, Status,
    Verdict, Violation,
};

use super::finding::Blindness;
use super::outcome::{Counts, OwnBug};
use super::*;

/// Returns a case with this `expect` table and `more` keys.
fn case(expect: &str, more: &str) -> Case {
    let text = format!(
        "squall-case = '1.4'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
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

    let rate = "failure-rate = { of = 'case', failed = 5, seeds = 10 }";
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

    let ended = |has_bug_signature| Blindness::EarlyEnd { name: "a".into(), has_bug_signature };
    let similar = Blind(ended(true));
    let unrelated = Blind(ended(false));
    let companion = Blind(Blindness::KnownFailure("a".into()));

    // The first finding is that of the saved seed.
    let table: [(&Case, &[&Finding], Outcome); 26] = [
        (&fixed, &[&Evidence, &Evidence, &Evidence, &similar], BlindGuard(ended(true))),
        (&fixed, &[&unrelated, &Evidence, &Evidence], BlindGuard(ended(false))),
        (&fixed, &[&Evidence, &Evidence, &Evidence, &unrelated], Fixed),
        (&fixed, &[&companion, &Evidence, &Evidence], Fixed),
        (&fixed, &[&Evidence, &Evidence, &Evidence], Fixed),
        (&fixed, &[&Evidence, &Evidence], TooFewSeeds),
        (&fixed, &[&Evidence, &Evidence, &blind], TooFewSeeds),
        (&fixed, &[&Evidence, &blind, &blind], NoEvidence(Some(unchecked.clone()))),
        (&fixed, &[&HasBug], Regressed),
        (&fixed, &[&other, &Evidence, &HasBug], Regressed),
        (&fixed, &[&Evidence, &Evidence, &other], OtherFailure(OwnBug::DidNotOccur)),
        (&fixed, &[&Evidence, &Evidence, &early], OtherFailure(OwnBug::MayBeHidden)),
        (&fixed, &[&other, &blind], OtherFailure(OwnBug::MayBeHidden)),
        (&fixed, &[&Evidence, &Evidence, &Evidence, &excused], BlindGuard(declared.clone())),
        (&fixed, &[&excused, &Evidence, &Evidence], BlindGuard(declared)),
        (&fixed, &[&damaged, &Evidence, &Evidence, &damaged], Fixed),
        (&fixed, &[&missed, &Evidence, &Evidence], Fixed),
        (&fixed, &[&cut_off, &Evidence, &Evidence], Outcome::Inconclusive(limit)),
        (&open, &[&HasBug], Reproduced),
        (&open, &[&cut_off, &HasBugAndOtherFailure, &HasBug], Reproduced),
        (&open, &[&other, &HasBug], OtherFailure(OwnBug::Occurs)),
        (&open, &[&HasBugAndOtherFailure], OtherFailure(OwnBug::Occurs)),
        (&open, &[&HasPartOfBug], Outcome::PartlyReproduced),
        (&open, &[&Evidence, &Evidence, &Evidence], Outcome::NotReproduced),
        (&unguarded, &[&Evidence], Fixed),
        (&unguarded, &[&blind], NoEvidence(Some(unchecked))),
    ];
    for (case, findings, expected) in table {
        let mut others = Counts::default();
        findings[1..].iter().for_each(|&finding| others.add(finding.clone(), true));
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
        (&data, "durability/acked-write-lost", "", true),
    ] {
        let verdict = Verdict::Fail(vec![violation(signature, message)]);
        let found = finding_with(case, |report| report.verdict = verdict);
        assert_eq!(found.has_bug(), expected, "{signature} {message}");
    }
}

#[test]
fn list_of_known_failures_excuses_other_wordings_but_not_the_bug() {
    let list = b"[[failure]]\nname = 'any'\nreason = 'x'\nsignatures = ['sut/halt']";
    let mut case = case("verdict = 'pass', signatures = ['sut/halt'], wording = 'lost'", "");
    case.scenario.add_other_bugs(squall_scenario::KnownFailure::parse_list("x", list).unwrap());

    let is_known = |message| {
        let violation = violation("sut/halt", message).with_events(&[(1, 0)]);
        Judge::new(&case.scenario).status(&violation).known_as().is_some()
    };
    assert!(is_known("corrupt") && !is_known("lost"));
}

#[test]
fn run_with_a_known_failure_counts_unless_that_may_hide_the_bug() {
    let case = case("verdict = 'pass', signatures = ['sut/panic']", "");
    for (signature, has_reached_end, counts) in
        [("sut/halt", true, true), ("sut/halt", false, false), ("sut/panic", true, false)]
    {
        let known = Violation { status: Status::Known("other".into()), ..violation(signature, "") };
        let found = finding_with(&case, |report| {
            report.verdict = Verdict::Fail(vec![known]);
            report.has_reached_end = has_reached_end;
        });
        assert_eq!(found == Finding::Evidence, counts, "{signature}, {has_reached_end}");
    }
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
fn seed_is_blind_unless_the_server_still_has_what_revealed_the_bug() {
    for (signature, wording, name) in [
        ("convergence/diverged#users.epoch", "", "users.epoch"),
        ("sut/assertion#error", "it logged a forbidden line: ERROR", "error"),
        ("sut/assertion#check-bad-sum", "a program of the operator failed", "check"),
    ] {
        let expect =
            format!("verdict = 'pass', signatures = ['{signature}'], wording = '{wording}'");
        let finding_if_declared = |name: &str| {
            finding_with(&case(&expect, ""), |report| {
                report.tested.push((CheckId::Convergence.name(), true));
                report.declared_locations.insert(name.to_owned());
            })
        };
        assert_eq!(finding_if_declared(name), Finding::Evidence);
        assert_eq!(
            finding_if_declared("users"),
            Finding::Blind(Blindness::Undeclared(name.into()))
        );
    }
}

#[test]
fn pattern_of_a_forbidden_line_must_match_the_title_or_else_the_wording() {
    let quoted = "it logged a forbidden line: ERROR code 7 in the log";
    let expect = "verdict = 'pass', signatures = ['sut/assertion#error'], \
                  wording = 'it logged a forbidden line: ERROR code*in the log'";
    for (title, pattern, counts) in [
        (quoted, "ERROR  code 7*log", true),
        (quoted, "ERROR code 8", false),
        ("it logged a forbidden line: ERROR co..", "7 in the log", true),
        ("my title", "ERROR code 7", true),
        ("my title", "log*ERROR", false),
    ] {
        let mut case = case(expect, "");
        case.title = title.to_owned();
        let found = finding_with(&case, |report| {
            let pieces = pattern.split('*').map(str::to_owned).collect();
            report.declared_locations.insert("error".to_owned());
            report.forbidden_patterns.insert("error".to_owned(), vec![pieces]);
        });
        assert_eq!(found == Finding::Evidence, counts, "{title}, {pattern}");
    }
}
