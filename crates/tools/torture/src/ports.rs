//! Allocates TCP ports.
//!
//! The ports lie below the ephemeral range, so that an outgoing connection cannot take the port of
//! a process while that process is down.

use std::io;
use std::net::{Ipv4Addr, TcpListener};

const FIRST: u16 = 10_000;
const END: u16 = 30_000;

/// Hands out each free port once.
#[derive(Debug)]
pub(crate) struct Ports {
    next: u16,
    left: u16,
}

impl Ports {
    /// Starts at a port derived from the process id, so that concurrent runs rarely collide.
    pub(crate) fn new() -> Self {
        let span = u32::from(END - FIRST);
        let start = std::process::id().wrapping_mul(2_654_435_761) % span;
        Ports { next: FIRST + start as u16, left: END - FIRST }
    }

    /// Binds a listener to the next free port.
    ///
    /// # Errors
    ///
    /// Fails if no port is free, or if binding fails for another reason.
    pub(crate) fn listener(&mut self) -> io::Result<TcpListener> {
        loop {
            let port = self.next;
            self.next = if port + 1 == END { FIRST } else { port + 1 };
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
                Err(error) if error.kind() != io::ErrorKind::AddrInUse => return Err(error),
                Err(error) if self.left == 0 => return Err(error),
                Err(_) => self.left -= 1,
                Ok(listener) => return Ok(listener),
            }
        }
    }

    /// Returns a port that is currently free, without keeping it bound.
    ///
    /// # Errors
    ///
    /// Fails if no port is free, or if binding fails for another reason.
    pub(crate) fn free(&mut self) -> io::Result<u16> {
        Ok(self.listener()?.local_addr()?.port())
    }
}
