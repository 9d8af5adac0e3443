//! The real descriptors that stand for simulated files.
//!
//! A system call that bypasses the overrides must fail instead of appearing to work. Reading,
//! writing, syncing and mapping all fail on an unconnected socket. A directory has to be a real one
//! for `fdopendir`, and `/proc` can't be modified.
//!
//! Each open file needs its own socket, because record locks succeed on it. Duplicates of one socket
//! would share those locks with the files of other nodes, and of parallel runs.
//!
//! Creating a socket is slow, so that of a closed file is reused. The overrides don't see everything
//! that may have happened to it, so it is checked and reset first.

use std::os::fd::{IntoRawFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{io, mem};

/// The device and the inode number of a socket.
type Identity = (libc::dev_t, libc::ino_t);

/// A real descriptor that stands for a simulated file or directory. Dropping it doesn't close it.
pub(in crate::process) struct Placeholder {
    fd: RawFd,
    /// The identity of the socket, or `None` for a directory.
    socket: Option<Identity>,
}

impl Placeholder {
    pub(in crate::process) fn open(is_dir: bool) -> io::Result<Placeholder> {
        if is_dir {
            let fd = std::fs::File::open("/proc")?.into_raw_fd();
            return Ok(Placeholder { fd, socket: None });
        }

        // A second `close` of a file closes its spare socket, whose number may be another file's by now.
        while let Some(spare) = spares().pop() {
            if identify(spare.fd) == spare.socket {
                release_locks(spare.fd);
                return Ok(spare);
            }
        }

        // SAFETY: The call has no preconditions.
        match unsafe { libc::socket(libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0) } {
            -1 => Err(io::Error::last_os_error()),
            fd => Ok(Placeholder { fd, socket: identify(fd) }),
        }
    }

    pub(in crate::process) fn fd(&self) -> RawFd {
        self.fd
    }

    /// Keeps the descriptor for a later file. Returns `false` if the caller must close it instead.
    pub(in crate::process) fn recycle(self) -> bool {
        let is_socket = self.socket.is_some();
        if is_socket {
            spares().push(self);
        }
        is_socket
    }
}

/// Returns the placeholders that no file uses at the moment.
fn spares() -> MutexGuard<'static, Vec<Placeholder>> {
    static SPARES: Mutex<Vec<Placeholder>> = Mutex::new(Vec::new());
    SPARES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the identity of the file that `fd` refers to, or `None` if it is closed.
fn identify(fd: RawFd) -> Option<Identity> {
    // SAFETY: The structure consists of integers, and the pointer refers to a local variable.
    unsafe {
        let mut status: libc::stat = mem::zeroed();
        (libc::fstat(fd, &raw mut status) == 0).then_some((status.st_dev, status.st_ino))
    }
}

/// Releases the locks of all three kinds, as a real `close` would have.
fn release_locks(fd: RawFd) {
    // SAFETY: All zeros are a valid `flock`, which covers the whole file.
    unsafe {
        let unlock = libc::flock { l_type: libc::F_UNLCK as _, ..mem::zeroed() };
        libc::fcntl(fd, libc::F_SETLK, &raw const unlock);
        libc::fcntl(fd, libc::F_OFD_SETLK, &raw const unlock);
        libc::flock(fd, libc::LOCK_UN);
    }
}
