//! When was a failure decided? Its probability over time, as a terminal and a page show it.

use serde_json::{Value, json};
use squall_system::Nanos;

/// What the branches of a run show of its failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explored {
    /// The probability, seen from each moment, in the order of time.
    pub moments: Vec<Moment>,
    /// Where it changed much.
    pub jumps: Vec<Jump>,
    /// The probability if only one part of the random numbers changes: the name of the part, and
    /// parts per hundred.
    pub parts: Vec<(&'static str, u64)>,
}

/// How many of the runs that branch off at a moment fail, in parts per hundred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The moment.
    pub at: Nanos,
    /// The share that failed.
    pub percent: u64,
    /// The bounds of the interval of 95 %.
    pub interval: (u64, u64),
}

/// Two neighbouring moments between which something decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jump {
    /// The moment before.
    pub from: Moment,
    /// The moment after.
    pub to: Moment,
    /// The last event between them that may have decided; `None` if nothing but heartbeats happened.
    pub seq: Option<u64>,
    /// What happened, in words.
    pub text: String,
}

/// As the script of the page takes it.
pub(crate) fn document(explored: &Explored) -> Value {
    let moments = explored.moments.iter().map(|moment| {
        let (low, high) = moment.interval;
        json!({"at": moment.at, "percent": moment.percent, "low": low, "high": high})
    });
    let jumps = explored.jumps.iter().map(|Jump { from, to, seq, text }| {
        json!({
            "from": from.at,
            "to": to.at,
            "before": from.percent,
            "after": to.percent,
            "seq": seq,
            "text": text,
        })
    });
    json!({
        "moments": moments.collect::<Vec<_>>(),
        "jumps": jumps.collect::<Vec<_>>(),
        "parts": explored.parts,
    })
}
