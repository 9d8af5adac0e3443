//! The `swarm` scenario for a server.
//!
//! A seed of a server costs seconds, so a sweep cannot wait for a rare combination of faults to
//! occur by chance. Each seed therefore draws a *theme*, which selects a few faults that belong
//! together, and a cluster and workload that suit them.

use std::iter;

use squall_scenario::{Workload, format_duration};
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Capabilities, Nanos};
use toml::{Table, Value, toml};

use super::{stretch_sections, stretched};
use crate::description::Description;
use crate::findings::Findings;

/// The part of the scenario that is the same for every server.
const COMMON: &str = include_str!("swarm.toml");

/// The usual length of the fault phase once the cluster has formed, before it is stretched.
const DURATION: Nanos = 5 * SECOND;

/// The usual pause between a client's operations, before it is stretched.
const THINK: Nanos = 60 * MILLISECOND;

/// The length of the fault phase of the theme with long outages, in the unit of those outages.
const LONG_DURATION: u64 = 32;

/// The length of the fault phase of the theme with lost nodes, in the unit of long outages.
const RECOVERY_DURATION: u64 = 20;

/// The length of the fault phase of the theme with file damage, in election timeouts. It ends before
/// the final crash of the leader, which would often replace the damaged node.
const DAMAGE_DURATION: u64 = 26;

/// The length of the busy theme's burst of requests. They overlap because of the hardware's
/// latencies, so it is not stretched.
const BUSY_DURATION: Nanos = 2 * SECOND;

/// The most operations that a busy client sends in an election timeout. The burst starts early by up
/// to that time, so this bounds its cost.
const BUSY_RATE: u64 = 250;

/// The length of the fault phase of the themes with an operator's procedures, in the unit of long
/// outages.
const MAINTENANCE_DURATION: u64 = 26;

/// The length of the fault phase of the theme with a long stall, in the unit of long outages.
const STALL_DURATION: u64 = 18;

/// The length of the fault phase of the theme with the largest values, in election timeouts. Its
/// clients write about 80 of them, which fills the 64 MB of a common log segment.
const BULK_DURATION: u64 = 14;

/// The length of a large value in the other themes. A dozen make a snapshot of many packets.
const LARGE_VALUE_BYTES: u32 = 20_000;

/// The number of steps into which the formation of the cluster is divided, to time crashes.
const FORMATION_STEPS: u64 = 12;

/// How much more often a first start is interrupted at a write or a rename than at another operation.
const RISKY_WEIGHT: usize = 4;

/// How often a crash is repeated if the step that triggered it occurs again. A power failure usually
/// undoes a new file altogether, and only sometimes leaves a partial one.
const STEP_REPETITIONS: i64 = 3;

/// A kind of seed.
#[derive(Clone, Copy)]
struct Variant {
    theme: &'static str,
    nodes: i64,
    /// Few keys expose stale reads. Many keep a lost write from being overwritten before it is read.
    keys: i64,
    /// The share of the theme's faults. With few kinds of fault, the cluster is healthy for long
    /// enough to be hit at the right moment.
    share: &'static str,
    /// The length of the values, unless the server's limit is lower, or `None` for small ones.
    value_bytes: Option<u32>,
    /// How often the variant is drawn, relative to the others.
    weight: usize,
}

const PAUSES: &str = "pauses";
const FIRST_START: &str = "first-start";
const RECOVERY: &str = "recovery";
const DAMAGE: &str = "damage";
const LONG_OUTAGES: &str = "long-outages";
const BUSY: &str = "busy";
const MAINTENANCE: &str = "maintenance";
const STALLS: &str = "stalls";
const UPGRADE: &str = "upgrade";
const RACES: &str = "races";
const BULK: &str = "bulk";

const USUAL: Variant =
    Variant { theme: "mixed", nodes: 3, keys: 3, share: "1", value_bytes: None, weight: 3 };

const VARIANTS: &[Variant] = &[
    USUAL,
    Variant { keys: 1, share: "0.6", ..USUAL },
    Variant { share: "0.3", weight: 2, ..USUAL },
    Variant { keys: 12, share: "0.6", ..USUAL },
    Variant { theme: PAUSES, keys: 1, weight: 7, ..USUAL },
    Variant { theme: "aimed", ..USUAL },
    Variant { theme: "aimed", keys: 12, ..USUAL },
    Variant {
        theme: "aimed",
        keys: 12,
        share: "0.7",
        value_bytes: Some(LARGE_VALUE_BYTES),
        ..USUAL
    },
    Variant { theme: "single", nodes: 1, keys: 12, weight: 4, ..USUAL },
    Variant { theme: "single", nodes: 1, keys: 40, share: "0.6", ..USUAL },
    Variant { theme: FIRST_START, nodes: 1, weight: 2, ..USUAL },
    Variant { theme: FIRST_START, ..USUAL },
    Variant { theme: DAMAGE, keys: 100, weight: 2, ..USUAL },
    Variant { theme: RECOVERY, keys: 40, weight: 6, ..USUAL },
    Variant { theme: LONG_OUTAGES, ..USUAL },
    Variant { theme: BUSY, keys: 1, weight: 6, ..USUAL },
    Variant { theme: BUSY, keys: 2, weight: 6, ..USUAL },
    Variant { theme: BULK, value_bytes: Some(u32::MAX), weight: 1, ..USUAL },
    Variant { theme: RACES, weight: 2, ..USUAL },
    Variant { theme: RACES, keys: 12, weight: 8, ..USUAL },
    Variant { theme: RACES, keys: 12, value_bytes: Some(LARGE_VALUE_BYTES), weight: 2, ..USUAL },
    Variant { theme: MAINTENANCE, ..USUAL },
    Variant { theme: MAINTENANCE, keys: 12, weight: 4, ..USUAL },
    Variant { theme: STALLS, weight: 4, ..USUAL },
    Variant { theme: UPGRADE, ..USUAL },
    Variant { theme: UPGRADE, keys: 12, ..USUAL },
    Variant { theme: UPGRADE, keys: 40, ..USUAL },
];

pub(super) fn build(description: &Description, findings: &Findings) -> Table {
    let mut scenario: Table = COMMON.parse().expect("the scenario is valid TOML");
    append(&mut scenario, "swarm", aimed_entries(description));
    append(&mut scenario, "swarm", role_entries(description));
    append(&mut scenario, "swarm", race_entries(description));
    append(&mut scenario, "swarm", full_disk_entries(description));
    stretch_sections(&mut scenario, findings.timescale);

    // The remaining entries are already in the server's time, so they must not be stretched.
    append(&mut scenario, "swarm", first_start_entries(description, findings));
    append(&mut scenario, "swarm", [pause_entry(findings)]);
    append(&mut scenario, "swarm", damage_entries(findings));
    append(&mut scenario, "swarm", long_outage_entries(findings));
    append(&mut scenario, "swarm", maintenance_entries(description, findings));
    append(&mut scenario, "swarm", upgrade_entries(description, findings));
    append(&mut scenario, "swarm", busy_entries(description));
    append(&mut scenario, "swarm", [stall_entry(findings)]);
    append(&mut scenario, "swarm", recovery_entries(description, findings));
    append(&mut scenario, "swarm", description.allows_rollback.then(|| rollback_entry(findings)));
    if description.capabilities().learners {
        add_learners(&mut scenario);
    }

    let variants = variants(description, findings);
    let has_membership = has_membership(description);
    let is_used = |(kind, entry): (&String, &Value)| {
        let themes = entry.get("themes").expect("every entry has themes");
        let themes = themes.as_array().map_or(std::slice::from_ref(themes), Vec::as_slice);
        (kind != "membership" || has_membership)
            && variants.iter().any(|variant| themes.contains(&variant.theme.into()))
    };
    list(&mut scenario, "swarm")
        .retain(|entry| entry.as_table().into_iter().flatten().all(is_used));

    let choices = variants.iter().flat_map(|variant| iter::repeat_n(variant, variant.weight));
    let choices =
        choices.enumerate().map(|(turn, variant)| variant.options(description, findings, turn));
    append(&mut scenario, "draw", [transpose(choices)]);

    let settings = description.settings.iter().filter(|setting| setting.alternatives.len() > 1);
    let settings = settings.map(|setting| {
        // The first alternative is usually the default, with which the rare code never runs.
        let last = setting.alternatives.len() as i64;
        let positions: Vec<i64> = (1..=last).chain(2..=last).collect();
        Table::from_iter([(format!("node.{}", setting.name), positions.into())])
    });
    append(&mut scenario, "draw", settings);

    let nodes = description.usual_nodes() as i64;
    let spares = i64::from(has_membership);
    let roles = description.role_counts();
    let cluster = toml! { nodes = nodes spares = spares roles = roles };
    scenario.insert("cluster".to_owned(), cluster.into());
    let longest = format_duration(findings.formation + stretched(DURATION, findings.timescale));
    scenario.insert("limits".to_owned(), toml! { duration = longest }.into());
    scenario
}

fn has_membership(description: &Description) -> bool {
    description.capabilities().membership && !description.is_single_node
}

/// Returns the variants that suit a server.
fn variants(description: &Description, findings: &Findings) -> Vec<Variant> {
    let is_allowed = |variant: &Variant| match variant.theme {
        FIRST_START => description.allows_first_start_faults,
        DAMAGE => description.allows_damage,
        BULK => findings.max_value_bytes.is_some(),
        RECOVERY => description.replacement.is_some(),
        UPGRADE => description.previous_start.is_some(),
        _ => true,
    };
    let fits = |variant: &Variant| match variant.nodes {
        1 => description.min_nodes == 1 && !description.needs_workload(),
        _ if [BUSY, BULK, RACES, UPGRADE].contains(&variant.theme) => true,
        // The other roles give a single voter peers, but nobody could take over from a damaged one.
        _ if description.is_single_node => !description.roles.is_empty() && variant.theme != DAMAGE,
        _ => true,
    };

    let mut variants: Vec<Variant> =
        VARIANTS.iter().copied().filter(is_allowed).filter(fits).collect();
    if description.is_single_node {
        variants.iter_mut().for_each(|variant| variant.nodes = 1);
        let single = |keys, share| Variant { theme: "single", nodes: 1, keys, share, ..USUAL };
        variants.extend([single(1, "1"), single(3, "0.6"), single(12, "0.6")]);
    }
    variants
}

impl Variant {
    /// Returns the variant's options by their paths. Some of them alternate with the `turn`, which is
    /// the position among all choices.
    fn options(&self, description: &Description, findings: &Findings, turn: usize) -> Table {
        let Variant { theme, nodes, keys, share, .. } = *self;

        let scaled = |duration| stretched(duration, findings.timescale);
        let unit = outage_unit(findings);
        let (duration, think) = match theme {
            FIRST_START => (findings.timescale, scaled(THINK)),
            RECOVERY => (RECOVERY_DURATION * unit, unit / 2),
            LONG_OUTAGES => (LONG_DURATION * unit, unit),
            STALLS => (STALL_DURATION * unit, unit / 2),
            MAINTENANCE | UPGRADE => (MAINTENANCE_DURATION * unit, unit / 2),
            BUSY => (BUSY_DURATION, (findings.timescale / BUSY_RATE).max(2 * MILLISECOND)),
            BULK => (BULK_DURATION * findings.timescale, findings.timescale / 3),
            DAMAGE => (DAMAGE_DURATION * findings.timescale, findings.timescale),
            _ => (scaled(DURATION), scaled(THINK)),
        };
        let duration = format_duration(findings.formation + duration);
        let think = format_duration(think);

        // Only a patient client sees how a node responds after a pause or an election. But a node
        // only falls behind if the clients soon give up on it, and write elsewhere.
        let is_patient = turn % 2 == 1;
        let timeouts = match theme {
            RACES => [150, 300],
            _ if is_patient => [1500, 1500],
            _ => [400, 800],
        };
        let clients = match theme {
            BUSY => 12,
            BULK => 3,
            RACES => 5,
            _ if is_patient => 6,
            _ => 3,
        };
        let [attempt_timeout, op_timeout] =
            timeouts.map(|millis| format_duration(scaled(millis * MILLISECOND)));

        let value_bytes = self.value_bytes.min(findings.max_value_bytes);
        let value_bytes = value_bytes.unwrap_or(Workload::default().value_bytes);
        let mix = self.mix(description);

        // The description's workload is written for the usual cluster, which loses no writes.
        let is_external = nodes as u64 == description.usual_nodes()
            && !turn.is_multiple_of(3)
            && theme != RECOVERY;

        let share: Value = share.parse().expect("the share is a number");
        let is_first_start = theme == FIRST_START;
        let damaged = i64::from([DAMAGE, RECOVERY].contains(&theme));
        toml! {
            theme = theme
            "cluster.nodes" = nodes
            "cluster.clients" = clients
            "limits.duration" = duration
            "workload.attempt-timeout" = attempt_timeout
            "workload.op-timeout" = op_timeout
            "workload.keys" = keys
            "workload.mix" = mix
            "workload.value-bytes" = value_bytes
            "workload.external" = is_external
            "workload.pace" = { closed = { think = think } }
            "budget.swarm-share" = share
            "budget.first-start" = is_first_start
            "budget.data-loss" = damaged
            "budget.silent-loss" = damaged
        }
    }

    /// Returns the weights of the operations.
    fn mix(&self, description: &Description) -> Table {
        let mut mix = match self.keys {
            // An append, or the two values of a swap, could exceed the server's limit.
            _ if self.value_bytes.is_some() => toml! { get = 15 put = 85 },
            1 => toml! { get = 75 put = 25 },
            2..12 => toml! { get = 50 put = 30 cas = 10 append = 5 delete = 5 },
            _ => toml! { get = 25 put = 60 cas = 10 append = 5 },
        };

        let Capabilities { cas, append, delete, .. } = description.capabilities();
        let optional = [("cas", cas), ("append", append), ("delete", delete)];
        mix.retain(|operation, _| !optional.contains(&(operation, false)));
        mix
    }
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
                    on = 0.4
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
    let mut triggers = [log_events(description), task_starts(description)].concat();
    triggers.push("k:disk.rename".to_owned());

    // A node has one stall at a time, so each event gets only a few, or a frequent one would crowd
    // out the rare ones. The first calls after an event are the most likely to belong to it.
    let mut entries = Vec::new();
    for event in triggers {
        for last_call in [3, 40] {
            entries.push(toml! {
                [thread-stall]
                themes = RACES
                on = 0.35
                limit = 2
                every = ["400ms", "1500ms"]
                for = ["75ms", "1200ms"]
                target = "subject"
                call = [1, last_call]
                when = { event = (event.clone()), every = "100ms" }
            });
        }
    }

    for name in description.actions.tasks.keys() {
        entries.push(toml! {
            [task]
            themes = RACES
            on = 0.4
            every = ["100ms", "400ms"]
            name = (name.clone())
            target = "subject"
            when = "k:thread.stall"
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
fn first_start_entries(description: &Description, findings: &Findings) -> Vec<Table> {
    let mut entries = Vec::new();
    for node in 1..=description.usual_nodes() {
        // A crash is most likely to do harm while data or a rename is not yet durable.
        let weight = |step: &String| {
            let is_risky = ["write", "append", "rename"].map(|act| format!("k:disk.{act} "));
            if is_risky.iter().any(|kind| step.starts_with(kind)) { RISKY_WEIGHT } else { 1 }
        };
        let steps = findings.first_start_steps.iter();
        let steps = steps.flat_map(|step| iter::repeat_n(step, weight(step)));

        let trigger = |step| {
            let event = format!("{step} node:n{node}");
            toml! { event = event times = STEP_REPETITIONS }
        };
        let steps: Vec<Table> = steps.map(trigger).collect();
        if !steps.is_empty() {
            entries.push(toml! {
                [crash]
                themes = FIRST_START
                on = 0.8
                limit = 3
                for = ["100us", "1ms"]
                target = "subject"
                how = ["power", "power", "kill"]
                when = steps
            });
        }
    }

    let step = (findings.formation / FORMATION_STEPS).max(MILLISECOND);
    let every = [step, FORMATION_STEPS * step].map(format_duration).to_vec();
    let downtime = [MILLISECOND, 2 * findings.timescale].map(format_duration).to_vec();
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
fn pause_entry(findings: &Findings) -> Table {
    let timeouts = |count| format_duration(count * findings.timescale);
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
fn damage_entries(findings: &Findings) -> Vec<Table> {
    let after = |delay| {
        let after = format_duration(delay);
        toml! { event = "k:cluster.formed" after = after }
    };

    let timeout = findings.timescale;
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

    let any_file_chance = if findings.data_files.is_empty() { "100%" } else { "50%" };
    let mut entries = vec![stop("n2", damaged_at - timeout / 2, timeout)];
    entries.push(flip_bits("*", any_file_chance));
    entries.extend(findings.data_files.iter().map(|files| flip_bits(files, "70%")));

    for (turn, node) in (0..).zip(["n1", "n3", "n1", "n3"]) {
        entries.push(stop(node, damaged_at + timeout + turn * timeout * 7 / 2, 3 * timeout));
    }
    entries
}

/// Returns the unit of long outages. Clusters react to an outage after a time in seconds, however
/// short their election timeout is.
fn outage_unit(findings: &Findings) -> Nanos {
    findings.timescale.max(SECOND)
}

/// Returns the entries for one long outage, and for another that begins as soon as it ends.
fn long_outage_entries(findings: &Findings) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(findings));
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
fn maintenance_entries(description: &Description, findings: &Findings) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(findings));
    let formed = |count| toml! { event = "k:cluster.formed" after = (units(count)) };

    // A server may refuse a change until its peers have been connected for several seconds.
    let mut entries = Vec::from([6, 14].map(|at| {
        toml! {
            [membership]
            themes = MAINTENANCE
            limit = 1
            when = (formed(at))
            for = (units(4))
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
        when = { event = "k:admin.ok", after = "100ms" }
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
    entries
}

/// Returns the entries that let the previous release build up some state, and then upgrade every node
/// in turn. In some seeds, nodes also crash or are cut off while the releases are mixed.
fn upgrade_entries(description: &Description, findings: &Findings) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(findings));
    let formed = |count| toml! { event = "k:cluster.formed" after = (units(count)) };

    let mut entries = vec![toml! {
        [membership]
        themes = UPGRADE
        on = 0.8
        limit = 1
        when = (formed(6))
        for = (units(3))
        kind = ["add", "remove"]
        voters = [2, 4]
    }];

    let nodes = description.usual_nodes() + u64::from(has_membership(description));
    entries.extend((1..=nodes).map(|node| {
        toml! {
            [restart]
            themes = UPGRADE
            limit = 1
            when = (formed(7 + 3 * node))
            for = ["10ms", (units(2))]
            target = (format!("n{node}"))
            how = ["stop", "stop", "kill"]
            setup = { release = 2 }
        }
    }));

    let upgraded = toml! { event = "k:fault.end restart" after = "200ms" };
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
            on = 0.5
            every = ["300ms", "1s"]
            name = name
            target = ["leader", "any"]
        }
    });
    tasks.chain([pause, stall, restart]).collect()
}

/// Returns the entry that stalls a disk for longer than most leases and sessions last.
fn stall_entry(findings: &Findings) -> Table {
    let units = |count| format_duration(count * outage_unit(findings));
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
fn recovery_entries(description: &Description, findings: &Findings) -> Vec<Table> {
    let units = |count| format_duration(count * outage_unit(findings));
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
fn rollback_entry(findings: &Findings) -> Table {
    let upgraded = [1, 8].map(|count| {
        let after = format_duration(count * outage_unit(findings));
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

/// Lets every entry for membership changes add and promote learners too.
fn add_learners(scenario: &mut Table) {
    let entries = list(scenario, "swarm").iter_mut();
    let lists =
        entries.filter_map(|own| own.get_mut("membership")?.get_mut("kind")?.as_array_mut());
    for kinds in lists {
        kinds.extend(["add-learner", "promote"].map(Value::from));
    }
}

fn list<'a>(scenario: &'a mut Table, key: &str) -> &'a mut Vec<Value> {
    scenario.get_mut(key).and_then(Value::as_array_mut).expect("the scenario has this list")
}

fn append(scenario: &mut Table, key: &str, entries: impl IntoIterator<Item = Table>) {
    list(scenario, key).extend(entries.into_iter().map(Value::Table));
}

/// Converts the choices of a draw to its table, which has a list of values for each key.
fn transpose(choices: impl Iterator<Item = Table>) -> Table {
    let mut draw = Table::new();
    for (key, value) in choices.flatten() {
        if let Value::Array(values) = draw.entry(key).or_insert(Value::Array(Vec::new())) {
            values.push(value);
        }
    }
    draw
}
