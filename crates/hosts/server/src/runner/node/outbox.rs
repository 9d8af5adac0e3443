//! The packets and replies that have yet to leave a node.
//!
//! Killing a process doesn't lose its stores to shared mappings. Those must therefore reach the
//! simulated disk's page cache before anyone can observe their consequences.

use squall_linux::{Exit, Kernel, WriteBack};
use squall_posix::net::{Network, Packet};
use squall_simulator::operator::OPERATOR;
use squall_system::{DiskFailure, Effect, Effects, Halt, NodeId, Reply, RequestId};

/// A queue of outputs, each of which waits until the stores before it have been written back.
#[derive(Default)]
pub(super) struct Outbox {
    /// The outputs for which no write-back has begun.
    queued: Vec<Effect<Packet>>,
    /// The token of the write-back in flight, if there is one, and the outputs that wait for it.
    held: Option<(u64, Vec<Effect<Packet>>)>,
}

impl Outbox {
    /// Returns whether there are no outputs, apart from any that wait for a write-back in flight.
    pub(super) fn is_empty(&self) -> bool {
        self.queued.is_empty()
    }

    /// Returns whether a program's data is queued for another node.
    pub(super) fn has_data_for_peer(&self) -> bool {
        self.queued.iter().any(|output| {
            matches!(output, Effect::Send { to, message, .. } if *to != OPERATOR && message.has_data())
        })
    }

    pub(super) fn add_reply(&mut self, request: RequestId, reply: Reply) {
        self.queued.push(Effect::Reply { request, reply });
    }

    /// Takes the packets that the programs have sent to other machines.
    pub(super) fn collect_packets(&mut self, net: &mut Network) {
        for (to, message) in net.outgoing.drain(..) {
            self.queued.push(Effect::Send { to, message, report: None });
        }
    }

    /// Takes the packets that have not been released, oldest first.
    pub(super) fn take_packets(&mut self) -> Vec<(NodeId, Packet)> {
        let held = self.held.take().into_iter().flat_map(|(_, outputs)| outputs);
        let packets = held.chain(self.queued.drain(..)).filter_map(|output| match output {
            Effect::Send { to, message, .. } => Some((to, message)),
            _ => None,
        });
        packets.collect()
    }

    /// Lets the outputs leave, or starts the write-back that they need if the disk is free.
    pub(super) fn release(&mut self, kernel: &mut Kernel, effects: &Effects<Packet>) {
        // An exit needs a write-back too, because the next start reads the files.
        let is_observable = !self.queued.is_empty() || kernel.exit().is_some();
        if !is_observable || self.held.is_some() {
            return;
        }

        match kernel.write_back_mappings() {
            Ok(WriteBack::Complete) => {
                self.queued.drain(..).for_each(|output| effects.push(output))
            }
            Ok(WriteBack::Started(token)) => {
                self.held = Some((token, std::mem::take(&mut self.queued)))
            }
            Ok(WriteBack::Blocked) => {}
            Err(error) => {
                let problem = format!("cannot read a memory map of the server: {error}");
                kernel.abort(Exit::Unsupported(problem));
            }
        }
    }

    /// Continues after the disk has completed one of the kernel's submissions.
    pub(super) fn finish_submission(
        &mut self,
        kernel: &mut Kernel,
        token: u64,
        failure: Option<DiskFailure>,
        effects: &Effects<Packet>,
    ) {
        match (self.held.take_if(|(awaited, _)| *awaited == token), failure) {
            // The write-back has succeeded, so its outputs may leave.
            (Some((_, held)), None) => held.into_iter().for_each(|output| effects.push(output)),
            // No call can report a failed write-back, so halt as if by `SIGBUS`.
            (Some(_), Some(failure)) => effects.halt(Halt::disk_failed(&failure)),
            // Write back before the threads run, because they could keep the disk busy forever.
            (None, _) => self.release(kernel, effects),
        }
    }
}
