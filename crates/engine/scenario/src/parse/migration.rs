//! The migration of case files from earlier formats.
//!
//! Format 1.1 had other names for some keys. Formats before 1.7 have no `needs`, and measured their
//! failure rates with a wider idea of the same failure.

use std::collections::BTreeSet;

use squall_trace::{CheckCategory, CheckId, FaultKind};

use crate::case::{Case, GuardKind};
use crate::known_failures::OTHER_FAILURES;
use crate::needs::FeatureKind;
use crate::needs::derived::{derive_needs, is_server};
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

    let old_wording = case.scenario.expect.wording.as_ref().filter(|_| is_old);
    let mut derived = derive_needs(&case.scenario, unsupported.as_ref(), old_wording);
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
