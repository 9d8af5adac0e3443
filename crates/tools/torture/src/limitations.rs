//! Reports the parts of a scenario that cannot be applied to real processes.

use std::collections::BTreeMap;

use crate::binary::RESTART_KEYS;
use squall_scenario::{
    Crash, CrashLoop, CrashMode, CrashPoint, DiskFaultKind, DiskOptions, Fault, HealScope,
    LinkFault, Links, MemberChangeKind, Membership, Plan, Reconfigure, Restart, ScriptedFault,
};
use squall_system::ConfTransition;
use squall_trace::{Event, EventKind, Phase};

use crate::links::ConditionsOverride;

/// Returns one message for each part of `plan` that a torture test skips or approximates.
#[must_use]
pub fn describe_limitations(plan: &Plan) -> Vec<String> {
    let scenario = &plan.scenario;
    let mut found: Vec<String> =
        unsupported_faults(plan).into_iter().map(skipped_message).collect();
    let faults = || plan.faults.iter().map(|scripted| &scripted.fault);
    let at_effect =
        |f: &Fault| matches!(f, Fault::Crash(Crash { point: CrashPoint::Effect { .. }, .. }));
    let net = &scenario.net;
    let has_lossy_network =
        [net.loss, net.duplicate, net.reorder, net.corrupt].iter().any(|p| *p > 0);
    let approximations = [
        (
            faults().any(is_power_failure),
            "power failures are replaced by kill -9, so unsynced data survives in the page cache",
        ),
        (
            faults().any(at_effect),
            "nodes crash at the scheduled time; a crash cannot be timed to a specific I/O \
                 operation",
        ),
        (
            faults().any(has_unsupported_override),
            "a restart can change only snapshot-every, catch-up-entries and segment-bytes",
        ),
        (
            faults().any(is_joint),
            "members are changed one at a time rather than jointly, because the HTTP API \
                 does not support joint consensus",
        ),
        (
            has_lossy_network || faults().any(changes_single_messages),
            "TCP hides message loss, duplication, reordering and corruption; only delay and \
             bandwidth are applied",
        ),
        (
            faults().any(|fault| matches!(fault, Fault::Disk(_)) && is_supported(fault)),
            "disk wipes affect only raftkv voters, one at a time, and need a spare node as \
                 a replacement",
        ),
        (
            plan.faults.iter().any(|fault| fault.when.is_some() || fault.until.is_some())
                || scenario.workload.script.iter().any(|op| op.when.is_some()),
            "`when` and `until` are ignored: faults and operations start at their `at` \
                 time, and faults last for their maximum duration",
        ),
        (
            !scenario.assertions.is_empty(),
            "[[assert]] is ignored: only the client history is checked",
        ),
        (
            scenario.recovery.iter().next().is_some(),
            "`expect.recovery` is ignored: outages are not measured",
        ),
        (!scenario.links.is_empty(), "[[net.link]] is ignored: all links have the same conditions"),
        (
            scenario.disk != DiskOptions::default(),
            "[disk] is ignored: the nodes use this machine's disk",
        ),
        (
            scenario.cluster.learners > 0,
            "learners are not members until a membership fault adds them to the cluster",
        ),
        (
            scenario.limits.heal == HealScope::Quorum,
            "when faults end, all nodes and links are restored, not only a quorum",
        ),
        (scenario.limits.stop_on_violation, "the history is checked only at the end of the run"),
        (
            !scenario.required_coverage.is_empty(),
            "[require] is ignored: coverage points are not recorded",
        ),
    ];
    let applicable = approximations.into_iter().filter(|(applies, _)| *applies);
    found.extend(applicable.map(|(_, message)| message.to_owned()));
    found
}

/// Returns a message if a torture test that recorded `events` didn't carry out a required scripted
/// step or an assertion of `plan`. The test then cannot pass, because it didn't run as written.
#[must_use]
pub fn inconclusive_reason(plan: &Plan, events: &[Event]) -> Option<String> {
    unsupported_step(plan)
        .or_else(|| missed_fault(plan, events))
        .or_else(|| missed_operation(plan, events))
}

/// Describes the first required fault that never started, or whose request to the cluster failed.
fn missed_fault(plan: &Plan, events: &[Event]) -> Option<String> {
    let cause = |event: &Event| events.iter().find(|other| other.seq == event.cause);
    let mut required = (1..).zip(&plan.faults).filter(|(_, planned)| !planned.optional);
    required.find_map(|(number, ScriptedFault { id, fault, .. })| {
        let is_start =
            |event: &Event| matches!(event.kind, EventKind::FaultStart { fault, .. } if fault == number);
        let failure = |event: &Event| match &event.kind {
            EventKind::AdminFailed { error, .. } if is_start(cause(cause(event)?)?) => {
                Some(format!("the change did not complete ({error})"))
            }
            _ => None,
        };
        let reason = match events.iter().any(is_start) {
            true => events.iter().find_map(failure)?,
            false => "it had no available target, or would have exceeded the budget".to_owned(),
        };
        Some(format!("fault {id} ({}) had no effect: {reason}", fault.kind()))
    })
}

/// Describes the first required operation that didn't start during the fault phase.
fn missed_operation(plan: &Plan, events: &[Event]) -> Option<String> {
    let is_healing = |event: &Event| matches!(event.kind, EventKind::Phase { name: Phase::Heal });
    let mut started = BTreeMap::new();
    for event in events.iter().take_while(|event| !is_healing(event)) {
        if let EventKind::Invoke { id, .. } = event.kind {
            *started.entry(id.client).or_insert(0_u64) += 1;
        }
    }
    // Each client starts its operations in order.
    let missed = plan.scenario.workload.script.iter().find(|scripted| {
        let remaining = started.entry(scripted.client).or_insert(0);
        let has_started = *remaining > 0;
        *remaining = remaining.saturating_sub(1);
        !has_started && !scripted.optional
    })?;
    let (client, kind) = (missed.client, missed.op.kind().name());
    Some(format!("an operation of c{client} ({kind}) did not start during the fault phase"))
}

/// Describes the first required step that no torture test can carry out as written.
fn unsupported_step(plan: &Plan) -> Option<String> {
    let is_skipped = |ScriptedFault { optional, when, until, fault, .. }: &&ScriptedFault| {
        let is_weakened = changes_single_messages(fault) || has_unsupported_override(fault);
        !optional && (when.is_some() || until.is_some() || is_weakened || !is_supported(fault))
    };
    let scenario = &plan.scenario;
    if let Some(ScriptedFault { id, fault, .. }) = plan.faults.iter().find(is_skipped) {
        let kind = fault.kind();
        Some(format!(
            "fault {id} ({kind}) cannot be injected into real processes the way the scenario \
             specifies"
        ))
    } else if scenario.workload.script.iter().any(|op| !op.optional && op.when.is_some()) {
        Some("an operation has a `when` condition, which only works in the simulator".to_owned())
    } else if !scenario.assertions.is_empty() {
        Some("the scenario has assertions, which only work in the simulator".to_owned())
    } else {
        None
    }
}

fn is_power_failure(fault: &Fault) -> bool {
    match fault {
        Fault::Crash(Crash { how, .. })
        | Fault::CrashLoop(CrashLoop { how, .. })
        | Fault::Restart(Restart { how, .. }) => *how == CrashMode::Power,
        _ => false,
    }
}

fn has_unsupported_override(fault: &Fault) -> bool {
    match fault {
        Fault::Restart(Restart { setup, .. }) => {
            setup.0.iter().any(|(key, _)| !RESTART_KEYS.contains(&key.as_ref()))
        }
        _ => false,
    }
}

fn changes_single_messages(fault: &Fault) -> bool {
    match fault {
        Fault::Links(Links { quality: links, .. }) => {
            [links.loss, links.duplicate, links.reorder, links.corrupt].iter().any(Option::is_some)
        }
        _ => false,
    }
}

fn skipped_message((kind, count): (&str, usize)) -> String {
    let times = if count == 1 { "once".to_owned() } else { format!("{count} times") };
    format!("`{kind}` (planned {times}) is not supported on real processes and is skipped")
}

/// Returns whether a fault needs joint consensus or changes several members at once.
fn is_joint(fault: &Fault) -> bool {
    use MemberChangeKind::{Grow, Replace, Reshape, Shrink};
    match fault {
        Fault::Reconfigure(Reconfigure { changes, transition }) => {
            changes.len() > 1 || *transition == ConfTransition::Joint
        }
        Fault::Membership(Membership { change }) => {
            change.joint || matches!(change.kind, Grow | Replace | Reshape | Shrink)
        }
        _ => false,
    }
}

/// Returns each unsupported kind of fault in `plan`, with the number of times that it occurs.
fn unsupported_faults(plan: &Plan) -> Vec<(&'static str, usize)> {
    let mut missing: Vec<(&'static str, usize)> = Vec::new();
    for fault in plan.faults.iter().map(|scripted| &scripted.fault) {
        if !is_supported(fault) {
            match missing.iter_mut().find(|(kind, _)| *kind == fault.kind()) {
                Some((_, count)) => *count += 1,
                None => missing.push((fault.kind(), 1)),
            }
        }
    }
    missing
}

/// Returns whether `fault` can be injected into real processes.
pub(crate) fn is_supported(fault: &Fault) -> bool {
    match fault {
        // Clients connect to the nodes directly, not through a proxy.
        _ if !fault.referenced_clients().is_empty() => false,
        // Unsupported link conditions, such as loss, are reported once for the whole network.
        Fault::Links(Links { shape: Some(_), .. }) => false,
        Fault::Links(Links { quality: conditions, kinds, .. }) if kinds.is_empty() => {
            conditions.in_order != Some(false) || conditions_override(conditions).is_some()
        }
        Fault::Disk(disk) => disk.fault.kind == DiskFaultKind::Wipe,
        Fault::Partition(_)
        | Fault::Clog(_)
        | Fault::Flap(_)
        | Fault::Crash(_)
        | Fault::Restart(_)
        | Fault::CrashLoop(_)
        | Fault::Pause(_)
        | Fault::Reconfigure(_)
        | Fault::Transfer(_)
        | Fault::Membership(_) => true,
        _ => false,
    }
}

/// Returns the delay and bandwidth settings of a link fault, which are the only ones the proxies
/// support. Returns `None` if the fault sets neither.
pub(crate) fn conditions_override(fault: &LinkFault) -> Option<ConditionsOverride> {
    let change = ConditionsOverride { delay: fault.delay, bandwidth: fault.bandwidth };
    (change != ConditionsOverride::default()).then_some(change)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(scenario: &str, seed: u64) -> Vec<String> {
        let text = format!("about = \"x\"\n{scenario}");
        let scenario = squall_scenario::parse_scenario("test.toml", &text, &[])
            .expect("the scenario is valid");
        describe_limitations(&squall_simulator::build_plan(&scenario, seed))
    }

    #[test]
    fn supported_scenario_has_no_limitations() {
        let text = r#"
            [[swarm]]
            crash = { on = 1, every = "1s", for = "1s", target = "any", how = "kill" }
            [[swarm]]
            partition = { on = 1, every = "1s", for = "1s", shape = "halves" }
            [[swarm]]
            pause = { on = 1, every = "1s", for = "1s", target = "leader" }
            [[swarm]]
            links = { on = 1, every = "1s", for = "1s", delay = "5ms" }
        "#;
        assert_eq!(found(text, 1), Vec::<String>::new());
    }

    #[test]
    fn required_step_that_cannot_run_is_inconclusive() {
        let reason = |text: &str| {
            let text = format!("about = 'x'\n{text}");
            let scenario = squall_scenario::parse_scenario("t.toml", &text, &[]).unwrap();
            unsupported_step(&squall_simulator::build_plan(&scenario, 1))
        };
        for fault in [
            "jump = { at = '1s', node = 'n1', by = '1s' }",
            "links = { at = '1s', for = '1s', loss = 0.5, delay = '5ms' }",
            "restart = { at = '1s', for = '1s', node = 'n1', setup = { pre-vote = false } }",
            "partition = { at = '1s', for = '1s', pairs = [['c1', 'n1']] }",
            "pause = { at = '1s', until = 'k:raft.role leader', node = 'n1' }",
        ] {
            assert!(reason(&format!("[[fault]]\n{fault}")).is_some(), "{fault}");
            assert_eq!(reason(&format!("[[fault]]\noptional = true\n{fault}")), None);
        }
        assert!(reason("[[assert]]\nnever = 'k:node.halt'").is_some());
        assert_eq!(reason("[[fault]]\npause = { at = '1s', for = '1s', node = 'n1' }"), None);
    }

    #[test]
    fn required_step_that_was_skipped_at_run_time_is_inconclusive() {
        use squall_history::OpId;
        use squall_system::{AdminRequest, Op};

        let text = "about = 'x'
            fault = [{ transfer = { at = '1s', to = 'n2' } }]
            op = [{ client = 1, at = '1s', get = { key = 'x' } }]";
        let scenario = squall_scenario::parse_scenario("t.toml", text, &[]).unwrap();
        let plan = squall_simulator::build_plan(&scenario, 1);
        // Each event is caused by the previous one.
        let reason = |kinds: &[&EventKind]| {
            let event = |(seq, kind): (u64, &&EventKind)| Event {
                seq,
                at: 0,
                cause: seq - 1,
                kind: (*kind).clone(),
            };
            let events: Vec<Event> = (1..).zip(kinds).map(event).collect();
            inconclusive_reason(&plan, &events).unwrap_or_default()
        };
        let id = OpId { client: 0, number: 1 };
        let start =
            EventKind::FaultStart { fault: 1, name: "admin".into(), detail: Box::default() };
        let request =
            EventKind::AdminInvoke { id, admin: Box::new(AdminRequest::Transfer { to: 2 }) };
        let failure = EventKind::AdminFailed { id, error: "timeout".into() };
        let op = Box::new(Op::Get { key: "x".into() });
        let read = EventKind::Invoke { id: OpId { client: 1, number: 1 }, op };
        let heal = EventKind::Phase { name: Phase::Heal };
        assert_eq!(reason(&[&start, &request, &read, &heal]), "");
        assert!(reason(&[&read]).starts_with("fault f1 (transfer) had no effect"));
        assert!(reason(&[&start, &request, &failure, &read]).ends_with("not complete (timeout)"));
        assert!(reason(&[&start, &request, &heal, &read]).starts_with("an operation of c1 (get)"));
    }

    #[test]
    fn unsupported_features_are_reported() {
        let text = r#"
            [net]
            loss = 0.1
            [disk]
            io-error = "1ppm"
            [[fault]]
            drift = { at = "1s", for = "1s", target = "n1", rate = [0.1, 0.2] }
            [[fault]]
            jump = { at = "1s", target = "n1", by = "1s" }
            [[fault]]
            jump = { at = "2s", target = "n1", by = "1s" }
            [[fault]]
            crash = { at = "1s", for = "1s", target = "n1", how = "power" }
            [[fault]]
            reconfigure = { at = "3s", for = "1s", remove = ["n1", "n2"] }
        "#;
        let found = found(text, 1).join("\n");
        for message in [
            "`drift` (planned once)",
            "`jump` (planned 2 times)",
            "kill -9",
            "TCP",
            "disk",
            "jointly",
        ] {
            assert!(found.contains(message), "{message}: {found}");
        }
    }
}
