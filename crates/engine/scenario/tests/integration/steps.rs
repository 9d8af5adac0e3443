//! Tests that invalid assertions, conditions and client links are rejected at the right location.

use squall_scenario::{parse_case, parse_scenario};

#[test]
fn invalid_step_is_rejected_with_its_location() {
    for (text, code, location) in [
        ("limits.probe-under-load = true", "S033", "true"),
        ("limits.rows-after-kill = true", "S033", "true"),
        ("assert = [{ never = 'k:nothing' }]", "S032", "'k:nothing'"),
        ("assert = [{ never = 'x', eventually = 'y' }]", "S014", "eventually"),
        ("assert = [{ never = 'x', at-most = 1 }]", "S014", "at-most"),
        ("assert = [{ count = 'x' }]", "S014", "{ count = 'x' }"),
        ("assert = [{count='x',at-least=2,at-most=1}]", "S019", "{count='x',at-least=2,at-most=1}"),
        ("assert = [{ never = 'x', after = '2s', before = '1s' }]", "S019", "'1s'"),
        ("assert = [{ never = 'x', name = 'a b' }]", "S028", "'a b'"),
        ("op = [{ client = 1, at = '9s', get = { key = 'x' } }]", "S032", "'9s'"),
        (
            "op = [{ client = 1, when = { event = 'x', times = 2 }, get = { key = 'x' } }]",
            "S010",
            "times",
        ),
        ("fault = [{ transfer = { at = '1s', to = 'n1', until = 'x' } }]", "S014", "until"),
        (
            "fault = [{ disk = { at = '1s', node = 'n1', what = 'stall', until = 'x' } }]",
            "S014",
            "until",
        ),
        ("fault = [{ clog = { at = '1s', for = '1s', pairs = [['c6', 'n1']] } }]", "S025", "'c6'"),
        (
            "fault = [{ clog = { at = '1s', for = '1s', pairs = [['c1', 'c2']] } }]",
            "S027",
            "['c1', 'c2']",
        ),
        ("fault = [{ jump = { at = '1s', node = 'n1', by = '0s' } }]", "S032", "'0s'"),
    ] {
        let text = format!("about = 'x'\n{text}");
        let errors = parse_scenario("t.toml", &text, &[]).expect_err(&text).list;
        let found: Vec<_> =
            errors.iter().map(|error| (error.code, &text[error.span.clone()])).collect();
        assert_eq!(found, [(code, location)], "{text}");
    }
}

#[test]
fn operations_are_optional_only_in_recorded_cases() {
    let is_optional = |recorded: &str| {
        let text = format!(
            "squall-case = '1.1'\ntitle = 'x'\nexpect.verdict = 'pass'\nseed = 1\n{recorded}
             op = [{{ client = 1, at = '1s', get = {{ key = 'x' }} }}]"
        );
        let case = parse_case("t.case.toml", &text, &[]).unwrap();
        case.scenario.workload.script[0].optional
    };
    assert!(is_optional(
        "recorded = { squall = '0', system = 's', hash = '0123456789ab', events = 1 }"
    ));
    assert!(!is_optional(""));
}
