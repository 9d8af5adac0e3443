//! The needs of a case that has no record of its failing runs, because it is old, handwritten or has yet
//! to be measured.

use std::collections::BTreeSet;

use squall_system::RaftEventKind::{Append, Recovered, Role, SnapshotInstalled, Truncate, Vote};
use squall_system::RaftEventKinds;
use squall_trace::{CheckId, SignaturePattern, Wording};

use super::{Feature, FeatureKind, Needs};
use crate::scenario::Scenario;

/// Returns the needs that follow from the `scenario` of a case, for lack of a record of its failing
/// runs. `unsupported` has the names of everything that its system didn't support, if they are known.
///
/// The formats before 1.7 only say in the stored wording which program has failed, so their migration
/// passes that as `old_wording`.
pub(crate) fn derive_needs(
    scenario: &Scenario,
    unsupported: Option<&BTreeSet<String>>,
    old_wording: Option<&Wording>,
) -> Needs {
    let expect = &scenario.expect;
    let wording = old_wording.map(Wording::as_str);
    let mut features = BTreeSet::from_iter(Needs::tables_of(expect));

    let has_workload_failed = wording.is_some_and(|text| text.starts_with("the workload failed"));
    if scenario.workload.has_external_clients() || has_workload_failed {
        features.insert(FeatureKind::Program.of(Needs::WORKLOAD));
    }

    for bug in &expect.signatures {
        let events = match unsupported {
            Some(_) if expect.is_found_in_raft_events() => RaftEventKinds::ALL,
            _ => optional_events(bug),
        };
        features.extend(events.iter().map(|kind| FeatureKind::Event.of(kind.name())));

        if let Some(name) = bug.location().filter(|name| !name.contains('*'))
            && bug.kind() == "assertion"
            && is_server(scenario)
        {
            features.extend(sources_of_assertion(name, wording));
        }
    }

    let except = unsupported.cloned().unwrap_or_else(|| [Needs::ANY_SETTING.to_owned()].into());
    features.retain(|feature| !except.contains(&feature.name));
    Needs { features, except }
}

/// Returns the kinds of Raft event without which the rule for `bug` still works, but misses some of its
/// causes. For example, `spec/sync-skipped` only examines votes if they are reported.
fn optional_events(bug: &SignaturePattern) -> RaftEventKinds {
    RaftEventKinds::of(match (bug.checks().next(), bug.kind()) {
        (Some(CheckId::Spec), "sync-skipped") => {
            &[Append, Truncate, Recovered, SnapshotInstalled, Vote, Role]
        }
        (Some(CheckId::Spec), "elected-without-quorum") | (Some(CheckId::ElectionQuorum), _) => {
            &[Vote]
        }
        (Some(CheckId::ApplyOrder), "gap") => &[Recovered],
        _ => &[],
    })
}

/// Returns the features through which a server has failed the assertion `name`.
fn sources_of_assertion(name: &str, wording: Option<&str>) -> Vec<Feature> {
    if let Some((_, line)) = wording.and_then(|text| text.split_once("logged a forbidden line")) {
        let mut features = vec![FeatureKind::Assertion.of(name)];

        // A checksum may have replaced the part of a long line that a pattern has matched.
        if !line.contains("(checksum ") {
            features
                .push(FeatureKind::Line.of(format!("{}*", line.trim_start_matches([':', ' ']))));
        }
        return features;
    }

    let program =
        Needs::PROGRAMS.into_iter().find(|&program| name.split('-').next() == Some(program));
    vec![match program {
        Some(program) => FeatureKind::Program.of(program),
        None if wording.is_none() && name != "storage-contract" => FeatureKind::Assertion.of(name),
        // An observer writes its assertions to the file for Raft events, which only exists if some are
        // declared.
        None => FeatureKind::Event.of(Needs::ANY_EVENT),
    }]
}

pub(crate) fn is_server(scenario: &Scenario) -> bool {
    scenario.sut.as_ref().is_some_and(|sut| sut.starts_with("server:"))
}
