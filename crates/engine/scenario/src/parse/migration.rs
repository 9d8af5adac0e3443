//! The migration of case files from earlier formats.
//!
//! Format 1.1 had other names for some keys. Formats before 1.7 have no `needs`, and measured their
//! failure rates with a wider idea of the same failure.

use std::collections::BTreeSet;

use squall_system::RaftEventKind::{Append, Recovered, Role, SnapshotInstalled, Truncate, Vote};
use squall_system::RaftEventKinds;
use squall_trace::{CheckCategory, CheckId, FaultKind, SignaturePattern, Wording};

use crate::case::{Case, GuardKind};
use crate::known_failures::OTHER_FAILURES;
use crate::needs::{Feature, FeatureKind, Needs};
use crate::scenario::Scenario;
use crate::syntax::reader::Reader;
use crate::syntax::source::{Field, Node, Span, Value};

/// Rewrites the tree of a case in format 1.1 to the current keys. Any other tree is left alone.
pub(super) fn migrate_case(root: &mut Node) {
    let version = root.get("squall-case").map(|node| &node.value);
    if !matches!(version, Some(Value::String(version)) if version == "1.1") {
        return;
    }

    rename(root, "budget", "allow");
    if let Some(limits) = field(root, "limits") {
        rename(&mut limits.node, "settle", "recovery-deadline");

        // This key chose between two algorithms that give the same verdict.
        remove(&mut limits.node, "witness");
    }

    // This table listed the checks that a sweep didn't have to exercise, which is now true of all.
    remove(root, "exempt");

    // The other violations that a case tolerates are now a known failure.
    let Some(expect) = field(root, "expect") else { return };
    rename(&mut expect.node, "sig", "signatures");
    if let Some(also) = remove(&mut expect.node, "also")
        && let Value::Table(fields) = &mut root.value
    {
        let span = also.span;
        let text = |text: &str| Value::String(text.to_owned());
        let entry = Value::Table(vec![
            new_field("name", text(OTHER_FAILURES), span),
            new_field("reason", text("The saved run also has these failures."), span),
            Field { name: "signatures".to_owned(), ..also },
        ]);
        fields.push(new_field("failure", Value::List(vec![Node { span, value: entry }]), span));
    }
}

/// Gives a `case` the needs that its file `root` doesn't record, and marks a rate that can't be trusted.
pub(super) fn complete_record(case: &mut Case, reader: &mut Reader, root: &Node) {
    let version = root.get("squall-case").map(|node| &node.value);
    let is_old = matches!(version, Some(Value::String(version))
        if (0..7).any(|minor| *version == format!("1.{minor}")));
    if !is_old && root.get("needs").is_some() {
        return;
    }

    // Since format 1.4, the rate lists what the system didn't support, and since 1.6, what the
    // workload has used.
    let rate_value = |key| root.get("failure-rate")?.get(key);
    let mut names = |key| reader.list(rate_value(key)?, Reader::nonempty);
    let unsupported = names("unsupported").map(BTreeSet::from_iter);
    for used in names("exercised").unwrap_or_default() {
        let assertion = used.strip_prefix("assertion ").map(|name| FeatureKind::Assertion.of(name));
        let key = used.strip_prefix("key ").map(|name| FeatureKind::Key.of(name));
        case.needs.features.extend(assertion.or(key));
    }

    let mut derived = derive_needs(&case.scenario, unsupported.as_ref());
    if unsupported.is_none() && case.full_run.is_none() && !case.scenario.limits.stop_on_violation {
        // A case that wasn't shrunk may list faults that its system has never supported. But nearly
        // every system can restart its nodes.
        let others = case.scenario.faults.iter().filter(|planned| {
            !matches!(planned.fault.kind(), FaultKind::Crash | FaultKind::CrashLoop)
        });
        derived.except.extend(others.map(|planned| planned.id.clone()));
    }
    case.needs.features.append(&mut derived.features);
    case.needs.except.append(&mut derived.except);

    // Every anomaly of the data used to count as the bug. Before format 1.4, so did every crash with
    // its signature, and the rate of an origin could come from a sweep of chosen seeds.
    let Some(rate) = case.failure_rate.as_mut().filter(|_| is_old) else { return };
    let check = case.scenario.expect.check();
    let is_anomaly = check.is_some_and(|check| check.category() == CheckCategory::DataSafety);
    let is_crash = check == Some(CheckId::Sut) && case.origin.is_some();
    let may_be_swept = rate.guard() == GuardKind::Origin && !is_server(&case.scenario);
    if rate_value("mixed").is_none() {
        rate.is_mixed = is_anomaly || unsupported.is_none() && (is_crash || may_be_swept);
    }
}

/// Returns the needs that follow from the `scenario` of a case, for lack of a record of its failing
/// runs. `unsupported` has the names of everything that its system didn't support, if they are known.
pub(crate) fn derive_needs(scenario: &Scenario, unsupported: Option<&BTreeSet<String>>) -> Needs {
    let expect = &scenario.expect;
    let wording = expect.wording.as_ref().map(Wording::as_str);
    let mut features = BTreeSet::new();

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

        let Some(location) = bug.location().filter(|name| !name.contains('*')) else { continue };
        match bug.checks().next() {
            Some(CheckId::Convergence | CheckId::Durability) => {
                features.insert(FeatureKind::Table.of(location));
            }
            Some(CheckId::Sut) if bug.kind() == "assertion" && is_server(scenario) => {
                features.extend(sources_of_assertion(location, wording));
            }
            _ => {}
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

fn is_server(scenario: &Scenario) -> bool {
    scenario.sut.as_ref().is_some_and(|sut| sut.starts_with("server:"))
}

fn new_field(name: &str, value: Value, span: Span) -> Field {
    Field { name: name.to_owned(), span, node: Node { span, value } }
}

fn field<'a>(table: &'a mut Node, key: &str) -> Option<&'a mut Field> {
    let Value::Table(fields) = &mut table.value else { return None };
    fields.iter_mut().find(|field| field.name == key)
}

/// Renames a key. If the table has both names, the old one stays, so that it is reported.
fn rename(table: &mut Node, old: &str, new: &str) {
    if table.get(new).is_none()
        && let Some(field) = field(table, old)
    {
        new.clone_into(&mut field.name);
    }
}

fn remove(table: &mut Node, key: &str) -> Option<Field> {
    let Value::Table(fields) = &mut table.value else { return None };
    let position = fields.iter().position(|field| field.name == key)?;
    Some(fields.remove(position))
}
