//! The stand-in for the simulated process on platforms where libc can't be overridden.

use std::convert::Infallible;
use std::rc::Rc;

use squall_posix::net::{Network, Packet};
use squall_system::late_thread::LateThread;
use squall_system::{BootContext, DiskFailure, DiskHandle, Nanos, NodeId};

use crate::{Application, Node};

pub(crate) struct Process {
    pub(crate) node: Node,
    never: Infallible,
}

impl Process {
    pub(crate) fn start<A: Application>(_: &A::Config, _: BootContext) -> Result<Rc<Self>, String> {
        Err("tokio simulations are unavailable on this platform: they require Linux with a \
             dynamically linked glibc, on x86-64 or AArch64; run the tests in a container, for \
             example with `docker run --rm -v \"$PWD\":/src -w /src rust cargo test`"
            .to_owned())
    }

    pub(crate) fn share_late_thread(&self, _: LateThread) {}

    pub(crate) fn set_up(&self, _: DiskHandle) {}

    pub(crate) fn started_at(&self) -> Nanos {
        match self.never {}
    }

    pub(crate) fn advance(&self, _: Nanos) {}

    pub(crate) fn is_held_up(&self) -> bool {
        match self.never {}
    }

    pub(crate) fn run(&self) -> Option<Nanos> {
        match self.never {}
    }

    pub(crate) fn has_runnable_thread(&self) -> bool {
        match self.never {}
    }

    pub(crate) fn clock_jumped(&self, _: i64) {}

    pub(crate) fn finish_submission(&self, _: u64, _: Option<DiskFailure>) {}

    pub(crate) fn receive_packet(&self, _: NodeId, _: Packet) {}

    pub(crate) fn inherit_network(&self, _: Network) {}

    pub(crate) fn network_at_exit(&self) -> Network {
        match self.never {}
    }

    pub(crate) fn kill(&self) {}
}
