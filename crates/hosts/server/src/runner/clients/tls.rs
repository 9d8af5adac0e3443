//! Finds out whether a port that rejects HTTP requests expects TLS, so that a trial can say so.
//!
//! A TLS server may answer plain text with an alert, with the status 400, or not at all. But it
//! answers a `ClientHello` with a TLS record, even if it accepts none of its parameters.

use std::collections::btree_map::Entry;
use std::net::SocketAddrV4;

use squall_posix::net::{End, Network};

use crate::calibration::{Protocol, Survey};

/// A minimal `ClientHello` of TLS 1.2 (RFC 5246 §7.4.1.2).
const CLIENT_HELLO: &[&[u8]] = &[
    &[HANDSHAKE, 3, 1, 0, 45], // The record's type, version and length
    &[1, 0, 0, 41, 3, 3],      // The message's type, length and version
    &[0; 32],                  // The random bytes
    &[0],                      // No session
    &[0, 2, 0xc0, 0x2f],       // One cipher suite
    &[1, 0],                   // No compression
];

// The types of the records with which a server can respond.
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;

/// The handshakes that one HTTP client has started in a trial.
pub(crate) struct TlsDetector {
    survey: Survey,
    handshakes: Vec<Handshake>,
}

struct Handshake {
    end: End,
    is_sent: bool,
}

impl TlsDetector {
    pub(crate) fn new(survey: Survey) -> Self {
        TlsDetector { survey, handshakes: Vec::new() }
    }

    /// Records the `response` to a request, or `None` if the connection has ended without one. Starts
    /// a handshake if the port has rejected its first request.
    pub(crate) fn observe(&mut self, net: &mut Network, to: SocketAddrV4, response: Option<&str>) {
        let protocols = &mut self.survey.borrow_mut().protocols;
        if response.is_some_and(|response| !response.starts_with("400")) {
            protocols.insert(to.port(), Protocol::Http);
        } else if let Entry::Vacant(entry) = protocols.entry(to.port()) {
            entry.insert(Protocol::Unknown);
            self.handshakes.extend(net.connect(to).map(|end| Handshake { end, is_sent: false }));
        }
    }

    /// Continues the handshakes, and records the ports that have answered with TLS.
    pub(crate) fn advance(&mut self, net: &mut Network) {
        self.handshakes.retain_mut(|Handshake { end, is_sent }| {
            *is_sent = *is_sent || net.write(*end, &CLIENT_HELLO.concat()).is_ok();

            let connection = net.connection(*end);
            match connection.peek(2)[..] {
                [ALERT | HANDSHAKE, 3] => {
                    let port = connection.remote.port();
                    self.survey.borrow_mut().protocols.insert(port, Protocol::Tls);
                }
                [] | [_] if !connection.is_at_end && connection.error.is_none() => return true,
                _ => {}
            }

            net.close(*end);
            false
        });
    }
}
