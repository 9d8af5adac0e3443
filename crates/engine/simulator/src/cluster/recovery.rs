//! The recovery with which the final durability check reads each node's disk.
//!
//! Only the system knows its own files, so the node starts once more, and reports the log that it
//! finds. It runs alone, because a peer could repair that log. Its disk operations take no time, its
//! timers fire without delay, its messages go nowhere, and the trace shows only the result.
//!
//! An idle node has not necessarily recovered: it may be waiting for a timer before it opens its
//! storage. So it runs until it has reported its log. If it never does, its disk is unknown.

use std::collections::BTreeMap;

use squall_system::{
    DiskFailure, Effect, Halt, Input, Nanos, NodeId, RaftEvent, RaftEventKind, Timer,
};
use squall_trace::{DiskContents, Event, EventKind};

use super::{Cluster, NodeLifecycle, SimNode, node};
use crate::erased::Message;
use crate::world::World;

/// The number of turns after which a recovery is abandoned, even if no time has passed.
const MAX_TURNS: u32 = 1_000_000;

impl Cluster {
    /// Cuts the power of every node that has ever started, runs its recovery, and records the
    /// recovered state. If a node doesn't recover within `patience`, records nothing and returns `false`.
    pub(crate) fn read_disks(&mut self, world: &mut World<'_>, patience: Nanos) -> bool {
        let mut disks = Vec::new();
        for id in self.ids(|node| node.lifecycle != NodeLifecycle::New).iter() {
            let node = &mut self[id];
            node.clear();
            node.lifecycle = NodeLifecycle::Down;
            node.left_stack = None;
            node.storage.lose_power(world);

            // If the recovery fails, the reason takes the place of the disk's contents.
            let found = self.read_disk(world, id, patience).unwrap_or_else(|reason| {
                Some(DiskContents { refused: Some(reason), ..DiskContents::default() })
            });
            self[id].report_query_failure(world);
            self[id].clear();

            // Without this disk, the others prove nothing about the quorum.
            let Some(found) = found else { return false };
            disks.push(EventKind::DiskContents { node: id, found: Box::new(found) });
        }

        for disk in disks {
            world.record(Event::NO_CAUSE, disk);
        }
        true
    }

    /// Runs a node's recovery. Returns the state that it finds on the disk, `None` if it doesn't finish,
    /// or the reason why it has failed.
    fn read_disk(
        &mut self,
        world: &mut World<'_>,
        id: NodeId,
        patience: Nanos,
    ) -> Result<Option<DiskContents>, String> {
        let (effects, booted) = self.boot(world, id);
        let mut recovery = Recovery::new(&mut self[id], world);
        let system = booted.map_err(|panic| panic.message)?;
        let system = system.map_err(|halt| recovery.refusal(world, halt))?;

        recovery.node.effects = effects;
        recovery.node.host(world, system, None);
        recovery.run(world, patience)
    }
}

/// A node that recovers alone.
struct Recovery<'a> {
    node: &'a mut SimNode,
    /// The node's local time.
    now: Nanos,
    /// The running timers by their names, each with its deadline and its period.
    timers: BTreeMap<&'static str, (Nanos, Option<Nanos>)>,
    /// The results of the submissions of the latest turn.
    completions: Vec<Input<Message>>,
    /// Whether the node has yet to emit [`RaftEvent::Recovered`], as it has done in the run.
    awaits_event: bool,
    found: DiskContents,
}

impl<'a> Recovery<'a> {
    fn new(node: &'a mut SimNode, world: &World<'_>) -> Self {
        Recovery {
            now: node.local_time(world),
            node,
            timers: BTreeMap::new(),
            completions: Vec::new(),
            awaits_event: world.checker().reported_raft_events().contains(RaftEventKind::Recovered),
            found: DiskContents::default(),
        }
    }

    fn run(
        mut self,
        world: &mut World<'_>,
        patience: Nanos,
    ) -> Result<Option<DiskContents>, String> {
        let deadline = self.now.saturating_add(patience);
        for _ in 0..MAX_TURNS {
            while let Some(effect) = self.node.effects.pop() {
                self.perform(world, effect)?;
            }

            // The node may still be reading its log while it waits for the disk.
            let mut inputs = std::mem::take(&mut self.completions);
            if inputs.is_empty() {
                let last_index = self.node.status().and_then(|status| status.last_index);
                if let Some(last_index) = last_index
                    && !self.awaits_event
                {
                    return Ok(Some(self.read_log(last_index)));
                }
                let Some(timer) = self.fire_timer(deadline) else { break };
                inputs.push(Input::Timer(timer));
            }

            let system = self.node.system.get_mut().expect("the node has booted");
            let turn = world.call_node(self.node.id, || {
                inputs.into_iter().for_each(|input| system.handle(self.now, input));
                system.flush(self.now);
            });
            turn.map_err(|panic| panic.message)?;
        }
        Ok(None)
    }

    /// Performs an effect at once. Fails if it ends the recovery.
    fn perform(&mut self, world: &mut World<'_>, effect: Effect<Message>) -> Result<(), String> {
        if let Err(error) = self.node.check_effect(world, &effect) {
            return Err(self.refusal(world, error.into()));
        }

        match effect {
            Effect::RaftEvent(event) => {
                let checked = world.bounds().raft_event(&event);
                checked.map_err(|error| self.refusal(world, error.into()))?;
                self.observe(event);
            }
            Effect::Submit { token, effects } => {
                let failure = effects.iter().find_map(|effect| {
                    let error = self.node.disk_mut().perform(effect).err()?;
                    Some(DiskFailure::new(effect, error))
                });
                self.completions.push(Input::Completed { token, failure });
            }
            Effect::SetTimer { timer, after, periodic } => {
                let at = self.now.saturating_add(after);
                self.timers.insert(timer.0, (at, periodic.then_some(after)));
            }
            Effect::CancelTimer { timer } => drop(self.timers.remove(timer.0)),
            Effect::Halt(halt) => return Err(self.refusal(world, halt)),
            effect if effect.is_disk_effect() => drop(self.node.disk_mut().perform(&effect)),
            _ => {}
        }
        Ok(())
    }

    fn observe(&mut self, event: RaftEvent) {
        let found = &mut self.found;
        match event {
            RaftEvent::Recovered {
                term,
                commit,
                snapshot_index,
                snapshot_digest,
                first_index,
                ..
            } => {
                self.awaits_event = false;
                found.term = term;
                found.commit = commit;
                found.snapshot_index = snapshot_index;
                found.snapshot_digest = snapshot_digest;
                found.first_index = first_index;
            }
            // The node applied recovered entries and compacted them into a snapshot during startup.
            RaftEvent::SnapshotTaken { index, digest, .. } => {
                found.snapshot_index = index;
                found.snapshot_digest = digest;
            }
            _ => {}
        }
    }

    /// Advances the node's clock to its next timer, and returns that, unless it is after `deadline`.
    fn fire_timer(&mut self, deadline: Nanos) -> Option<Timer> {
        let (&name, &(at, period)) = self.timers.iter().min_by_key(|(_, (at, _))| *at)?;
        if at > deadline {
            return None;
        }

        self.now = at;
        match period {
            Some(period) => self.timers.insert(name, (at.saturating_add(period), Some(period))),
            None => self.timers.remove(name),
        };
        Some(Timer(name))
    }

    /// Reads the recovered log, from the first entry that the node still has.
    fn read_log(self, last: u64) -> DiskContents {
        let Recovery { node, mut found, .. } = self;
        let mut kept = found.first_index..=last;
        found.first_index =
            kept.find(|&index| node.system.entry(index).is_some()).unwrap_or(last + 1);
        found.entries = (found.first_index..=last)
            .map_while(|index| node.system.entry(index))
            .map(|mark| (mark.term, mark.digest))
            .collect();
        found
    }

    /// Returns the reason why the node has refused to start. Some halts also end the run.
    fn refusal(&mut self, world: &mut World<'_>, halt: Halt) -> String {
        if node::ends_run(halt.reason) {
            self.node.halt(world, halt.clone());
        }
        halt.detail
    }
}
