//! The interface through which a kernel reports what its programs do.

use std::net::SocketAddrV4;

use squall_system::Nanos;

use crate::program::Exit;

/// A device whose output goes to [`Observer::write_report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportDevice {
    /// The file for the results of the Antithesis SDKs' assertions.
    Assertions,
    /// The file for a server's Raft events.
    RaftEvents,
}

impl ReportDevice {
    /// Returns the path at which programs open the device.
    #[must_use]
    pub const fn path(self) -> &'static str {
        match self {
            ReportDevice::Assertions => "/dev/assertions",
            ReportDevice::RaftEvents => "/dev/raft-events",
        }
    }
}

/// The recipient of a machine's output, and of the other facts that its owner may want to know.
///
/// All times are on the machine's monotonic clock.
pub trait Observer {
    /// Receives bytes that a process has written to its standard output or standard error.
    fn write(&mut self, bytes: &[u8], now: Nanos);

    /// Returns the reason to stop the machine, if its output has exceeded a limit or is invalid.
    fn unacceptable_output(&self) -> Option<Exit> {
        None
    }

    /// Returns whether the latest output must end the machine's turn, so that the owner can react to
    /// it before any thread makes another call.
    fn take_interruption(&mut self) -> bool {
        false
    }

    /// Receives bytes that the process with this ID has written to a [`ReportDevice`].
    fn write_report(&mut self, _device: ReportDevice, _process: i32, _bytes: &[u8], _now: Nanos) {}

    /// Receives the output of the [guest](crate::Kernel::start_guest) and of its children.
    fn write_guest(&mut self, _stream: Stream, _bytes: &[u8]) {}

    /// Records that the guest has ended.
    fn guest_exited(&mut self, _exit: &Exit) {}

    /// Receives a remark of the kernel, for example on a system call that it doesn't simulate.
    fn note(&mut self, _remark: &str) {}

    /// Records that the simulated disk has returned an error.
    fn disk_failed(&mut self, _now: Nanos) {}

    /// Records that a thread has [stalled](crate::Kernel::set_stall).
    fn thread_stalled(&mut self, _thread: u64, _place: StallPlace<'_>) {}

    /// Records that a thread has been spinning in `function` for half a second.
    fn thread_spins(&mut self, _function: &str) {}

    /// Returns whether a spin in `function` may exceed the limit on its calls.
    fn may_spin_forever(&self, _function: &str) -> bool {
        false
    }

    /// Receives the name of a loop without calls, which is about to stop the machine. Another run can
    /// get past it with a [breakpoint](crate::Breakpoints::loops).
    fn loop_found(&mut self, _name: &str) {}

    /// Records that a process has used a path outside the machine's own volumes.
    fn path_used(&mut self, _path: &str, _usage: PathUse) {}

    /// Records that a process has requested a system call, a type of socket or a file of the kernel
    /// that is not simulated. Most programs can do without it.
    fn feature_refused(&mut self, _feature: &str) {}

    /// Records that a TCP socket has begun to listen.
    fn listening(&mut self, _address: SocketAddrV4) {}

    /// Records that a TCP socket is about to connect.
    fn connecting(&mut self, _to: SocketAddrV4) {}

    /// Records that a UDP socket has been bound to an address.
    fn receiving_datagrams(&mut self, _address: SocketAddrV4) {}

    /// Records that a UDP socket has sent a datagram.
    fn sent_datagram(&mut self, _to: SocketAddrV4) {}

    /// Records that a thread is about to run until its next system call.
    fn thread_resumed(&mut self, _thread: i32, _name: &str) {}

    /// Returns the line of output that most likely explains why the program has just failed. The
    /// kernel quotes it in its error messages.
    fn explanation(&mut self, _now: Nanos) -> Option<String> {
        None
    }
}

/// One of the two outputs of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// Standard output.
    Output,
    /// Standard error.
    Error,
}

/// The place at which a thread has stalled.
#[derive(Clone, Copy, Debug)]
pub enum StallPlace<'a> {
    /// After the system call with this name, on the file with this path.
    File(&'a str, &'a str),
    /// At the entry of the function with this name.
    Function(&'a str),
}

/// The way in which a process has used a path outside the machine's own volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathUse {
    /// The path was looked up on the host. It may not exist.
    Probed,
    /// The host's file was opened for reading.
    Opened,
    /// The host's directory was listed.
    Listed,
    /// The host's file was started as a program.
    Executed,
    /// A change was refused, because the path is read-only.
    Refused,
}
