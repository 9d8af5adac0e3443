//! Helpers for tests that run a short, scripted scenario on the built-in node.

use squall_bugs::InjectionPoint;
use squall_scenario::{Plan, Scenario};
use squall_simulator::RunReport;
use squall_trace::{Event, Query};

/// Parses a scenario with three nodes, two slow clients and a one-second fault phase. Keys in
/// `overrides` replace these settings.
pub(crate) fn scenario(text: &str, overrides: &[(&str, &str)]) -> Scenario {
    let defaults = [
        ("about", "A test."),
        ("cluster.nodes", "3"),
        ("cluster.clients", "2"),
        ("workload.pace", "{ closed = { think = '30ms' } }"),
        ("limits.duration", "1s"),
    ];
    let pairs = defaults.iter().chain(overrides);
    let pairs: Vec<_> = pairs.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    squall_scenario::parse_scenario("test.toml", text, &pairs)
        .unwrap_or_else(|errors| panic!("{}", errors.render(false)))
}

/// The report and the events of a run.
pub(crate) struct Run {
    pub(crate) report: RunReport,
    events: Vec<Event>,
}

impl Run {
    /// Runs seed 1 of a scenario.
    pub(crate) fn of(scenario: &Scenario) -> Run {
        Run::examine(scenario, squall_bugs::run)
    }

    /// Runs seed 1 of a scenario, on a node that `bug` has modified.
    pub(crate) fn with_injection(bug: InjectionPoint, scenario: &Scenario) -> Run {
        Run::examine(scenario, |plan, observer| {
            squall_bugs::run_with_injection(bug, plan, observer)
        })
    }

    fn examine(
        scenario: &Scenario,
        simulate: impl Fn(&Plan, &mut dyn FnMut(&Event)) -> RunReport,
    ) -> Run {
        let plan = squall_simulator::build_plan(scenario, 1);
        let mut traces = Vec::new();
        let result = squall_simulator::examine(&plan, |plan| {
            let mut events = Vec::new();
            let report = simulate(plan, &mut |event| events.push(event.clone()));
            traces.push((report.hash, events));
            report
        });

        let report = result.report;
        let (_, events) = traces.into_iter().find(|(hash, _)| *hash == report.hash).unwrap();
        Run { report, events }
    }

    /// Parses a scenario as [`scenario`] does, and runs it.
    pub(crate) fn new(text: &str, overrides: &[(&str, &str)]) -> Run {
        Run::of(&scenario(text, overrides))
    }

    /// Returns the events that match a filter.
    pub(crate) fn all(&self, filter: &str) -> Vec<&Event> {
        let query = Query::parse(filter).expect("the filter is valid");
        self.events.iter().filter(|event| query.matches(event)).collect()
    }

    /// Returns the first event that matches a filter.
    pub(crate) fn first(&self, filter: &str) -> &Event {
        self.all(filter).first().unwrap_or_else(|| panic!("no event matches `{filter}`"))
    }

    /// Returns the reason why the run is inconclusive.
    #[track_caller]
    pub(crate) fn inconclusive_reason(&self) -> &str {
        match &self.report.verdict {
            squall_trace::Verdict::Inconclusive(why) => &why.reason,
            other => panic!("expected an inconclusive run, found {other:?}"),
        }
    }
}
