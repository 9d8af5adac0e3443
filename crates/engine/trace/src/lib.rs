//! What a run leaves: events, their lines in a file, and what people ask of them.
//!
//! * [`event`], [`fault`], [`id`], [`about`], [`hash`]: what happened, one event at a time, and when
//!   two runs are the same.
//! * [`verdict`], [`situation`]: what was judged, and which rare things a sweep should have seen.
//! * [`header`], [`line`](mod@line), [`checkpoint`], [`footer`], [`write`](mod@write), [`read`],
//!   [`trace_schema`](mod@trace_schema): a run as a file, one line of JSON for each event.
//! * [`text`], [`time`], [`query`], [`state`]: that file for people.
//! * [`recorded`]: the history in a trace. [`histogram`]: durations over many runs.
//!
//! **Invariant:** nothing here knows a clock, a file, a thread or a float. Files are `Read` and
//! `Write`, and what is written depends on the arguments alone. A scenario is a document here.
//!
//! **Not done here:** running and judging.

pub mod about;
pub mod checkpoint;
pub mod event;
pub mod fault;
pub mod footer;
mod form;
pub mod hash;
pub mod header;
pub mod histogram;
pub mod id;
pub mod line;
mod nearest;
pub mod query;
pub mod read;
pub mod recorded;
pub mod situation;
pub mod state;
pub mod text;
pub mod time;
pub mod trace_schema;
pub mod verdict;
pub mod write;

pub use about::About;
pub use checkpoint::Checkpoint;
pub use event::*;
pub use fault::{FaultDetail, Setting};
pub use footer::{Footer, count};
pub use hash::{RunHash, hash_text};
pub use header::{Build, Header, TRACE_VERSION};
pub use histogram::Histogram;
pub use id::{FaultId, MessageId};
pub use line::{parse_line, write_line};
pub use nearest::nearest;
pub use query::{Query, QueryProblem};
pub use read::{LINE_BYTES_MAX, Line, Reader, Recording, TraceProblem, open_reader, reader};
pub use situation::{Need, Situation};
pub use state::{NodeState, StateTable};
pub use trace_schema::trace_schema;
pub use verdict::*;
pub use write::{MARK_EVERY, Writer, compressed};
