//! The `[[swarm]]` entries that depend on the description or on the trial. `swarm.toml` has the others.

use squall_scenario::format_duration;
use squall_system::options::MILLISECOND;
use toml::{Table, toml};

use super::{
    BUSY, BUSY_DURATION, DAMAGE, DAMAGE_DURATION, FIRST_START, LONG_OUTAGES, MAINTENANCE,
    MAINTENANCE_DURATION, PAUSES, RACES, RECOVERY, STALLS, UPGRADE, has_membership, outage_unit,
};
use crate::calibration::Calibration;
use crate::description::Description;

/// The number of steps into which the formation of the cluster is divided, to time crashes.
const FORMATION_STEPS: u64 = 12;

/// How often a crash is repeated if the step that triggered it occurs again. A power failure usually
/// undoes a new file altogether, and only sometimes leaves a partial one.
const STEP_REPETITIONS: i64 = 4;

/// The mean number of `thread-stall` entries that a seed of the theme with races enables.
const STALL_ENTRIES_PER_SEED: usize = 3;

/// The time that an operator's membership change may take, in the unit of long outages. Some servers
/// look for new nodes only every ten seconds.
const CHANGE_DEADLINE: u64 = 12;

/// Returns the entries whose durations have yet to be stretched to the server's timescale.
pub(super) fn unscaled(description: &Description) -> Vec<Table> {
    let groups = [aimed_entries, role_entries, race_entries, full_disk_entries];
    groups.iter().flat_map(|entries| entries(description)).collect()
}

/// Returns the entries whose durations are already in the server's time.
pub(super) fn scaled(description: &Description, calibration: &Calibration) -> Vec<Table> {
    let mut entries = first_start_entries(description, calibration);
    entries.push(pause_entry(calibration));
    entries.extend(damage_entries(calibration));
    entries.extend(long_outage_entries(calibration));
    entries.extend(maintenance_entries(description, calibration));
    entries.extend(upgrade_entries(description, calibration));
    entries.extend(busy_entries(description));
    entries.push(stall_entry(calibration));
    if calibration.missing_functions.is_none() {
        entries.extend(function_entries(calibration));
    }
    entries.extend(recovery_entries(description, calibration));
    entries.extend(description.allows_rollback.then(|| rollback_entry(calibration)));
    entries
}

/// Returns an event filter for each of the description's log events.
fn log_events(description: &Description) -> Vec<String> {
    let names = description.log.events.keys();
    names.map(|name| format!("k:app.sometimes \"reaches the coverage point {name}\"")).collect()
}

/// Returns an event filter for the start of each of the description's tasks.
fn task_starts(description: &Description) -> Vec<String> {
    let names = description.actions.tasks.keys();
    names.map(|name| format!("k:program.start \"starts {name} for\"")).collect()
}

/// Returns the entries for the description's tasks and log events.
fn aimed_entries(description: &Description) -> Vec<Table> {
    let mut entries = Vec::new();
    for name in description.actions.tasks.keys().cloned() {
        entries.push(toml! {
            [task]
            themes = ["mixed", "aimed", "single"]
            on = 0.9
            every = ["300ms", "1500ms"]
            name = name
            target = ["leader", "any"]
        });
    }

    let lines = log_events(description);
    if !lines.is_empty() {
        // One run of a task can repair the harm of another, so a seed uses only some of the events.
        for name in description.actions.tasks.keys() {
            entries.extend(lines.iter().map(|line| {
                toml! {
                    [task]
                    themes = ["aimed", RACES]
                    on = 0.5
                    limit = 3
                    name = (name.clone())
                    target = "subject"
                    when = { event = (line.clone()), every = "300ms" }
                }
            }));
        }

        let crash_lines = lines.clone();
        entries.push(toml! {
            [crash]
            themes = ["aimed", "single"]
            on = 0.8
            every = ["200ms", "800ms"]
            for = ["1ms", "50ms"]
            target = "subject"
            how = ["power", "power", "kill"]
            at-effect = 0.8
            of = ["write", "sync", "send"]
            when = crash_lines
        });
        entries.push(toml! {
            [pause]
            themes = ["aimed", "mixed"]
            on = 0.3
            every = ["500ms", "2s"]
            for = ["20ms", "500ms"]
            target = "subject"
            when = lines
        });
    }
    entries
}

/// Returns the entries that stall a thread in the middle of a rare procedure, and that start a task
/// on its node meanwhile. A stall at a random time almost never hits such a procedure.
fn race_entries(description: &Description) -> Vec<Table> {
    // A procedure often renames several files in a row, and the first must not take every stall.
    let events = [log_events(description), task_starts(description)].concat();
    let mut triggers: Vec<_> = events.into_iter().map(|event| (event, 1)).collect();
    triggers.extend([1, 2].map(|nth| ("k:disk.rename".to_owned(), nth)));

    // A node has one stall at a time, so an early step of a procedure crowds out the later ones.
    // Each seed therefore uses only a few events, however many the description has.
    let chance = format!("{}%", (50 * STALL_ENTRIES_PER_SEED / triggers.len()).max(1));

    // The first calls after an event are the most likely to belong to it.
    let mut entries = Vec::new();
    for (event, nth) in triggers {
        for last_call in [3, 40] {
            entries.push(toml! {
                [thread-stall]
                themes = RACES
                on = (chance.clone())
                limit = 3
                every = ["300ms", "900ms"]
                for = ["75ms", "1200ms"]
                target = "subject"
                call = [1, last_call]
                when = { event = (event.clone()), nth = nth, every = "100ms" }
            });
        }
    }

    for name in description.actions.tasks.keys() {
        entries.push(toml! {
            [task]
            themes = RACES
            on = 0.4
            limit = 6
            name = (name.clone())
            target = "subject"
            when = { event = "k:thread.stall", every = "1ms" }
        });
        entries.push(toml! {
            [task]
            themes = RACES
            on = 0.3
            every = ["500ms", "1500ms"]
            name = (name.clone())
            target = ["leader", "any"]
        });
    }

    // The harm that a race does to the files only shows in a restart, unless it is overwritten first.
    entries.extend(task_starts(description).into_iter().map(|event| {
        toml! {
            [crash]
            themes = RACES
            on = 0.5
            every = ["400ms", "1200ms"]
            for = ["1ms", "20ms"]
            target = "subject"
            how = "kill"
            when = { event = event, after = "150ms", every = "300ms" }
        }
    }));
    entries
}

/// Returns the entries that fill a disk just when a task or a snapshot needs more space.
fn full_disk_entries(description: &Description) -> Vec<Table> {
    let creation = vec!["k:disk.create".to_owned()];
    let triggers = [task_starts(description), [log_events(description), creation].concat()];

    let mut entries = Vec::new();
    for events in triggers.into_iter().filter(|events| !events.is_empty()) {
        // The space runs out at the first write, or some way into a new file.
        for room in [0, 20_000] {
            entries.push(toml! {
                [disk]
                themes = ["aimed", "single"]
                on = 0.15
                every = ["500ms", "1500ms"]
                for = ["50ms", "800ms"]
                target = "subject"
                what = "full"
                room = room
                when = (events.clone())
            });
        }
    }
    entries
}

/// Returns the entries for the nodes of each role, which the faults for leaders and followers miss.
fn role_entries(description: &Description) -> Vec<Table> {
    let mut entries = Vec::new();
    for role in description.roles.keys() {
        let target = || format!("role:{role}");
        let shape = format!("isolate-{}", target());
        entries.push(toml! {
            [crash]
            themes = ["mixed", "aimed", "single"]
            on = 0.6
            every = ["700ms", "2s"]
            for = ["10ms", "1200ms"]
            target = (target())
            how = ["power", "kill", "stop"]
        });
        entries.push(toml! {
            [partition]
            themes = ["mixed", "aimed"]
            on = 0.6
            every = ["700ms", "2s"]
            for = ["200ms", "1200ms"]
            shape = shape
        });
        entries.push(toml! {
            [pause]
            themes = PAUSES
            on = 0.6
            every = ["700ms", "2s"]
            for = ["200ms", "1200ms"]
            target = (target())
        });
    }
    entries
}

/// Returns the entries that crash each node during its first start: at one of its first file
/// operations, or while it finds its peers.
fn first_start_entries(description: &Description, calibration: &Calibration) -> Vec<Table> {
    // A power failure is most likely to do harm while data or a rename is not yet durable. Any
    // other step leaves the same files each time, so one crash is enough for it.
    let risky_kinds = ["write", "append", "rename"].map(|act| format!("k:disk.{act} "));
    let all = calibration.first_start_steps.clone();
    let mut risky = all.clone();
    risky.retain(|step| risky_kinds.iter().any(|kind| step.starts_with(kind)));
    let groups =
        [(risky, STEP_REPETITIONS, vec!["power"]), (all, 1, vec!["power", "kill", "kill"])];

    let mut entries = Vec::new();
    for (steps, times, how) in groups.into_iter().filter(|(steps, ..)| !steps.is_empty()) {
        for node in 1..=description.usual_nodes() {
            let trigger = |step| toml! { event = (format!("{step} node:n{node}")) times = times };
            let triggers: Vec<Table> = steps.iter().map(trigger).collect();
            entries.push(toml! {
                [crash]
                themes = FIRST_START
                on = 0.7
                limit = 3
                for = ["100us", "1ms"]
                target = "subject"
                how = (how.clone())
                when = triggers
            });
        }
    }

    let step = (calibration.formation / FORMATION_STEPS).max(MILLISECOND);
    let every = [step, FORMATION_STEPS * step].map(format_duration).to_vec();
    let downtime = [MILLISECOND, 2 * calibration.timescale].map(format_duration).to_vec();
    entries.push(toml! {
        [crash]
        themes = FIRST_START
        on = 0.5
        limit = 3
        every = every
        for = downtime
        target = "any"
        how = ["power", "kill", "stop"]
    });
    entries
}

/// Returns the entry that freezes the leader for longer than an election, mostly while it works on
/// a request that another node has forwarded. The delays are those of one or two messages.
fn pause_entry(calibration: &Calibration) -> Table {
    let timeouts = |count| format_duration(count * calibration.timescale);
    let every = timeouts(1);
    let duration = vec![timeouts(2), timeouts(6)];
    toml! {
        [pause]
        themes = PAUSES
        every = every
        for = duration
        target = "leader"
        gradual = 0.9
        when = [
            "k:op.request",
            { event = "k:op.request", after = "2ms" },
            { event = "k:op.request", after = "2500us" },
            { event = "k:op.request", after = "3ms" },
            "k:msg.recv name:TcpData",
        ]
    }
}

/// Returns the entries that flip bits in the files of n2 while it is down. The other nodes then
/// stop in turn, which makes n2 the leader if it is willing, so that it serves and spreads its data.
fn damage_entries(calibration: &Calibration) -> Vec<Table> {
    let after = |delay| {
        let after = format_duration(delay);
        toml! { event = "k:cluster.formed" after = after }
    };

    let timeout = calibration.timescale;
    let stop = |node: &str, at, duration| {
        let when = after(at);
        let duration = format_duration(duration);
        toml! {
            [crash]
            themes = DAMAGE
            limit = 1
            when = when
            for = duration
            target = node
            how = ["kill", "stop"]
        }
    };

    let damaged_at = DAMAGE_DURATION * timeout * 2 / 5;
    let flip_bits = |files: &str, on: &str| {
        let when = after(damaged_at);
        toml! {
            [disk]
            themes = DAMAGE
            on = on
            limit = 1
            when = when
            for = "1ms"
            target = "n2"
            what = "bit-rot"
            count = 2
            files = files
        }
    };

    let any_file_chance = if calibration.data_files.is_empty() { "100%" } else { "50%" };
    let mut entries = vec![stop("n2", damaged_at - timeout / 2, timeout)];
    entries.push(flip_bits("*", any_file_chance));
    entries.extend(calibration.data_files.iter().map(|files| flip_bits(files, "70%")));

    for (turn, node) in (0..).zip(["n1", "n3", "n1", "n3"]) {
        entries.push(stop(node, damaged_at + timeout + turn * timeout * 7 / 2, 3 * timeout));
    }
    entries
}

/// Returns the entries for one long outage, and for another that begins as soon as it ends.
fn long_outage_entries(calibration: &Calibration) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(calibration));
    let after = units(3);
    let first = vec![units(12), units(24)];
    let second = vec![units(12), units(24)];
    let formed = toml! { event = "k:cluster.formed" after = after };

    vec![
        toml! {
            [crash]
            themes = LONG_OUTAGES
            limit = 1
            when = formed
            for = first
            target = ["follower", "any"]
            how = ["power", "kill", "stop"]
        },
        toml! {
            [crash]
            themes = LONG_OUTAGES
            limit = 1
            when = "k:fault.end crash"
            for = second
            target = ["leader", "any"]
            how = ["power", "kill", "stop"]
        },
    ]
}

/// Returns the entries that do what an operator does to a healthy cluster: change the members twice,
/// run each task, and restart every node in turn.
fn maintenance_entries(description: &Description, calibration: &Calibration) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(calibration));
    let formed = |count| toml! { event = "k:cluster.formed" after = (units(count)) };

    // A server may refuse a change until its peers have been connected for several seconds.
    let mut entries = Vec::from([6, 14].map(|at| {
        toml! {
            [membership]
            themes = MAINTENANCE
            limit = 1
            when = (formed(at))
            for = (units(CHANGE_DEADLINE))
            kind = ["add", "add", "remove", "remove-leader"]
            voters = [2, 4]
        }
    }));

    // The node must recover the new configuration before a snapshot has come to include it.
    entries.push(toml! {
        [crash]
        themes = MAINTENANCE
        on = 0.7
        limit = 2
        when = { event = "k:admin.ok", after = "100ms", every = "1s" }
        for = ["10ms", "200ms"]
        target = "any"
        how = "stop"
    });

    entries.extend(description.actions.tasks.keys().cloned().map(|name| {
        toml! {
            [task]
            themes = MAINTENANCE
            every = (units(5))
            name = name
            target = ["leader", "any"]
        }
    }));

    entries.extend((1..=description.usual_nodes()).map(|node| {
        toml! {
            [crash]
            themes = MAINTENANCE
            limit = 1
            when = (formed(17 + 2 * node))
            for = ["10ms", "200ms"]
            target = (format!("n{node}"))
            how = "stop"
        }
    }));

    // The changed cluster must still be able to fail over.
    entries.push(toml! {
        [crash]
        themes = [MAINTENANCE, UPGRADE]
        limit = 1
        when = (formed(MAINTENANCE_DURATION - 2))
        for = (units(MAINTENANCE_DURATION))
        target = "leader"
        how = "kill"
    });
    entries
}

/// Returns the entries that let the previous release build up some state, and then upgrade the nodes
/// in turn. In some seeds, nodes also crash or are cut off while the releases are mixed.
fn upgrade_entries(description: &Description, calibration: &Calibration) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(calibration));
    let formed = |count| toml! { event = "k:cluster.formed" after = (units(count)) };

    let mut entries = vec![toml! {
        [membership]
        themes = UPGRADE
        on = 0.8
        limit = 1
        when = (formed(6))
        for = (units(CHANGE_DEADLINE))
        kind = ["add", "remove"]
        voters = [2, 4]
    }];

    let nodes = description.usual_nodes() + u64::from(has_membership(description));
    entries.extend((1..=nodes).map(|node| {
        // Most seeds leave one node out, so that the health check finds the releases mixed.
        let is_last = node > 1 && node == description.usual_nodes();
        let chance = if is_last { 0.4 } else { 1.0 };
        toml! {
            [restart]
            themes = UPGRADE
            on = chance
            limit = 1
            when = (formed(7 + 3 * node))
            for = ["10ms", (units(2))]
            target = (format!("n{node}"))
            how = ["stop", "stop", "kill"]
            setup = { release = 2 }
        }
    }));

    let upgraded = toml! { event = "k:fault.end restart" after = "200ms" every = "1s" };
    entries.push(toml! {
        [crash]
        themes = UPGRADE
        on = 0.4
        limit = 2
        when = (upgraded.clone())
        for = ["10ms", "500ms"]
        target = ["leader", "any"]
        how = ["power", "kill"]
    });
    entries.push(toml! {
        [partition]
        themes = UPGRADE
        on = 0.4
        limit = 2
        when = upgraded
        for = [(units(1)), (units(3))]
        shape = ["isolate-leader", "isolate-any"]
    });
    entries
}

/// Returns the entries that stall threads at random functions, and that kill their nodes meanwhile.
///
/// A stall must last until another thread has acted. That may take one request, a periodic flush or
/// an election, so the delays span all three.
fn function_entries(calibration: &Calibration) -> Vec<Table> {
    let [hundredth, tenth, third, half, whole, triple] = [1, 10, 33, 50, 100, 300]
        .map(|percent| format_duration(calibration.timescale * percent / 100));

    let mut entries = Vec::new();
    for (chance, every, length) in
        [("40%", [&tenth, &third], [&tenth, &third]), ("50%", [&third, &whole], [&half, &triple])]
    {
        // A stalled leader holds up the load, so followers get more of the stalls.
        entries.push(toml! {
            [thread-stall]
            themes = RACES
            on = chance
            every = (every.map(String::as_str).to_vec())
            for = (length.map(String::as_str).to_vec())
            target = ["any", "follower"]
            function = "*"
            call = [1, 50]
        });
    }

    for (chance, delay) in [("15%", &hundredth), ("35%", &third), ("15%", &whole)] {
        entries.push(toml! {
            [crash]
            themes = RACES
            on = chance
            limit = 30
            for = ["1ms", "20ms"]
            target = "subject"
            how = "kill"
            when = { event = "k:thread.stall", after = (delay.clone()), every = (half.clone()) }
        });
    }
    entries
}

/// Returns the entries that let requests pile up at a node or behind one of its threads, and that run
/// tasks, a restart or a catch-up among them.
fn busy_entries(description: &Description) -> Vec<Table> {
    let pause = toml! {
        [pause]
        themes = BUSY
        every = ["200ms", "600ms"]
        for = ["5ms", "40ms"]
        target = "any"
    };
    let stall = toml! {
        [thread-stall]
        themes = BUSY
        on = 0.7
        every = ["20ms", "100ms"]
        for = ["10ms", "80ms"]
        target = ["leader", "any"]
        call = [1, 12]
    };

    // A node that keeps taking requests while its messages are late may pair the wrong ones.
    let clog = toml! {
        [clog]
        themes = BUSY
        on = 0.7
        every = ["20ms", "100ms"]
        for = ["10ms", "80ms"]
        shape = ["deaf-follower", "deaf-any", "mute-any"]
        in-flight = true
    };

    let midway = toml! { event = "k:cluster.formed" after = (format_duration(BUSY_DURATION / 3)) };
    let restart = toml! {
        [crash]
        themes = BUSY
        on = 0.4
        limit = 1
        when = midway
        for = ["10ms", "300ms"]
        target = "any"
        how = ["stop", "stop", "kill"]
    };

    let tasks = description.actions.tasks.keys().cloned().map(|name| {
        toml! {
            [task]
            themes = BUSY
            on = 0.7
            every = ["200ms", "600ms"]
            name = name
            target = ["leader", "any"]
        }
    });
    tasks.chain([pause, stall, restart, clog]).collect()
}

/// Returns the entry that stalls a disk for longer than most leases and sessions last.
fn stall_entry(calibration: &Calibration) -> Table {
    let units = |count| format_duration(count * outage_unit(calibration));
    let formed = toml! { event = "k:cluster.formed" after = (units(2)) };
    let duration = vec![units(6), units(14)];
    toml! {
        [disk]
        themes = STALLS
        limit = 1
        when = formed
        for = duration
        target = ["leader", "leader", "any"]
        what = "stall"
    }
}

/// Returns the entries that wipe a node's disk, and that rebuild the cluster from n1 after it has lost
/// its quorum. The disk of n1 is spared, because many descriptions let new nodes join through it.
fn recovery_entries(description: &Description, calibration: &Calibration) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(calibration));
    let formed = |count| toml! { event = "k:cluster.formed" after = (units(count)) };

    let mut entries = vec![toml! {
        [disk]
        themes = RECOVERY
        limit = 1
        when = (formed(5))
        for = ["10ms", (units(1))]
        target = ["n2", "n3"]
        what = "wipe"
    }];
    if description.start.recover.is_none() || description.needs_workload() {
        return entries;
    }

    // The survivor then misses some writes, and may have others that were never committed.
    entries.push(toml! {
        [partition]
        themes = RECOVERY
        on = 0.5
        limit = 1
        when = (formed(8))
        for = (units(2))
        shape = "isolate-n1"
    });
    entries.push(toml! {
        [restart]
        themes = RECOVERY
        on = 0.6
        limit = 1
        when = (formed(10))
        for = ["10ms", "200ms"]
        target = "n1"
        how = ["stop", "kill", "power"]
        setup = { members = ["n1"] }
    });
    entries
}

/// Returns the entry that takes the first upgraded node back to the previous release, either before
/// or after the others have followed it.
fn rollback_entry(calibration: &Calibration) -> Table {
    let upgraded = [1, 8].map(|count| {
        let after = format_duration(count * outage_unit(calibration));
        toml! { event = "k:fault.end restart" after = after }
    });
    toml! {
        [restart]
        themes = UPGRADE
        on = 0.5
        limit = 1
        when = (upgraded.to_vec())
        for = ["10ms", "200ms"]
        target = "n1"
        how = ["stop", "stop", "kill"]
        setup = { release = 1 }
    }
}
