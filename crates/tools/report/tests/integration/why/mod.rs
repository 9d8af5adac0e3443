//! Does an explanation name the cause? Each rule on a trace of a few events.

mod damaged;
mod made;
mod operations;
mod rules;
mod text;
