//! Process faults, and the availability budget.

use squall_scenario::{CrashLoop, CrashMode, Fault, Target};
use squall_sim::partition::DirectedLink;
use squall_sim::{RngStream, StreamKey};
use squall_system::{ConfigOverrides, Nanos, NodeId, NodeSet};
use squall_trace::{FaultDetail, FaultId};

use super::{Nemesis, NemesisAction, start};
use crate::process::ProcessState;

impl Nemesis<'_> {
    /// Takes the targeted processes down. Each restarts on its own directory after `down`, with the
    /// overrides in `setup` if given.
    pub(super) fn crash(
        &mut self,
        number: FaultId,
        target: Target,
        how: CrashMode,
        setup: Option<&ConfigOverrides>,
        down: Nanos,
        stream: &mut RngStream,
    ) {
        let victims = self.victims(target, stream);
        if victims.is_empty() {
            return;
        }
        let name = if setup.is_some() { "restart" } else { "crash" };
        let way = if how == CrashMode::Stop { "stop" } else { "kill" };
        self.fault_started(number, name, FaultDetail::for_nodes(way, victims));
        for id in victims.iter() {
            if let Some(setup) = setup {
                self.cluster().process(id).overrides = setup.clone();
            }
            self.take_down(id, how, number, down);
        }
    }

    /// Kills one process and deletes its data directory. The process restarts after `down`.
    pub(super) fn wipe(
        &mut self,
        number: FaultId,
        target: Target,
        down: Nanos,
        stream: &mut RngStream,
    ) {
        let is_allowed = self.plan.scenario.budget.data_loss > 0;
        let victim = self.victims(target, stream).iter().next();
        let Some(id) = victim.filter(|_| is_allowed) else { return };
        let Some(wipe) = self.cluster().plan_wipe(id) else { return };
        self.fault_started(
            number,
            "disk",
            FaultDetail::for_nodes("wipe", [id].into_iter().collect()),
        );
        self.kill(id, number, down);
        self.cluster().wipe(wipe, number);
    }

    /// Kills or stops a process, and restarts it after `down`.
    fn take_down(&mut self, id: NodeId, how: CrashMode, fault: FaultId, down: Nanos) {
        match how {
            CrashMode::Power | CrashMode::Kill => self.kill(id, fault, down),
            CrashMode::Stop => self.terminate(id, fault, down),
        }
    }

    pub(super) fn kill(&mut self, id: NodeId, fault: FaultId, down: Nanos) {
        let mut cluster = self.cluster();
        cluster.kill(id, fault);
        let incarnation = cluster.process(id).incarnation;
        drop(cluster);
        self.schedule_at(self.recorder.now() + down, NemesisAction::Restart(id, incarnation));
    }

    pub(super) fn restart(&mut self, id: NodeId, incarnation: u64) {
        let mut cluster = self.cluster();
        let process = cluster.process(id);
        if process.state != ProcessState::Down || process.incarnation != incarnation {
            return;
        }
        start(&mut cluster, id);
        drop(cluster);
        let now = self.recorder.now();
        let looping =
            self.looping.iter_mut().find(|(_, node, until, _)| *node == id && now < *until);
        let Some((fault, _, _, stream)) = looping else { return };
        let fault = *fault;
        let up = match self.plan.faults[fault as usize - 1].fault {
            Fault::CrashLoop(CrashLoop { up, .. }) => stream.between(up.0, up.1),
            _ => return,
        };
        self.schedule_at(now + up, NemesisAction::CrashAgain(id, fault));
    }

    /// Crashes and restarts the targeted processes repeatedly until the fault ends.
    pub(super) fn start_crash_loop(
        &mut self,
        number: FaultId,
        target: Target,
        how: CrashMode,
        up: (Nanos, Nanos),
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        let victims = self.victims(target, stream);
        if victims.is_empty() {
            return;
        }
        self.fault_started(number, "crash-loop", FaultDetail::for_nodes("", victims));
        let until = self.recorder.now() + duration;
        for id in victims.iter() {
            let mut own = self.rng.stream(StreamKey::Crash { node: id, number: number.into() });
            let down = own.between(up.0, up.1);
            self.looping.push((number, id, until, own));
            self.take_down(id, how, number, down);
        }
        self.schedule_end(number, duration);
    }

    pub(super) fn crash_again(&mut self, id: NodeId, fault: FaultId) {
        let Fault::CrashLoop(CrashLoop { how, up, .. }) =
            self.plan.faults[fault as usize - 1].fault
        else {
            return;
        };
        let looping = self.looping.iter_mut().find(|(of, node, ..)| (*of, *node) == (fault, id));
        let Some((.., stream)) = looping else { return };
        let down = stream.between(up.0, up.1);
        if self.cluster().process(id).is_up() {
            self.take_down(id, how, fault, down);
        }
    }

    /// Pauses the targeted processes with SIGSTOP until the fault ends.
    pub(super) fn pause(
        &mut self,
        number: FaultId,
        target: Target,
        duration: Nanos,
        stream: &mut RngStream,
    ) {
        let victims = self.victims(target, stream);
        if victims.is_empty() {
            return;
        }
        self.fault_started(number, "pause", FaultDetail::for_nodes("", victims));
        let mut cluster = self.cluster();
        for id in victims.iter() {
            cluster.process(id).pause(number);
        }
        drop(cluster);
        self.schedule_end(number, duration);
    }

    /// Returns as many of the nodes that match `target` as the availability budget allows.
    fn victims(&self, target: Target, stream: &mut RngStream) -> NodeSet {
        let mut victims = NodeSet::EMPTY;
        for id in self.targets(target, stream).iter() {
            let more = victims.union([id].into_iter().collect());
            if self.within_budget(more, &[]) {
                victims = more;
            }
        }
        victims
    }

    /// Returns whether the availability budget allows taking these nodes and links down in addition
    /// to the current faults.
    pub(super) fn within_budget(&self, taken: NodeSet, cut: &[DirectedLink]) -> bool {
        let Some(max_unavailable) = self.plan.scenario.budget.unavailable else { return true };
        let cluster = self.cluster();
        let is_member = |state| {
            !matches!(
                state,
                ProcessState::NotStarted | ProcessState::Removed | ProcessState::Rejected
            )
        };
        let members = cluster.processes.iter().filter(|process| is_member(process.state));
        let members: NodeSet = members.map(|process| process.id).collect();
        let loops: NodeSet = self.looping.iter().map(|(_, node, ..)| *node).collect();
        let up = cluster.up().intersection(members).difference(taken).difference(loops);
        let mut cuts = self.links.blocked_links();
        cuts.extend_from_slice(cut);
        // A flapping partition counts even while it is momentarily healed.
        cuts.extend(self.flapping.iter().flat_map(|(_, pairs, _)| pairs.clone()));
        squall_testbed::unavailable(members, up, |pair| cuts.contains(&pair)).len() as u64
            <= max_unavailable
    }
}
