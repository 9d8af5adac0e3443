//! The stand-in for the simulated process on platforms where libc can't be overridden.

use std::convert::Infallible;
use std::rc::Rc;

use squall_system::{BootContext, DiskError, Effects, Nanos};

use crate::message::Packet;
use crate::{Application, Node};

pub(crate) struct Process {
    pub(crate) node: Node,
    never: Infallible,
}

impl Process {
    pub(crate) fn start<A: Application>(
        _: &A::Config,
        _: BootContext,
        _: &Effects<Packet>,
    ) -> Result<Rc<Self>, String> {
        Err("tokio simulations are unavailable on this platform: they require Linux with a \
             dynamically linked glibc, on x86-64 or AArch64; run the tests in a container, for \
             example with `docker run --rm -v \"$PWD\":/src -w /src rust cargo test`"
            .to_owned())
    }

    pub(crate) fn advance(&self, _: Nanos) -> Nanos {
        match self.never {}
    }

    pub(crate) fn is_syncing(&self) -> bool {
        match self.never {}
    }

    pub(crate) fn run(&self) -> Option<Nanos> {
        match self.never {}
    }

    pub(crate) fn clock_jumped(&self, _: i64) {}

    pub(crate) fn sync_completed(&self, _: Result<(), DiskError>) {}

    pub(crate) fn kill(&self) {}
}
