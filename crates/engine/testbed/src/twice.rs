use squall_scenario::Plan;
use squall_system::System;
use squall_trace::Event;

use crate::run::run_system;
use crate::world::RunReport;

/// The first difference between two runs of the same plan.
#[derive(Clone, Debug)]
pub struct Divergence {
    /// The sequence number of the first event that differs.
    pub seq: u64,
    /// The first run's event, or `None` if that run had already ended.
    pub first: Option<Event>,
    /// The second run's event, or `None` if that run had already ended.
    pub second: Option<Event>,
}

/// Checks that a system is deterministic by running a plan twice in this process and comparing the
/// events. Returns the report of the first run.
///
/// # Errors
///
/// Returns the first difference. Typical causes are the wall clock, unseeded randomness and hash
/// map iteration order.
pub fn run_twice<S: System>(plan: &Plan, config: &S::Config) -> Result<RunReport, Box<Divergence>> {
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
