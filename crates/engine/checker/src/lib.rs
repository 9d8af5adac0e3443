//! The judge: says from events and histories alone whether promises were kept.
//!
//! * [`Judge`] watches every event of a run and holds Raft's invariants against it.
//! * [`Situations`] counts the rare things that a run came into.
//! * Whether the clients saw one store is decided in [`squall_history::linearizability`].
//!
//! **Invariant:** nothing here knows how a run is made; a recorded trace is judged as a live run.
//! **Invariant:** nothing here fails. What cannot be decided is [`squall_trace::Verdict::Unknown`].

mod by_index;
mod committed;
mod configuration;
pub mod exercised;
mod findings;
mod invariants;
pub mod judge;
mod log_view;
mod per_node;
mod proposed;
mod replica;
mod requests;
pub mod situations;
mod states;

use squall_history::violation::Check;

/// What a run is judged by: the history of its clients, and each invariant.
pub fn checks() -> impl Iterator<Item = Check> {
    invariants::CHECKS.iter().map(|(check, _)| *check)
}

pub use configuration::Founding;
pub use exercised::{Exercised, fed_by_notes};
pub use invariants::note_order::NOTE_ORDER;
pub use judge::Judge;
pub use situations::{Reached, Situations};
pub use squall_history::violation::without_place;
