//! The `swarm` scenario for a server.
//!
//! A seed of a server costs seconds, so a sweep cannot wait for a rare combination of faults to
//! occur by chance. Each seed therefore draws a *theme*, which selects a few faults that belong
//! together, and a cluster and workload that suit them.

mod entries;

use std::iter;

use squall_scenario::{Workload, format_duration};
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Capabilities, Nanos};
use toml::{Table, Value, toml};

use super::{stretch_sections, stretched};
use crate::calibration::Calibration;
use crate::description::Description;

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

/// The length of the fault phase of the theme with file damage, in election timeouts.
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
    Variant { theme: PAUSES, keys: 1, weight: 8, ..USUAL },
    Variant { theme: "aimed", ..USUAL },
    Variant { theme: "aimed", keys: 12, weight: 5, ..USUAL },
    Variant {
        theme: "aimed",
        keys: 12,
        share: "0.7",
        value_bytes: Some(LARGE_VALUE_BYTES),
        weight: 2,
        ..USUAL
    },
    Variant { theme: "single", nodes: 1, keys: 12, weight: 7, ..USUAL },
    Variant { theme: "single", nodes: 1, keys: 40, share: "0.6", ..USUAL },
    Variant { theme: FIRST_START, nodes: 1, weight: 1, ..USUAL },
    Variant { theme: FIRST_START, weight: 5, ..USUAL },
    Variant { theme: DAMAGE, keys: 100, weight: 2, ..USUAL },
    Variant { theme: RECOVERY, keys: 40, weight: 4, ..USUAL },
    Variant { theme: LONG_OUTAGES, ..USUAL },
    Variant { theme: BUSY, keys: 1, weight: 5, ..USUAL },
    Variant { theme: BUSY, keys: 2, weight: 4, ..USUAL },
    Variant { theme: BUSY, keys: 40, ..USUAL },
    Variant { theme: BULK, value_bytes: Some(u32::MAX), weight: 1, ..USUAL },
    Variant { theme: RACES, weight: 2, ..USUAL },
    Variant { theme: RACES, keys: 12, weight: 10, ..USUAL },
    Variant { theme: RACES, keys: 12, value_bytes: Some(LARGE_VALUE_BYTES), weight: 1, ..USUAL },
    Variant { theme: MAINTENANCE, ..USUAL },
    Variant { theme: MAINTENANCE, keys: 12, weight: 4, ..USUAL },
    Variant { theme: STALLS, weight: 4, ..USUAL },
    Variant { theme: UPGRADE, ..USUAL },
    Variant { theme: UPGRADE, keys: 12, ..USUAL },
    Variant { theme: UPGRADE, keys: 40, ..USUAL },
];

pub(super) fn build(description: &Description, calibration: &Calibration) -> Table {
    let mut scenario: Table = COMMON.parse().expect("the scenario is valid TOML");
    append(&mut scenario, "swarm", entries::unscaled(description));
    stretch_sections(&mut scenario, calibration.timescale);
    append(&mut scenario, "swarm", entries::scaled(description, calibration));
    if description.capabilities().learners {
        add_learners(&mut scenario);
    }

    let variants = variants(description, calibration);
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
        choices.enumerate().map(|(turn, variant)| variant.options(description, calibration, turn));
    append(&mut scenario, "draw", [transpose(choices)]);

    let settings = description.settings.iter().filter(|setting| setting.alternatives.len() > 1);
    let settings = settings.map(|setting| {
        // The first alternative is usually the default, with which the rare code never runs. It is
        // as likely as the others, because a frequent snapshot repairs a replica that has diverged.
        let last = setting.alternatives.len() as i64;
        let positions: Vec<i64> = (1..=last).collect();
        Table::from_iter([(format!("node.{}", setting.name), positions.into())])
    });
    append(&mut scenario, "draw", settings);

    let nodes = description.usual_nodes() as i64;
    let spares = i64::from(has_membership);
    let roles = description.role_counts();
    let cluster = toml! { nodes = nodes spares = spares roles = roles };
    scenario.insert("cluster".to_owned(), cluster.into());
    let longest =
        format_duration(calibration.formation + stretched(DURATION, calibration.timescale));
    scenario.insert("limits".to_owned(), toml! { duration = longest }.into());
    scenario
}

fn has_membership(description: &Description) -> bool {
    description.capabilities().membership && !description.is_single_node
}

/// Returns the unit of long outages. Clusters react to an outage after a time in seconds, however
/// short their election timeout is.
fn outage_unit(calibration: &Calibration) -> Nanos {
    calibration.timescale.max(SECOND)
}

/// Returns the variants that suit a server.
fn variants(description: &Description, calibration: &Calibration) -> Vec<Variant> {
    let is_allowed = |variant: &Variant| match variant.theme {
        "single" | FIRST_START | DAMAGE | LONG_OUTAGES if description.is_volatile => false,
        FIRST_START => description.allows_first_start_faults,
        DAMAGE => description.allows_damage,
        BULK => calibration.max_value_bytes.is_some(),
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
    }
    if description.is_single_node && !description.is_volatile {
        let single = |keys, share| Variant { theme: "single", nodes: 1, keys, share, ..USUAL };
        variants.extend([single(1, "1"), single(3, "0.6"), single(12, "0.6")]);
    }

    // Even a short sweep must report a bug that the trial has already seen.
    let total = variants.iter().map(|variant| variant.weight).sum();
    if calibration.mishandles_large_values
        && let Some(bulk) = variants.iter_mut().find(|variant| variant.theme == BULK)
    {
        bulk.weight = total;
    }
    variants
}

impl Variant {
    /// Returns the variant's options by their paths. Some of them alternate with the `turn`, which is
    /// the position among all choices.
    fn options(&self, description: &Description, calibration: &Calibration, turn: usize) -> Table {
        let Variant { theme, nodes, keys, share, .. } = *self;

        let scaled = |duration| stretched(duration, calibration.timescale);
        let unit = outage_unit(calibration);
        let (duration, think) = match theme {
            FIRST_START => (calibration.timescale, scaled(THINK)),
            RECOVERY => (RECOVERY_DURATION * unit, unit / 2),
            LONG_OUTAGES => (LONG_DURATION * unit, unit),
            STALLS => (STALL_DURATION * unit, unit / 2),
            MAINTENANCE | UPGRADE => (MAINTENANCE_DURATION * unit, unit / 2),
            BUSY => (BUSY_DURATION, (calibration.timescale / BUSY_RATE).max(2 * MILLISECOND)),
            BULK => (BULK_DURATION * calibration.timescale, calibration.timescale / 3),
            DAMAGE => (DAMAGE_DURATION * calibration.timescale, calibration.timescale),
            _ => (scaled(DURATION), scaled(THINK)),
        };
        let duration = format_duration(calibration.formation + duration);
        let think = format_duration(think);

        // Only a patient client sees how a node responds after a pause or an election. But a node
        // only falls behind if the clients soon give up on it, and write elsewhere.
        let is_patient = theme == PAUSES || turn % 2 == 1;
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

        let value_bytes = self.value_bytes.min(calibration.max_value_bytes);
        let value_bytes = value_bytes.unwrap_or(Workload::default().value_bytes);
        let mix = self.mix(description);

        // The description's workload is written for the usual cluster, which loses no writes. Only
        // that workload can hold the leases that a long stall is meant to outlast.
        let is_external = match theme {
            _ if nodes as u64 != description.usual_nodes() => false,
            RECOVERY => false,
            STALLS => true,
            _ => turn % 4 >= 2,
        };

        // In a first start, a power failure that loses every unsynced write only starts it over.
        let (survive, tear) = match turn % 3 {
            _ if theme == FIRST_START => ("70%", "100%"),
            0 => ("0%", "30%"),
            1 => ("30%", "30%"),
            _ => ("60%", "100%"),
        };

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
            "disk.survive" = survive
            "disk.tear" = tear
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

/// Lets every entry for membership changes add and promote learners too.
fn add_learners(scenario: &mut Table) {
    let entries = list(scenario, "swarm").iter_mut();
    let lists =
        entries.filter_map(|own| own.get_mut("membership")?.get_mut("kind")?.as_array_mut());
    for kinds in lists {
        kinds.extend(["add-learner", "promote", "promote"].map(Value::from));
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
