//! The current state of every directed link between processes.
//!
//! The simulator's network faults ([`squall_scenario::Fault`]) apply to individual messages. A TCP
//! stream cannot lose, duplicate or reorder individual messages, so here a link can only be
//! delayed, throttled, stalled or broken.

use std::sync::{Mutex, MutexGuard, PoisonError};

use squall_environment::Delay;
use squall_environment::partition::DirectedLink;
use squall_trace::FaultId;
use tokio::sync::watch;

/// The latency and bandwidth of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxyConditions {
    /// The one-way delay.
    pub delay: Delay,
    /// The bandwidth in bytes per second, or `None` for unlimited.
    pub bandwidth: Option<u64>,
}

/// An override of the conditions on all links. Fields that are `None` keep their current value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConditionsOverride {
    /// The one-way delay.
    pub delay: Option<Delay>,
    /// The bandwidth in bytes per second.
    pub bandwidth: Option<u64>,
}

/// The current state of one directed link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkState {
    /// Whether the link is partitioned. Existing connections are closed, and new ones are closed
    /// immediately.
    pub is_cut: bool,
    /// Whether the link is clogged, meaning that data is held back and delivered when the fault
    /// ends.
    pub is_clogged: bool,
    /// The link's latency and bandwidth.
    pub conditions: ProxyConditions,
}

/// The state of all links, which the nemesis changes and the proxies apply.
#[derive(Debug)]
pub struct LinkTable {
    state: Mutex<State>,
    subscribe: watch::Sender<()>,
}

#[derive(Debug)]
struct State {
    base: ProxyConditions,
    cuts: Vec<(FaultId, Vec<DirectedLink>)>,
    clogs: Vec<(FaultId, Vec<DirectedLink>)>,
    overrides: Vec<(FaultId, ConditionsOverride)>,
}

impl LinkTable {
    /// Creates a table in which every link is open and has the `base` conditions.
    #[must_use]
    pub fn new(base: ProxyConditions) -> Self {
        let (cuts, clogs, layers) = (Vec::new(), Vec::new(), Vec::new());
        let state = Mutex::new(State { base, cuts, clogs, overrides: layers });
        LinkTable { state, subscribe: watch::Sender::new(()) }
    }

    /// Returns the current state of `link`. If several overrides set the same field, the most
    /// recent one wins.
    #[must_use]
    pub fn link_state(&self, link: DirectedLink) -> LinkState {
        let state = self.state();
        let among =
            |faults: &[(FaultId, Vec<DirectedLink>)]| faults.iter().any(|(_, p)| p.contains(&link));
        let mut conditions = state.base;
        for (_, change) in &state.overrides {
            conditions.delay = change.delay.unwrap_or(conditions.delay);
            conditions.bandwidth = change.bandwidth.or(conditions.bandwidth);
        }
        LinkState { is_cut: among(&state.cuts), is_clogged: among(&state.clogs), conditions }
    }

    /// Partitions the given links until `fault` ends.
    pub fn partition(&self, fault: FaultId, pairs: Vec<DirectedLink>) {
        self.change(|state| state.cuts.push((fault, pairs)));
    }

    /// Holds the data on the given links until `fault` ends.
    pub fn clog(&self, fault: FaultId, pairs: Vec<DirectedLink>) {
        self.change(|state| state.clogs.push((fault, pairs)));
    }

    /// Overrides the conditions of all links until `fault` ends.
    pub fn override_conditions(&self, fault: FaultId, change: ConditionsOverride) {
        self.change(|state| state.overrides.push((fault, change)));
    }

    /// Undoes the effects of `fault`.
    pub fn clear_fault(&self, fault: FaultId) {
        self.change(|state| {
            state.cuts.retain(|(of, _)| *of != fault);
            state.clogs.retain(|(of, _)| *of != fault);
            state.overrides.retain(|(of, _)| *of != fault);
        });
    }

    /// Undoes the effects of all faults.
    pub fn clear_all_faults(&self) {
        self.change(|state| {
            state.cuts.clear();
            state.clogs.clear();
            state.overrides.clear();
        });
    }

    /// Returns every link that is partitioned or clogged.
    #[must_use]
    pub fn blocked_links(&self) -> Vec<DirectedLink> {
        let state = self.state();
        state.cuts.iter().chain(&state.clogs).flat_map(|(_, pairs)| pairs.clone()).collect()
    }

    /// Returns a receiver that is notified whenever the state of a link changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.subscribe.subscribe()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.subscribe.send_replace(());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: ProxyConditions = ProxyConditions { delay: Delay::Fixed(0), bandwidth: None };

    #[test]
    fn ending_a_fault_leaves_other_faults_active() {
        let links = LinkTable::new(PLAIN);
        links.partition(1, vec![(1, 2), (2, 1)]);
        links.partition(2, vec![(1, 2)]);
        links.clog(3, vec![(1, 3)]);
        let cut = |link| links.link_state(link).is_cut;
        assert_eq!([cut((1, 2)), cut((2, 1)), cut((1, 3))], [true, true, false]);
        links.clear_fault(1);
        assert_eq!([cut((1, 2)), cut((2, 1))], [true, false]);
        assert!(links.link_state((1, 3)).is_clogged && !links.link_state((3, 1)).is_clogged);
        assert_eq!(links.blocked_links(), [(1, 2), (1, 3)]);
        links.clear_all_faults();
        assert!(links.blocked_links().is_empty());
    }

    #[test]
    fn latest_override_wins_per_field() {
        let links = LinkTable::new(PLAIN);
        links.override_conditions(
            1,
            ConditionsOverride { delay: Some(Delay::Fixed(5)), bandwidth: Some(9) },
        );
        links.override_conditions(
            2,
            ConditionsOverride { delay: Some(Delay::Fixed(7)), bandwidth: None },
        );
        let conditions = links.link_state((1, 2)).conditions;
        assert_eq!(conditions, ProxyConditions { delay: Delay::Fixed(7), bandwidth: Some(9) });
        links.clear_fault(2);
        assert_eq!(links.link_state((1, 2)).conditions.delay, Delay::Fixed(5));
        links.clear_fault(1);
        assert_eq!(links.link_state((1, 2)).conditions, PLAIN);
    }
}
