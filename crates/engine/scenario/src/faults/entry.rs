//! Entries of `[[fault]]` (scripted faults) and `[[swarm]]` (random faults).
//!
//! The kind of fault is written as a table key, as in `crash = { ... }`, rather than as a tag
//! field. The parser therefore knows which keys are valid before it enters the table, and can point
//! at the exact location of an error.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Value as Json, json};
use squall_environment::rng::MILLION;
use squall_system::Nanos;
use squall_system::options::{MILLISECOND, Ppm};
use squall_trace::FaultId;

use super::{
    DurationSemantics, FAULTS, Fault, FaultDistribution, FaultKind, FaultSpec, HOLD_WITHOUT_SEND,
    Trigger, TriggerCondition,
};
use crate::syntax::quantity::{MAX_DURATION, format_duration, format_ppm};
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    described, flag, int, one_kind, one_or_more, properties, reference, table, text,
};
use crate::syntax::source::Node;

const MAX_LIMIT: u64 = 1_000_000;

/// A generator of random faults of one kind, as configured by a `[[swarm]]` table in a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RandomFaultGenerator {
    /// The probability that a given seed uses this fault generator at all.
    pub probability: Ppm,
    /// The range of the mean interval between generated faults, in nanoseconds. The interval runs
    /// from the end of one fault to the start of the next. Each seed samples its own mean from this
    /// range. With `None`, [`limit`](Self::limit) faults wait for their triggers from the start of
    /// the run.
    pub every: Option<(Nanos, Nanos)>,
    /// The maximum number of faults to generate, or `None` to fill the fault phase.
    pub limit: Option<u64>,
    /// The minimum and maximum duration of each generated fault, in nanoseconds.
    pub duration: (Nanos, Nanos),
    /// The conditions that can trigger a generated fault. Each fault picks one at random and waits
    /// for it. If the list is empty, faults start at their sampled times.
    pub when: Vec<TriggerCondition>,
    /// The probability that a generated fault is aimed at a random protocol event; see
    /// [`Aim`](super::Aim).
    pub aimed: Ppm,
    /// The kind of fault and the ranges of its parameters.
    pub fault: FaultDistribution,
}

/// A concrete fault with its start time and duration. It was either written as a `[[fault]]` table
/// or generated from a `[[swarm]]` table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptedFault {
    /// The fault's unique name. Defaults to `f1`, `f2` and so on, by position.
    pub id: String,
    /// The number of the fault's [random stream](Self::rng_stream_id), unless its ID implies that.
    pub stream: Option<u32>,
    /// The virtual time at which the fault starts. If `when` is set, the fault starts waiting for
    /// its trigger at this time instead.
    pub at: Nanos,
    /// The condition that triggers the fault, if any.
    pub when: Option<TriggerCondition>,
    /// The duration in nanoseconds. For a crash, this is the time until the restart. Instantaneous
    /// faults use 0.
    pub duration: Nanos,
    /// The condition that ends the fault, if any. If this is set, `duration` is the fault's maximum
    /// duration.
    pub until: Option<TriggerCondition>,
    /// Whether the run can pass even if this fault has no effect. Always `true` for randomly
    /// generated faults.
    pub optional: bool,
    /// The fault to inject.
    pub fault: Fault,
}

impl ScriptedFault {
    /// Returns `true` if a storage call triggers this fault.
    #[must_use]
    pub fn is_inside_call(&self) -> bool {
        matches!(self.when, Some(TriggerCondition { trigger: Trigger::Call(_), .. }))
    }

    /// Returns `true` if this fault is required, and waits for a membership change or a leadership
    /// transfer to succeed. The fault phase then doesn't end while such a request is in progress.
    #[must_use]
    pub fn follows_request(&self) -> bool {
        let Some(TriggerCondition { trigger: Trigger::Event(query), .. }) = &self.when else {
            return false;
        };
        !self.optional && query.allowed_kinds().eq(["admin.ok"])
    }

    /// Returns the number that selects this fault's random number stream. Unless the fault has a
    /// `stream`, this is 7 for an ID of the form `f7`, and otherwise its `position` in the plan.
    ///
    /// Deriving the stream from the ID keeps a fault's random choices stable when the shrinker
    /// removes earlier faults.
    #[must_use]
    pub fn rng_stream_id(&self, position: u32) -> u32 {
        let number = self.id.strip_prefix('f').and_then(|number| number.parse().ok());
        self.stream.or(number).unwrap_or(position)
    }

    /// Returns the ID by which events and filters refer to this fault.
    #[must_use]
    pub fn event_id(&self) -> FaultId {
        FaultId::new(&self.id)
    }
}

impl RandomFaultGenerator {
    /// Returns a copy of this generator for each of the `methods` if it waits for any storage call,
    /// and otherwise only the generator itself. A rare method thus gets as many faults as a frequent one.
    pub(crate) fn for_each_method(self, methods: &[&str]) -> Vec<RandomFaultGenerator> {
        let any = Trigger::Call(Trigger::ANY_METHOD.to_owned());
        let Some(position) = self.when.iter().position(|when| when.trigger == any) else {
            return vec![self];
        };

        let mut copies = vec![self; methods.len()];
        for (copy, &method) in copies.iter_mut().zip(methods) {
            copy.when[position].trigger = Trigger::Call(method.to_owned());
        }
        copies
    }
}

/// Parses one `[[swarm]]` entry.
pub(crate) fn swarm(reader: &mut Reader, node: &Node) -> Option<RandomFaultGenerator> {
    let kinds = FaultSpec::names(true);
    let entry = reader.table_of(node, "[[swarm]]", &kinds, ("S012", "fault"));
    let spec = FaultSpec::from_name(reader.exactly_one(entry, &kinds)?);
    let table = kind_table(
        reader,
        entry,
        spec,
        "this swarm entry",
        &["on", "every", "limit", "when", "aimed", "for"],
    );

    let on = reader.optional(table, "on", Reader::ppm).unwrap_or(MILLION);

    let every = |r: &mut Reader, n: &_| r.range(n, |r, n| r.duration_at_least(n, MILLISECOND));
    let every = if table.get("limit").is_some() && table.get("when").is_some() {
        Some(reader.optional(table, "every", every))
    } else {
        reader.required(table, "every", every).map(Some)
    };
    let limit = reader.optional(table, "limit", |r, n| r.int(n, 1..=MAX_LIMIT));

    let duration = |r: &mut Reader, n: &_| r.range(n, Reader::duration);
    let duration = match spec.timing.default_duration(true) {
        Some(default) => reader.optional(table, "for", duration).or(Some((default, default))),
        None => reader.required(table, "for", duration),
    };

    let when = reader
        .optional(table, "when", |r, n| r.nonempty_list(n, TriggerCondition::read))
        .unwrap_or_default();
    let aimed = reader.optional(table, "aimed", Reader::ppm).unwrap_or(0);

    let fault = (spec.read_range)(reader, table);
    check_swarm_trigger(reader, table, fault.as_ref(), &when, aimed);
    Some(RandomFaultGenerator {
        probability: on,
        every: every?,
        limit,
        duration: duration?,
        when,
        aimed,
        fault: fault?,
    })
}

/// Reports a `[[swarm]]` entry whose `when` is useless, or whose faults lack a trigger that they
/// need.
fn check_swarm_trigger(
    reader: &mut Reader,
    table: Table<'_>,
    fault: Option<&FaultDistribution>,
    when: &[TriggerCondition],
    aimed: Ppm,
) {
    let is_hold = matches!(fault, Some(FaultDistribution::Hold { .. }));
    match table.get("when") {
        Some(node) if aimed == MILLION => {
            let label = "with `aimed = 1`, every fault waits for a random event instead";
            reader.error("S014", "`when` would have no effect", node.span, label).help =
                Some("remove `when`, or lower `aimed`".to_owned());
        }
        Some(node) if is_hold && !when.iter().all(TriggerCondition::may_match_send) => {
            let (message, label) = HOLD_WITHOUT_SEND;
            reader.error("S032", message, node.span, label);
        }
        None if is_hold && aimed < MILLION => {
            let message = "a `hold` needs a trigger that selects its message";
            reader.error("S014", message, table.span(), "add `when`, or set `aimed = 1`");
        }
        None if aimed < MILLION && fault.is_some_and(FaultDistribution::may_need_trigger) => {
            let message = "the targets `subject` and `peer` need a triggering event";
            reader.error("S014", message, table.span(), "add `when`, or set `aimed = 1`");
        }
        _ => {}
    }
}

/// Parses one `[[fault]]` table. `number` is the table's 1-based position in the file, which
/// determines the default fault ID, such as `f1`.
pub(crate) fn scripted(reader: &mut Reader, node: &Node, number: usize) -> Option<ScriptedFault> {
    let kinds = FaultSpec::names(false);
    let known = [&["id", "stream", "optional"], &kinds[..]].concat();
    let entry = reader.table_of(node, "[[fault]]", &known, ("S012", "fault"));
    let id = reader.optional(entry, "id", Reader::nonempty);
    let stream = reader.optional(entry, "stream", |reader, node| reader.int32(node, 0..=u32::MAX));
    let optional = reader.optional(entry, "optional", Reader::flag).unwrap_or(false);

    let spec = FaultSpec::from_name(reader.exactly_one(entry, &kinds)?);
    let table = kind_table(reader, entry, spec, "this fault", &["at", "when", "for", "until"]);

    let when = reader.optional(table, "when", TriggerCondition::read);
    // A triggered fault starts waiting at time 0 by default.
    let at = match table.get("when") {
        Some(_) => reader.optional(table, "at", Reader::duration).or(Some(0)),
        None => reader.required(table, "at", Reader::duration),
    };

    let until =
        reader.optional(table, "until", |r, n| TriggerCondition::read_once(r, n, "`until`"));
    let unlimited = table.get("until").map(|_| MAX_DURATION);
    let duration = match spec.timing.default_duration(false).or(unlimited) {
        Some(default) => reader.optional(table, "for", Reader::duration).or(Some(default)),
        None => reader.required(table, "for", Reader::duration),
    };

    let fault = (spec.read)(reader, table)?;
    if let Some(span) = table.key_span("until")
        && let Some(reason) = fault.why_until_is_invalid()
    {
        reader.error("S014", "this fault cannot be ended by `until`", span, reason);
    }

    let id = id.unwrap_or_else(|| format!("f{number}"));
    Some(ScriptedFault { id, stream, at: at?, when, duration: duration?, until, optional, fault })
}

/// Returns the table that holds a fault's parameters, such as the value of `crash`. Reports an
/// error for any key that is neither one of the scheduling keys in `times` nor a parameter of this
/// kind of fault.
fn kind_table<'a>(
    reader: &mut Reader,
    entry: Table<'a>,
    spec: &FaultSpec,
    what: &'static str,
    times: &[&'static str],
) -> Table<'a> {
    // Cached, because listing the keys also builds their schemas, which is slower than parsing a
    // whole scenario.
    static KEYS: LazyLock<BTreeMap<FaultKind, [Vec<&str>; 2]>> = LazyLock::new(|| {
        let names = |keys: Vec<(_, Json)>| keys.into_iter().map(|(key, _)| key).collect();
        FAULTS.iter().map(|spec| (spec.kind, [false, true].map(spec.keys).map(names))).collect()
    });

    let kind_keys = &KEYS[&spec.kind][usize::from(times.contains(&"every"))];
    let node = entry.get(spec.kind.name()).expect("the entry contains the key of its kind");
    let table = reader.table(node, what, &[times, kind_keys].concat());

    if let (Some(_), Some(span)) = (table.get("late"), table.key_span("function")) {
        reader.error("S014", "`function` has no effect with `late`", span, "remove one of the two");
    }
    table
}

/// Serializes a fault as a JSON document that [`crate::parse_fault`] reads back.
#[must_use]
pub fn fault_to_json(fault: &ScriptedFault) -> Json {
    let mut fields = fault.fault.write();
    fields["at"] = format_duration(fault.at).into();
    if fault.until.is_none() || fault.duration != MAX_DURATION {
        fields["for"] = format_duration(fault.duration).into();
    }

    if let Some(until) = &fault.until {
        fields["until"] = until.document_once();
    }
    if let Some(when) = &fault.when {
        fields["when"] = when.document();
    }

    let mut entry = json!({ "id": fault.id, fault.fault.kind().name(): fields });
    if let Some(stream) = fault.stream {
        entry["stream"] = stream.into();
    }
    if fault.optional {
        entry["optional"] = true.into();
    }
    entry
}

/// Serializes a `[[swarm]]` entry.
pub(crate) fn swarm_document(swarm: &RandomFaultGenerator) -> Json {
    let durations =
        |range: (Nanos, Nanos)| json!([format_duration(range.0), format_duration(range.1)]);

    let mut fields = swarm.fault.write();
    fields["on"] = format_ppm(swarm.probability).into();
    if let Some(every) = swarm.every {
        fields["every"] = durations(every);
    }
    fields["for"] = durations(swarm.duration);

    if let Some(limit) = swarm.limit {
        fields["limit"] = limit.into();
    }

    if !swarm.when.is_empty() {
        fields["when"] = swarm.when.iter().map(TriggerCondition::document).collect();
    }
    if swarm.aimed > 0 {
        fields["aimed"] = format_ppm(swarm.aimed).into();
    }

    json!({ swarm.fault.kind().name(): fields })
}

/// Returns the schema definitions of the keys that schedule a fault. Every kind of fault refers to
/// these, because a copy for each kind would make up most of the schema.
pub(crate) fn scheduling_definitions() -> Vec<(&'static str, Json)> {
    properties! {
        /// The conditions that can trigger a generated fault. Each fault picks one at random and
        /// waits for it. By default, faults start at random times.
        "swarm.when": one_or_more(TriggerCondition::schema()),
        /// The probability that a given seed uses this fault generator at all.
        "swarm.on": reference("chance"),
        /// The mean time between the end of one generated fault and the start of the next. If this
        /// is a range, each seed samples its own mean from it. An entry with `limit` and `when`
        /// may omit it, and all its faults then wait for their triggers from the start of the run.
        "swarm.every": reference("durations"),
        /// The maximum number of faults that this generator adds to a run. Default: unlimited.
        "swarm.limit": int(1, MAX_LIMIT),
        /// The probability that a generated fault waits for a random protocol event. Such a fault
        /// ignores `when`, and usually targets a node involved in the event. Default: 0.
        "swarm.aimed": reference("chance"),
        /// The start time of the fault. If the fault has a `when` condition, Squall starts watching
        /// for that condition at this time, which then defaults to 0s.
        "fault.at": reference("duration"),
        "fault.when": TriggerCondition::schema(),
        /// The condition that ends the fault or restarts a crashed node, given as an event filter or
        /// a table. If `until` is set, the `for` key is optional and acts as a timeout.
        "fault.until": TriggerCondition::schema_once(),
    }
}

/// Returns the JSON schema of a `[[swarm]]` entry.
pub(crate) fn swarm_schema() -> Json {
    let times = ["when", "on", "every", "limit", "aimed"];
    let times = times.map(|key| (key, reference(&format!("swarm.{key}"))));
    one_kind(&[], &[], &kinds(true, "durations", &times))
}

/// Returns the JSON schema of a `[[fault]]` entry.
pub(crate) fn fault_schema() -> Json {
    let common = properties! {
        /// A unique name for the fault, which events show and `fault:` filters match. Default: f1,
        /// f2 and so on, by its position in the file.
        "id": text(),
        /// The number of the random stream from which the fault makes its choices. A shrunk case
        /// uses it to keep those of the original run. Default: 7 for the ID f7, or else the position.
        "stream": int(0, u32::MAX.into()),
        /// Allows the run to pass even if this fault has no effect. By default, such a run is
        /// inconclusive.
        "optional": flag(),
    };
    let times = [("at", reference("fault.at")), ("when", reference("fault.when"))];
    one_kind(&common, &[], &kinds(false, "duration", &times))
}

/// Returns the name and table schema of each kind of fault.
fn kinds(
    is_swarm: bool,
    duration: &str,
    times: &[(&'static str, Json)],
) -> Vec<(&'static str, Json)> {
    let kinds = FAULTS.iter().filter(|spec| spec.supports_swarm || !is_swarm);
    let kinds = kinds.map(|spec| {
        let needs_end = spec.timing.default_duration(is_swarm).is_none();
        let mut needs = spec.required_keys[usize::from(!is_swarm)].concat();
        if is_swarm && needs_end {
            needs.insert(0, "for");
        }

        let mut fields = times.to_vec();
        fields.push(("for", described(reference(duration), spec.timing.description())));
        let can_end_early =
            matches!(spec.timing, DurationSemantics::Lasting | DurationSemantics::Downtime);
        if !is_swarm && can_end_early {
            fields.push(("until", reference("fault.until")));
        }
        fields.extend((spec.keys)(is_swarm));

        let mut schema = described(table(&needs, fields), spec.description);
        if is_swarm {
            schema["anyOf"] = json!([{ "required": ["every"] }, { "required": ["limit", "when"] }]);
        } else {
            let either = |a, b| json!([{ "required": [a] }, { "required": [b] }]);
            schema["anyOf"] = either("at", "when");
            if needs_end {
                schema["allOf"] = json!([{ "anyOf": either("for", "until") }]);
            }
        }
        (spec.kind.name(), schema)
    });
    kinds.collect()
}
