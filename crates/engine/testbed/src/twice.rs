//! Is the run a function of its plan? Run it twice and compare.

use squall_scenario::Plan;
use squall_system::System;
use squall_trace::Event;

use crate::run::run_system;
use crate::world::Report;

/// Two runs of one plan that went different ways.
#[derive(Clone, Debug)]
pub struct Divergence {
    /// The place of the first difference in the order of events.
    pub seq: u64,
    /// What the first run recorded there; `None` if it had ended.
    pub first: Option<Event>,
    /// What the second run recorded there; `None` if it had ended.
    pub second: Option<Event>,
}

/// Runs a plan twice in this process.
///
/// # Errors
///
/// The first event in which the two runs differ: something other than the plan reached it.
pub fn twice<S: System>(plan: &Plan, config: &S::Config) -> Result<Report, Box<Divergence>> {
    let mut events = Vec::new();
    let report = run_system::<S>(plan, config, &mut |event| events.push(event.clone()));
    let mut events = events.into_iter();
    let mut divergence = None;
    run_system::<S>(plan, config, &mut |event| {
        let first = events.next();
        if divergence.is_none() && first.as_ref() != Some(event) {
            divergence = Some(Divergence { seq: event.seq, first, second: Some(event.clone()) });
        }
    });
    let shorter = |event: Event| Divergence { seq: event.seq, first: Some(event), second: None };
    match divergence.or_else(|| events.next().map(shorter)) {
        None => Ok(report),
        Some(divergence) => Err(Box::new(divergence)),
    }
}
