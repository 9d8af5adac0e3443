//! Injection of thread stalls.
//!
//! Computation takes no virtual time, so a server's threads never fall behind each other by
//! themselves. A stall opens the window between two steps of one thread, as a page fault or a busy
//! processor would. The simulator knows nothing about threads, so the node picks one. The
//! [operator](crate::operator) passes on a stall that holds a server's thread. One that delays wake-ups
//! also works in process, so it goes straight to the [scheduler](squall_system::late_thread).

use squall_scenario::{ThreadStall, format_duration};
use squall_trace::FaultDetail;

use super::{Inject, Injection, Injector, StartResult};
use crate::operator::{Job, PlannedThreadStall};
use crate::plan::FaultNumber;
use crate::recorder::missed::MissReason;

impl Inject for ThreadStall {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        if !injector.world.contract().server.has_kernel {
            return Err(MissReason::Unsupported("it has no threads"));
        }
        if self.late.is_none() && !injector.world.checker().has_operator() {
            return Err(MissReason::Unsupported("its threads can only be `late`"));
        }

        let stalled = injector.cluster.ids(|node| node.thread_stall.is_some());
        let victims = injector.victims(self.target, None, &mut injection.stream)?;
        let victims = victims.difference(stalled);
        if victims.is_empty() {
            return Err(MissReason::ThreadStalled);
        }

        let mut detail = FaultDetail::for_nodes("", victims).with_number("call", self.call);
        if let Some(delay) = self.late {
            detail = detail.with_text("late", format_duration(delay));
        }
        injector.fault_started(injection.number, detail);

        let stall = PlannedThreadStall {
            fault: injector.world.fault_id(injection.number),
            call: self.call,
            function: self.function.clone(),
            seed: injection.stream.next_u64(),
        };
        for node in victims.iter() {
            injector.cluster[node].thread_stall = Some(injection.number);
            match self.late {
                Some(delay) => injector.cluster[node].late_thread.begin(self.call, delay),
                None => {
                    injector.cluster.assign(Job::StallThread(node, Some(stall.clone())));
                }
            }
        }
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultNumber) {
        injector.release_threads(|fault| fault == number);
    }
}

impl Injector<'_, '_> {
    /// Ends the thread stalls whose fault satisfies `is_over`.
    pub(super) fn release_threads(&mut self, is_over: impl Fn(FaultNumber) -> bool) {
        for node in self.cluster.ids(|node| node.thread_stall.is_some_and(&is_over)).iter() {
            self.cluster[node].thread_stall = None;
            self.cluster[node].late_thread.end();
            self.cluster.assign(Job::StallThread(node, None));
            self.cluster[node].schedule_turn(self.world);
        }
    }
}
