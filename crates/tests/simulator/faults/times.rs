//! Tests of clock, timer, pause and link faults, using a probe system that sends its local time.

use squall_trace::{DropReason, Event, EventKind};

use super::probe::{TICK, clock_of, watch};

const MS: u64 = 1_000_000;

/// Keeps the samples taken during the fault (1 s to 1.5 s), excluding a 20 ms margin at each end.
fn during(times: &[(u64, u64)]) -> Vec<(u64, u64)> {
    times.iter().copied().filter(|(at, _)| (1_020 * MS..1_480 * MS).contains(at)).collect()
}

#[test]
fn clock_is_accurate_without_faults() {
    let times = clock_of(&watch(""), 2);
    assert!((195..=200).contains(&times.len()), "{}", times.len());
    assert!(times.iter().all(|(at, shown)| at == shown));
}

#[test]
fn drift_changes_local_time_and_tick_rate() {
    for (way, rate) in [("ahead", 1_500_000), ("behind", 500_000)] {
        let drift = format!(
            "[[fault]]\ndrift = {{ at = '1s', for = '500ms', node = 'n2', rate = 0.5, \
             direction = '{way}' }}"
        );
        let events = watch(&drift);
        let times = during(&clock_of(&events, 2));
        let ticks = 460 * MS * rate / 1_000_000 / TICK;
        assert!(times.len().abs_diff(ticks as usize) <= 2, "{way}: {} of {ticks}", times.len());
        for (at, shown) in times {
            assert_eq!(shown, 1_000 * MS + (at - 1_000 * MS) * rate / 1_000_000, "{way}");
        }
        let all = clock_of(&events, 2);
        let [after, last] = [all[all.len() - 40], all[all.len() - 1]];
        assert_eq!(
            last.1 - after.1,
            last.0 - after.0,
            "{way}: the clock should run at the normal rate after the fault"
        );
        assert_ne!(last.0, last.1, "{way}");
        assert!(
            clock_of(&events, 3).iter().all(|(at, shown)| at == shown),
            "other clocks should be unaffected"
        );
    }
}

#[test]
fn a_clock_jumps_ahead_and_back() {
    for (way, by) in [("ahead", 3_000_i64), ("behind", -3_000)] {
        let jump = format!(
            "[[fault]]\njump = {{ at = '1s', node = 'n2', by = '3s', direction = '{way}' }}"
        );
        let times = clock_of(&watch(&jump), 2);

        // A clock that will jump back starts late enough for that.
        let start = times[0].1 - times[0].0;
        assert_eq!(start > 0, by < 0);
        for (at, shown) in times {
            let gained = if at > 1_000 * MS { by * 1_000_000 } else { 0 };
            if at != 1_000 * MS {
                assert_eq!(
                    shown,
                    (start + at).checked_add_signed(gained).unwrap(),
                    "{way} at {at}"
                );
            }
        }
    }
}

#[test]
fn tick_stall_suppresses_timers() {
    let stall = "[[fault]]\ntick-stall = { at = '1s', for = '500ms', node = 'n2' }";
    let events = watch(stall);
    let times = clock_of(&events, 2);
    assert_eq!(during(&times), [], "n2 should not tick during the stall");
    assert!(times.iter().any(|(at, _)| *at > 1_500 * MS), "n2 should tick after the stall");
    assert_eq!(during(&clock_of(&events, 3)).len(), 46, "n3 should be unaffected");
}

#[test]
fn short_fault_does_not_end_a_longer_one_of_the_same_kind() {
    for (kind, rate) in
        [("pause", ""), ("tick-stall", ""), ("drift", ", rate = 0.5, direction = 'ahead'")]
    {
        let long = format!("[[fault]]\n{kind} = {{ at = '1s', for = '500ms', node = 'n2'{rate} }}");
        let short =
            format!("[[fault]]\n{kind} = {{ at = '1100ms', for = '50ms', node = 'n2'{rate} }}");
        let ticks = |faults: &str| during(&clock_of(&watch(faults), 2));
        assert_eq!(ticks(&format!("{long}\n{short}")), ticks(&long), "{kind}");
    }
}

#[test]
fn paused_node_is_idle_until_resumed() {
    let events = watch("[[fault]]\npause = { at = '1s', for = '500ms', node = 'n1' }");
    let times = clock_of(&events, 1);
    assert_eq!(during(&times), [], "n1 should send nothing while paused");
    let first = times.iter().find(|(at, _)| *at > 1_480 * MS).expect("n1 resumes");
    assert_eq!(*first, (1_500 * MS, 1_500 * MS), "the queued tick should be handled on resume");
    let took = events.iter().filter(|event| {
        (1_020 * MS..1_480 * MS).contains(&event.at)
            && matches!(event.kind, EventKind::Receive { message, .. } if message.to == 1)
    });
    assert!(took.count() > 80, "messages should queue up during the pause");
}

#[test]
fn gradual_backlog_interleaves_senders_but_keeps_their_order() {
    let requests = |gradual: bool| {
        let text = format!(
            "about = 'x'\ncluster = {{ nodes = 1, clients = 4 }}\nlimits.duration = '2s'\n\
             net.in-order = true\n\
             workload = {{ attempt-timeout = '50ms', op-timeout = '50ms', mix = {{ get = 1 }} }}\n\
             [[fault]]\npause = {{ at = '1s', for = '300ms', node = 'n1', gradual = {gradual} }}"
        );
        let scenario = squall_scenario::parse_scenario("x.toml", &text, &[]).unwrap();
        let mut requests = Vec::new();
        let report = squall_bugs::run(&squall_simulator::build_plan(&scenario, 1), &mut |event| {
            if let EventKind::Request { id, .. } = event.kind
                && event.at >= 1_300 * MS
            {
                requests.push((event.at, id));
            }
        });
        assert_eq!(report.verdict, squall_trace::Verdict::Pass);
        requests
    };
    let mut at_once = requests(false);
    let mut gradual = requests(true);
    at_once.retain(|(at, _)| *at == 1_300 * MS);
    gradual.retain(|(_, id)| at_once.iter().any(|(_, queued)| queued == id));
    assert!(at_once.len() > 12 && gradual.len() == at_once.len(), "{gradual:?}");
    assert!(gradual.is_sorted_by(|a, b| a.0 < b.0), "{gradual:?}");
    let order = |requests: &[(u64, squall_history::OpId)]| -> Vec<_> {
        requests.iter().map(|(_, id)| *id).collect()
    };
    assert_ne!(order(&at_once), order(&gradual));
    at_once.sort_by_key(|(_, id)| id.client);
    gradual.sort_by_key(|(_, id)| id.client);
    assert_eq!(order(&at_once), order(&gradual));
}

#[test]
fn gradual_backlog_is_traced_in_the_order_in_which_it_is_handled() {
    let text = "about = 'x'\ncluster = { nodes = 5, clients = 3 }\nlimits.duration = '2s'\n\
                [[fault]]\n\
                pause = { at = '700ms', for = '800ms', target = 'leader', gradual = true }";
    let scenario = squall_scenario::parse_scenario("x.toml", text, &[]).unwrap();
    for seed in 0..5 {
        let mut backlog = Vec::new();
        let mut handled = Vec::new();
        let plan = squall_simulator::build_plan(&scenario, seed);
        let report = squall_bugs::run(&plan, &mut |event| match event.kind {
            EventKind::Receive { .. } if event.at == 1_500 * MS => backlog.push(event.seq),
            _ if backlog.contains(&event.cause) => handled.push(event.cause),
            _ => {}
        });
        assert_eq!(report.verdict, squall_trace::Verdict::Pass);
        assert!(handled.len() > 10 && handled.is_sorted(), "seed {seed}: {handled:?}");
    }
}

#[test]
fn paused_node_overflows_its_mailbox() {
    let lines = "[net]\nmailbox = 10\n[[fault]]\npause = { at = '1s', for = '500ms', node = 'n1' }";
    let events = watch(lines);
    let dropped: Vec<_> = drops(&events, DropReason::Queue).collect();
    assert!((80..=95).contains(&dropped.len()), "{} drops, expected about 90", dropped.len());
    assert!(dropped.iter().all(|(at, to)| *to == 1 && *at > 1_000 * MS && *at < 1_500 * MS));
}

/// Returns the time and receiver of each message dropped for the given reason.
fn drops(events: &[Event], wanted: DropReason) -> impl Iterator<Item = (u64, u64)> + '_ {
    events.iter().filter_map(move |event| match &event.kind {
        EventKind::Drop { message, why: reason, .. } if *reason == wanted => {
            Some((event.at, message.to))
        }
        _ => None,
    })
}

#[test]
fn clog_delivers_held_messages_at_once() {
    let clog = "[[fault]]\nclog = { at = '1s', for = '500ms', groups = [['n1'], ['n2', 'n3']] }";
    let events = watch(clog);
    let at = |from: u64, to: u64| {
        let received = events.iter().filter(|event| {
            (from..to).contains(&event.at)
                && matches!(event.kind, EventKind::Receive { message, .. } if message.from == 2)
        });
        received.count()
    };
    assert_eq!(at(1_020 * MS, 1_500 * MS), 0, "the clogged link should deliver nothing");
    assert!(at(1_500 * MS, 1_500 * MS + 1) >= 48, "held messages should arrive at once");
    assert_eq!(drops(&events, DropReason::Partition).count(), 0, "a clog should not drop messages");
}

#[test]
fn flap_alternates_between_cut_and_healed() {
    let flap = "[[fault]]\nflap = { at = '1s', for = '500ms', period = '50ms', \
                groups = [['n1'], ['n2', 'n3']] }";
    let events = watch(flap);
    let phases: std::collections::BTreeSet<u64> = drops(&events, DropReason::Partition)
        .map(|(at, _)| (at - 1_000 * MS) / (50 * MS))
        .collect();
    assert_eq!(phases.into_iter().collect::<Vec<_>>(), [0, 2, 4, 6, 8]);
}

#[test]
fn one_way_cuts_one_directed_link() {
    let events = watch("[[fault]]\npartition = { at = '1s', for = '900ms', shape = 'one-way' }");
    let cut = events.iter().find_map(|event| match &event.kind {
        EventKind::FaultStart { detail, .. } => Some(detail.links.clone()),
        _ => None,
    });
    let cut = cut.expect("the fault starts");
    let links: std::collections::BTreeSet<_> = events
        .iter()
        .filter_map(|event| match &event.kind {
            EventKind::Drop { message, why: DropReason::Partition, .. } => {
                Some((message.from, message.to))
            }
            _ => None,
        })
        .collect();
    // The probes don't use every link, so the cut one may carry no traffic.
    assert_eq!(cut.len(), 1);
    assert!(links.iter().all(|link| *link == cut[0]), "{cut:?}: {links:?}");
}

#[test]
fn flipped_bits_are_refused_by_the_checksum() {
    let events = watch("[net]\ncorrupt = 0.2");
    let corrupted = count(&events, |kind| matches!(kind, EventKind::Corrupt { .. }));
    assert!((80..=160).contains(&corrupted), "{corrupted} corrupted messages, expected about 120");
    let refused = drops(&events, DropReason::Corrupt).count();
    assert!(
        corrupted.abs_diff(refused) <= 5,
        "{refused} of {corrupted} corrupted messages were rejected"
    );
    for event in &events {
        let EventKind::Corrupt { message, .. } = event.kind else { continue };
        let taken = |kind: &EventKind| matches!(kind, EventKind::Receive { message: m, .. } if *m == message);
        assert_eq!(count(&events, taken), 0, "{message:?} was corrupted but delivered");
    }
}

#[test]
fn without_a_checksum_damaged_messages_reach_nodes() {
    let events = watch("[net]\ncorrupt = 0.2\nchecksum = false");
    let taken = events.iter().filter(|event| {
        let EventKind::Corrupt { message, .. } = event.kind else { return false };
        let taken = |kind: &EventKind| matches!(kind, EventKind::Receive { message: m, .. } if *m == message);
        count(&events, taken) == 1
    });
    // The probe decodes any eight bytes successfully.
    assert!(taken.count() > 70);
    assert_eq!(drops(&events, DropReason::Corrupt).count(), 0);
}

fn count(events: &[Event], wanted: impl Fn(&EventKind) -> bool) -> usize {
    events.iter().filter(|event| wanted(&event.kind)).count()
}
