//! The real descriptors that stand for simulated files.
//!
//! A system call that bypasses the overrides must fail instead of appearing to work. Reading,
//! writing, syncing and mapping all fail on an unconnected socket. Only `fdopendir` needs a real
//! directory, and gets `/proc`, which can't be modified.
//!
//! Each open file needs its own socket, because the locks that rustix takes without libc succeed on
//! it. Duplicates of one socket would share those locks with the files of other nodes, and of parallel
//! runs.
//!
//! Creating a socket is slow, so that of a closed file is reused. It may still have such a lock, but
//! neither `flock` nor `F_SETLK` conflicts with an earlier lock on the same descriptor.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The device and the inode number of a socket.
type Identity = (libc::dev_t, libc::ino_t);

/// A real descriptor that stands for a simulated file or directory. Dropping it doesn't close it.
pub(in crate::process) struct Placeholder {
    fd: RawFd,
    is_socket: bool,
}

impl Placeholder {
    pub(in crate::process) fn open() -> io::Result<Placeholder> {
        while let Some((fd, leaked_as)) = spares().pop() {
            if leaked_as.is_none() || leaked_as == identify(fd) {
                return Ok(Placeholder { fd, is_socket: true });
            }
        }

        // SAFETY: The call has no preconditions.
        match unsafe { libc::socket(libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0) } {
            -1 => Err(io::Error::last_os_error()),
            fd => Ok(Placeholder { fd, is_socket: true }),
        }
    }

    pub(in crate::process) fn fd(&self) -> RawFd {
        self.fd
    }

    /// Replaces the socket with a real directory, which keeps its number.
    pub(in crate::process) fn become_directory(&mut self) -> io::Result<()> {
        let directory = File::open("/proc")?;
        // SAFETY: Both descriptors are open, and the second one belongs to this placeholder.
        if unsafe { libc::dup3(directory.as_raw_fd(), self.fd, libc::O_CLOEXEC) } == -1 {
            return Err(io::Error::last_os_error());
        }
        self.is_socket = false;
        Ok(())
    }

    /// Keeps the descriptor for a later file. Returns `false` if the caller must close it instead.
    pub(in crate::process) fn recycle(self) -> bool {
        if self.is_socket {
            spares().push((self.fd, None));
        }
        self.is_socket
    }

    /// Keeps the descriptor of a file that a process has leaked. A destructor may yet close it outside
    /// the simulation, so its identity is checked before the next use.
    pub(in crate::process) fn reclaim(self) {
        if let Some(identity) = identify(self.fd).filter(|_| self.is_socket) {
            spares().push((self.fd, Some(identity)));
        }
    }

    /// Rules out the reuse of a descriptor that is about to be closed for real.
    ///
    /// If a program closes a file twice, the second call closes its spare socket. Any other file may
    /// then get that number.
    pub(in crate::process) fn forget(fd: RawFd) {
        spares().retain(|(spare, _)| *spare != fd);
    }
}

/// Returns the sockets that no file uses at the moment, with the identity of each leaked one.
fn spares() -> MutexGuard<'static, Vec<(RawFd, Option<Identity>)>> {
    static SPARES: Mutex<Vec<(RawFd, Option<Identity>)>> = Mutex::new(Vec::new());
    SPARES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the identity of the file that `fd` refers to, or `None` if it is closed.
fn identify(fd: RawFd) -> Option<Identity> {
    // SAFETY: The structure consists of integers, and the pointer refers to a local variable.
    unsafe {
        let mut status: libc::stat = std::mem::zeroed();
        (libc::fstat(fd, &raw mut status) == 0).then_some((status.st_dev, status.st_ino))
    }
}
