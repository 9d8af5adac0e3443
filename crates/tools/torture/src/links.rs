//! The current state of every directed link between processes.
//!
//! The simulator's network faults ([`squall_scenario::Fault`]) apply to individual messages. A TCP
//! stream cannot lose, duplicate or reorder individual messages, so here a link can only be
//! delayed, throttled, stalled or broken.

use std::sync::{Mutex, MutexGuard, PoisonError};

use squall_sim::Delay;
use squall_sim::partition::Pair;
use squall_trace::FaultId;
use tokio::sync::watch;

/// The latency and bandwidth of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quality {
    /// The one-way delay.
    pub delay: Delay,
    /// The bandwidth in bytes per second, or `None` for unlimited.
    pub bandwidth: Option<u64>,
}

/// An override of the conditions on all links. Fields that are `None` keep their current value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The one-way delay.
    pub delay: Option<Delay>,
    /// The bandwidth in bytes per second.
    pub bandwidth: Option<u64>,
}

/// The current state of one directed link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gate {
    /// The link is partitioned: its connections are closed, and so are new ones.
    pub is_cut: bool,
    /// The link is clogged: data is held until the clog ends, but not lost.
    pub is_held: bool,
    /// The link's latency and bandwidth.
    pub quality: Quality,
}

/// The state of all links, which the nemesis changes and the proxies apply.
#[derive(Debug)]
pub struct Links {
    state: Mutex<State>,
    changes: watch::Sender<()>,
}

#[derive(Debug)]
struct State {
    base: Quality,
    cuts: Vec<(FaultId, Vec<Pair>)>,
    clogs: Vec<(FaultId, Vec<Pair>)>,
    layers: Vec<(FaultId, Change)>,
}

impl Links {
    /// Creates a table in which every link is open and has the `base` conditions.
    #[must_use]
    pub fn new(base: Quality) -> Self {
        let (cuts, clogs, layers) = (Vec::new(), Vec::new(), Vec::new());
        let state = Mutex::new(State { base, cuts, clogs, layers });
        Links { state, changes: watch::Sender::new(()) }
    }

    /// Returns the current state of `link`. If several overrides set the same field, the most
    /// recent one wins.
    #[must_use]
    pub fn gate(&self, link: Pair) -> Gate {
        let state = self.state();
        let among = |faults: &[(FaultId, Vec<Pair>)]| faults.iter().any(|(_, p)| p.contains(&link));
        let mut quality = state.base;
        for (_, change) in &state.layers {
            quality.delay = change.delay.unwrap_or(quality.delay);
            quality.bandwidth = change.bandwidth.or(quality.bandwidth);
        }
        Gate { is_cut: among(&state.cuts), is_held: among(&state.clogs), quality }
    }

    /// Partitions the given links until `fault` ends.
    pub fn cut(&self, fault: FaultId, pairs: Vec<Pair>) {
        self.change(|state| state.cuts.push((fault, pairs)));
    }

    /// Holds the data on the given links until `fault` ends.
    pub fn clog(&self, fault: FaultId, pairs: Vec<Pair>) {
        self.change(|state| state.clogs.push((fault, pairs)));
    }

    /// Overrides the conditions of all links until `fault` ends.
    pub fn set_quality(&self, fault: FaultId, change: Change) {
        self.change(|state| state.layers.push((fault, change)));
    }

    /// Undoes the effects of `fault`.
    pub fn end(&self, fault: FaultId) {
        self.change(|state| {
            state.cuts.retain(|(of, _)| *of != fault);
            state.clogs.retain(|(of, _)| *of != fault);
            state.layers.retain(|(of, _)| *of != fault);
        });
    }

    /// Undoes the effects of all faults.
    pub fn heal(&self) {
        self.change(|state| {
            state.cuts.clear();
            state.clogs.clear();
            state.layers.clear();
        });
    }

    /// Returns every link that is partitioned or clogged.
    #[must_use]
    pub fn troubled(&self) -> Vec<Pair> {
        let state = self.state();
        state.cuts.iter().chain(&state.clogs).flat_map(|(_, pairs)| pairs.clone()).collect()
    }

    /// Subscribes to future changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changes.send_replace(());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: Quality = Quality { delay: Delay::Fixed(0), bandwidth: None };

    #[test]
    fn a_fault_ends_only_what_it_began() {
        let links = Links::new(PLAIN);
        links.cut(1, vec![(1, 2), (2, 1)]);
        links.cut(2, vec![(1, 2)]);
        links.clog(3, vec![(1, 3)]);
        let cut = |link| links.gate(link).is_cut;
        assert_eq!([cut((1, 2)), cut((2, 1)), cut((1, 3))], [true, true, false]);
        links.end(1);
        assert_eq!([cut((1, 2)), cut((2, 1))], [true, false]);
        assert!(links.gate((1, 3)).is_held && !links.gate((3, 1)).is_held);
        assert_eq!(links.troubled(), [(1, 2), (1, 3)]);
        links.heal();
        assert!(links.troubled().is_empty());
    }

    #[test]
    fn the_last_quality_decides_field_by_field() {
        let links = Links::new(PLAIN);
        links.set_quality(1, Change { delay: Some(Delay::Fixed(5)), bandwidth: Some(9) });
        links.set_quality(2, Change { delay: Some(Delay::Fixed(7)), bandwidth: None });
        let quality = links.gate((1, 2)).quality;
        assert_eq!(quality, Quality { delay: Delay::Fixed(7), bandwidth: Some(9) });
        links.end(2);
        assert_eq!(links.gate((1, 2)).quality.delay, Delay::Fixed(5));
        links.end(1);
        assert_eq!(links.gate((1, 2)).quality, PLAIN);
    }
}
