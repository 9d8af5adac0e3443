//! Builds the JSON document that is embedded in an HTML report.
//!
//! The document has four members: `about` (metadata, the violation and its explanation), `events`
//! (encoded as in a trace), `texts` (the text form of each event) and `states` (the changes in each
//! node's state). The script that reads it is always embedded in the same file, so the format needs
//! no schema or version.

use serde_json::{Value, json};
use squall_system::Nanos;
use squall_trace::{Event, Kind, hash_text, text, write_line};

use crate::compared::Compared;
use crate::elide::{EVENTS_MAX, elide};
use crate::explored;
use crate::proof::proof;
use crate::states::States;
use crate::subject::Subject;
use crate::why::{Reason, Target, why};

/// Returns the document for a comparison: that of `a`, with the document of `b` nested under
/// `other`.
pub(crate) fn comparison(a: &Subject, b: &Subject, compared: Compared) -> String {
    let moment = moment(a);
    let mut about_both = about(a, moment);
    about_both["verdict"] = compared.verdict.into();
    about_both["signature"] = compared.signature.into();
    about_both["sentence"] = compared.sentence.into();
    about_both["others"] = json!([]);
    about_both["compared"] = compared.about;
    let (first, second) = (run(a, moment, about_both), document(b));
    format!("{{{first},\n\"other\":{second}}}")
}

/// Returns the document for a single run.
pub(crate) fn document(subject: &Subject) -> String {
    let moment = moment(subject);
    format!("{{{}}}", run(subject, moment, about(subject, moment)))
}

/// Returns the members of a run's document, without the enclosing braces.
fn run(subject: &Subject, moment: Nanos, mut about: Value) -> String {
    let last = subject.events.partition_point(|event| event.at <= moment).saturating_sub(1);
    let elided = elide(&subject.events, last, EVENTS_MAX, &subject.commands.inspect);
    let mut lines = String::new();
    let mut texts = String::new();
    let mut states = States::default();
    let mut count = 0;
    for (event, stays) in subject.events.iter().zip(&elided.stays) {
        if *stays {
            let comma = if count == 0 { "" } else { ",\n" };
            lines.push_str(comma);
            write_line(event, &mut lines);
            texts.push_str(comma);
            texts.push_str(&Value::from(people_read(event)).to_string());
            count += 1;
        }
        states.observe(event, usize::max(count, 1) - 1);
    }
    about["elided"] = elided.banner.into();
    let states = states.finish();
    format!("\"about\":{about},\"states\":{states},\n\"texts\":[{texts}],\n\"events\":[{lines}]")
}

/// Returns the text form of an event without its timestamp.
fn people_read(event: &Event) -> String {
    format!("{:<3} {}", text::who(&event.kind), text::what(&event.kind))
}

/// Returns the metadata for the report's header and side panel.
fn about(subject: &Subject, moment: Nanos) -> Value {
    let header = subject.header.as_ref();
    let first = subject.violations.first();
    let violation = first.map(|found| {
        json!({
            "kind": found.kind,
            "msg": found.message,
            "ops": found.ops.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "nodes": found.nodes.iter().map(|id| format!("n{id}")).collect::<Vec<_>>(),
            "core": found.core,
            "at": moment,
        })
    });
    let build = header.map(|header| &header.build);
    json!({
        "verdict": subject.verdict,
        "signature": first.map_or(String::new(), squall_history::Violation::signature),
        "sentence": first.map_or(&subject.sentence, |found| &found.message),
        "others": subject.violations.iter().skip(1).map(|found| found.signature()).collect::<Vec<_>>(),
        "name": subject.name,
        "seed": header.map(|header| header.seed.to_string()),
        "system": build.map(|build| format!("{} {}", build.system, build.system_version)),
        "flaw": header.and_then(|header| header.flaw.clone()),
        "hash": subject.hash.map(|hash| hash_text(hash)[..12].to_owned()),
        "nodes": (1..=header.map_or(0, |header| header.nodes)).map(|id| format!("n{id}")).collect::<Vec<_>>(),
        "clients": clients(&subject.events),
        "timed": subject.is_timed,
        "reproduce": subject.commands.reproduce,
        "explored": subject.explored.as_ref().map(explored::document),
        "why": explanation(subject),
        "violation": violation,
        "proof": first.map(|found| proof(&subject.events, found)),
        "plan": header.map(|header| serde_json::to_string_pretty(&header.scenario).unwrap_or_default()),
    })
}

/// Returns the explanation of the first violation, or null if there is none.
fn explanation(subject: &Subject) -> Value {
    let found = why(&subject.events, &Target::Violation(None)).ok();
    found
        .map_or(Value::Null, |why| json!({"sentence": why.sentence, "reasons": tree(&why.reasons)}))
}

fn tree(reasons: &[Reason]) -> Value {
    let reason = |reason: &Reason| {
        json!({
            "seq": reason.seq,
            "at": reason.at,
            "who": reason.who,
            "what": reason.what,
            "folded": reason.folded,
            "because": tree(&reason.because),
        })
    };
    reasons.iter().map(reason).collect()
}

/// Returns the time at which the evidence for the first violation was complete, or the end of the
/// run if there is no violation.
fn moment(subject: &Subject) -> Nanos {
    let end = subject.events.last().map_or(0, |event| event.at);
    let Some(found) = subject.violations.first() else { return end };
    let place = |seq| subject.events.binary_search_by_key(&seq, |event| event.seq).ok();
    let last = found.core.iter().max().and_then(|seq| place(*seq));
    last.map_or(found.at, |place| subject.events[place].at.max(found.at))
}

/// Returns the names of the clients that invoked an operation, in numerical order.
fn clients(events: &[Event]) -> Vec<String> {
    let ids = events.iter().filter_map(|event| match &event.kind {
        Kind::Invoke { id, .. } => Some(id.client),
        _ => None,
    });
    let ids: std::collections::BTreeSet<u64> = ids.collect();
    ids.into_iter().map(|id| format!("c{id}")).collect()
}
