//! Tests of the coverage points that a scenario can reach.

use squall_scenario::parse_scenario;
use squall_trace::CoveragePoint;

#[test]
fn requirements_follow_scenario_settings() {
    let unmet = |point: CoveragePoint, more: &str| {
        let text = format!("about = \"A test.\"\n{more}");
        let scenario = parse_scenario("t.toml", &text, &[]).expect("valid scenario");
        scenario.unmet_precondition(point).map(|precondition| precondition.to_string())
    };
    let links = |fields: &str| {
        format!("[[swarm]]\nlinks = {{ every = \"1s\", for = [\"1s\", \"2s\"], {fields} }}")
    };
    let damage = CoveragePoint::CorruptMessageDiscarded;
    assert!(unmet(damage, "").is_some_and(|precondition| precondition.contains("corrupt")));
    assert!(unmet(damage, &links("loss = 0.1")).is_some());
    assert_eq!(unmet(damage, &links("corrupt = 0.1")), None);
    assert!(unmet(CoveragePoint::DiskFull, "").is_some());
    let errors = "[[fault]]\ndisk = { at = '1s', for = '1s', target = 'all', what = 'io-error' }";
    assert_eq!(unmet(CoveragePoint::HaltedByDisk, errors), None);
    assert!(unmet(CoveragePoint::LeaseRead, "").is_some());
    assert_eq!(unmet(CoveragePoint::LeaseRead, "[workload]\nread = \"lease\""), None);
    assert!(
        unmet(CoveragePoint::AllDown, "").is_some_and(|precondition| precondition == "crashes")
    );
}
