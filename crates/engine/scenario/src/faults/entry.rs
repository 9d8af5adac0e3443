//! `[[fault]]` and `[[swarm]]`: faults at a given time, and random ones.
//!
//! Each entry has one kind of fault as the key of a table, `crash = { ... }`, so that a mistake
//! within it has its exact place.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::{MILLI, Ppm};

use super::{FAULTS, Fault, FaultKind, FaultRange, When};
use crate::parse::quantity::{write_duration, write_ppm};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::Node;
use crate::schema::build::{described, flag, one_kind, one_or_more, reference, table, text};

/// One kind of random fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swarm {
    /// Chance that a seed has this kind at all.
    pub on: Ppm,
    /// Mean distance from the end of one to the start of the next; each seed draws its own from
    /// this range.
    pub every: (Nanos, Nanos),
    /// How long one lasts: shortest and longest.
    pub lasts: (Nanos, Nanos),
    /// Conditions, of which each occurrence draws one to wait for; if there are none, it begins at its time.
    pub when: Vec<When>,
    /// What: where it names several shapes, each occurrence draws one.
    pub fault: FaultRange,
}

/// A fault at a given time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptedFault {
    /// Its name; `f` and its number if the scenario gives none.
    pub id: String,
    /// When it begins, or begins to wait.
    pub at: Nanos,
    /// What it waits for.
    pub when: Option<When>,
    /// How long it lasts; for a crash: until the restart. 0 for what has no duration.
    pub lasts: Nanos,
    /// Whether a run may be judged although this fault did nothing. True of what a seed drew.
    pub optional: bool,
    /// What.
    pub fault: Fault,
}

impl ScriptedFault {
    /// The number that its chance is drawn by: that in its name, `f7`; else its place in the plan. So a
    /// fault draws the same when one before it is removed.
    #[must_use]
    pub fn stream_number(&self, place: u32) -> u64 {
        let number = self.id.strip_prefix('f').and_then(|number| number.parse().ok());
        number.unwrap_or_else(|| place.into())
    }
}

impl Swarm {
    /// The strengths of which each seed draws its own, and from which range, both ends included.
    /// Chances and rates are in parts per million, durations in nanoseconds, bandwidth in bytes
    /// per second.
    #[must_use]
    pub fn strengths(&self) -> Vec<(&'static str, (u64, u64))> {
        [vec![("every", self.every)], self.fault.strengths()].concat()
    }
}

/// Reads one entry of `[[swarm]]`.
pub(crate) fn swarm(reader: &mut Reader, node: &Node) -> Option<Swarm> {
    let kinds = FaultKind::names(true);
    let entry = reader.table_of(node, "[[swarm]]", &kinds, ("S012", "fault"));
    let kind = FaultKind::named(reader.exactly_one(entry, &kinds)?);
    let table = own_table(reader, entry, kind, "this swarm", &["on", "every", "when", "for"]);
    let on = reader.optional(table, "on", Reader::ppm).unwrap_or(1_000_000);
    let every = |r: &mut Reader, n: &_| r.range(n, |r, n| r.duration_from(n, MILLI));
    let every = reader.required(table, "every", every);
    let lasts = |r: &mut Reader, n: &_| r.range(n, Reader::duration);
    let lasts = match kind.timing.default_duration(true) {
        Some(usual) => reader.optional(table, "for", lasts).or(Some((usual, usual))),
        None => reader.required(table, "for", lasts),
    };
    let when = reader.optional(table, "when", |r, n| r.some(n, When::read)).unwrap_or_default();
    let fault = (kind.read_range)(reader, table);
    Some(Swarm { on, every: every?, lasts: lasts?, when, fault: fault? })
}

/// Reads one entry of `[[fault]]`; `number` counts from 1 and names it if it has no id.
pub(crate) fn scripted(reader: &mut Reader, node: &Node, number: usize) -> Option<ScriptedFault> {
    let kinds = FaultKind::names(false);
    let known = [&["id", "optional"], &kinds[..]].concat();
    let entry = reader.table_of(node, "[[fault]]", &known, ("S012", "fault"));
    let id = reader.optional(entry, "id", Reader::nonempty);
    let optional = reader.optional(entry, "optional", Reader::flag).unwrap_or(false);
    let kind = FaultKind::named(reader.exactly_one(entry, &kinds)?);
    let table = own_table(reader, entry, kind, "this fault", &["at", "when", "for"]);
    let when = reader.optional(table, "when", When::read);
    // What waits for something may wait from the beginning.
    let at = match table.get("when") {
        Some(_) => reader.optional(table, "at", Reader::duration).or(Some(0)),
        None => reader.required(table, "at", Reader::duration),
    };
    let lasts = match kind.timing.default_duration(false) {
        Some(usual) => reader.optional(table, "for", Reader::duration).or(Some(usual)),
        None => reader.required(table, "for", Reader::duration),
    };
    let fault = (kind.read)(reader, table);
    let id = id.unwrap_or_else(|| format!("f{number}"));
    Some(ScriptedFault { id, at: at?, when, lasts: lasts?, optional, fault: fault? })
}

/// The table of an entry: it has the keys of every entry and those of its kind.
fn own_table<'a>(
    reader: &mut Reader,
    entry: Table<'a>,
    kind: &FaultKind,
    what: &'static str,
    times: &[&'static str],
) -> Table<'a> {
    // The keys come with their schemas, which take longer to make than a scenario to read.
    static KEYS: LazyLock<BTreeMap<&str, [Vec<&str>; 2]>> = LazyLock::new(|| {
        let names = |keys: Vec<(_, Json)>| keys.into_iter().map(|(key, _)| key).collect();
        FAULTS.iter().map(|kind| (kind.name, [false, true].map(kind.keys).map(names))).collect()
    });
    let own = &KEYS[kind.name][usize::from(times.contains(&"every"))];
    let node = entry.get(kind.name).expect("the entry has this key");
    reader.table(node, what, &[times, own].concat())
}

/// A fault of a scenario or plan as a document that [`crate::parse_fault`] reads back.
#[must_use]
pub fn fault_document(fault: &ScriptedFault) -> Json {
    let mut fields = fault.fault.write();
    fields["at"] = write_duration(fault.at).into();
    fields["for"] = write_duration(fault.lasts).into();
    if let Some(when) = &fault.when {
        fields["when"] = when.document();
    }
    let mut entry = json!({ "id": fault.id, fault.fault.kind(): fields });
    if fault.optional {
        entry["optional"] = true.into();
    }
    entry
}

/// An entry of `[[swarm]]` as a document.
pub(crate) fn swarm_document(swarm: &Swarm) -> Json {
    let durations =
        |range: (Nanos, Nanos)| json!([write_duration(range.0), write_duration(range.1)]);
    let mut fields = swarm.fault.write();
    fields["on"] = write_ppm(swarm.on).into();
    fields["every"] = durations(swarm.every);
    fields["for"] = durations(swarm.lasts);
    if !swarm.when.is_empty() {
        fields["when"] = swarm.when.iter().map(When::document).collect();
    }
    json!({ swarm.fault.kind(): fields })
}

/// The schema of an entry of `[[swarm]]`.
pub(crate) fn swarm_schema() -> Json {
    let every = "Mean time from the end of one to the beginning of the next.";
    let times = [
        ("when", one_or_more(When::schema())),
        ("on", described(reference("chance"), "Chance that a seed has this kind at all.")),
        ("every", described(reference("durations"), every)),
    ];
    one_kind(&[], &[], &kinds(true, "durations", &times))
}

/// The schema of an entry of `[[fault]]`.
pub(crate) fn fault_schema() -> Json {
    let at = "When it begins. With `when`: when it begins to wait; default: 0s.";
    let at = ("at", described(reference("duration"), at));
    let optional = "Whether the run is judged even if this fault does nothing. Default: false; then \
                    the run is inconclusive.";
    let own = [
        ("id", described(text(), "Its name. Default: f and its number.")),
        ("optional", described(flag(), optional)),
    ];
    one_kind(&own, &[], &kinds(false, "duration", &[at, ("when", When::schema())]))
}

/// Each kind with its table.
fn kinds(
    is_drawn: bool,
    duration: &str,
    times: &[(&'static str, Json)],
) -> Vec<(&'static str, Json)> {
    let kinds = FAULTS.iter().filter(|kind| kind.is_drawn || !is_drawn);
    let kinds = kinds.map(|kind| {
        let lasts = kind.timing.default_duration(is_drawn).is_none().then_some("for");
        let own = kind.needs[usize::from(!is_drawn)].concat();
        let needed = if is_drawn { Some("every") } else { None };
        let needs: Vec<&str> = needed.into_iter().chain(lasts).chain(own).collect();
        let lasts = ("for", described(reference(duration), kind.timing.about()));
        let fields = times.iter().cloned().chain([lasts]).chain((kind.keys)(is_drawn));
        let mut schema = described(table(&needs, fields), kind.about);
        if !is_drawn {
            schema["anyOf"] = json!([{ "required": ["at"] }, { "required": ["when"] }]);
        }
        (kind.name, schema)
    });
    kinds.collect()
}
