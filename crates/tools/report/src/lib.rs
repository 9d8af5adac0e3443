//! What does a person see of a run? One page, and the reason in words.
//!
//! * [`diff`]: where two runs part; [`compared`]: the same as a page.
//! * [`explored`]: when a failure was decided.
//! * [`export`]: the same run for other tools.
//! * [`subject`]: a trace or a history, as a page needs it.
//! * [`lanes`]: the nodes side by side, as text.
//! * [`why`]: why a run failed: a sentence, and the events that show it.
//! * [`page`]: the file: markup, style and script from `page/`, and the run in it.
//! * [`document`](mod@document), [`states`], [`proof`], [`elide`], [`pack`]: what the script gets
//!   of the run.
//!
//! **Invariant:** no network, no script of others, no file: a report is made of a trace or a history
//! alone, and is written to an `io::Write`.
//!
//! **Not done here:** drawing. That is the script's, in the browser.

mod compared;
pub mod diff;
mod document;
mod elide;
pub mod explored;
pub mod export;
pub mod lanes;
mod pack;
mod page;
mod proof;
mod states;
pub mod subject;
pub mod why;

pub use elide::EVENTS_MAX;
pub use explored::Explored;
pub use page::{write_comparison, write_page};
pub use subject::{Commands, Subject};
