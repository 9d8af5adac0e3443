//! Presents a run to people: as an interactive HTML report, as text, or as a Perfetto timeline.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! * [`write_report`] turns a [`ReportInput`], built from a trace or an imported history, into a
//!   single self-contained HTML file. The file embeds the events and a script that draws them, and
//!   makes no network requests.
//! * [`why`] explains a violation with facts that cite the events that prove them.
//! * [`StateTable`] reconstructs the state of each node at any point.
//! * [`lanes`] draws a timeline in the terminal, with one column per node.
//! * [`write_perfetto`] exports a run for Perfetto.
//!
//! Everything here is computed from recorded events alone. The crate doesn't run simulations or
//! open files.

mod document;
mod elide;
mod html;
mod imported;
pub mod input;
pub mod lanes;
mod perfetto;
mod state;
mod steps;
pub mod why;

pub use html::write_report;
pub use imported::HistoryDetails;
pub use input::{ReportInput, SuggestedCommands};
pub use perfetto::write_perfetto;
pub use state::{NodeState, StateTable};
