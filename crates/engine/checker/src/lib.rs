//! Checks a run for violations of Raft's safety properties, and tracks its coverage.
//!
//! The checks read only [events](squall_trace::Event) and the client history. They know nothing
//! about the simulator or the system under test, so a recorded trace can be checked in the same way
//! as a live run.
//!
//! * [`Checker`] rebuilds each node's log, term and role from the events, and evaluates the
//!   invariants as each event arrives. When the run ends, it checks durability and linearizability
//!   and returns a [`Verdict`](squall_trace::Verdict). [`checks`] lists all checks.
//! * [`ExercisedChecks`] records which checks had anything to examine, so that a check that passed
//!   only for lack of data is reported as such.
//! * [`CoverageTracker`] counts the [coverage points](squall_trace::CoveragePoint) that the run
//!   reached.
//!
//! Most invariants depend on the Raft events that nodes report about themselves. If a system
//! doesn't report some kind of event, the checks that need it are skipped. When the checker can't
//! reach a conclusion, the verdict is unknown, never a failure.
//!
//! # Examples
//!
//! Two nodes claim to be leader in the same term:
//!
//! ```
//! use squall_checker::{Checker, InitialMembers};
//! use squall_system::{NodeSet, RaftEvent, Role};
//! use squall_trace::{Event, EventKind};
//!
//! let members = InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY };
//! let mut checker = Checker::new(members);
//! for (seq, node) in [(0, 1), (1, 2)] {
//!     let note = RaftEvent::Role { role: Role::Leader, term: 5, leader: node };
//!     let kind = EventKind::Note { node, note };
//!     checker.observe(&Event { seq, at: 0, cause: Event::NO_CAUSE, kind });
//! }
//! assert_eq!(checker.violations()[0].signature(), "election-safety/two-leaders-one-term");
//! ```

mod committed;
mod configuration;
pub mod exercised;
mod findings;
mod index_table;
mod invariants;
pub mod judge;
mod per_node;
mod replica;
mod requests;
pub mod situations;
mod states;

use squall_history::violation::Check;

/// Returns every check that [`Checker`] performs: linearizability, followed by the Raft invariants.
pub fn checks() -> impl Iterator<Item = Check> {
    invariants::CHECKS.iter().map(|(check, _)| *check)
}

pub use configuration::Founding;
pub use exercised::{Exercised, fed_by_notes};
pub use invariants::note_order::NOTE_ORDER;
pub use judge::Judge;
pub use situations::{Reached, Situations};
pub use squall_history::violation::without_place;
