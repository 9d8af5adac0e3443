//! The options of a socket, as `setsockopt` and `getsockopt` see them.

use std::collections::BTreeMap;

use libc::*;
use squall_system::Nanos;
use squall_system::options::{MICROSECOND, MILLISECOND, SECOND};

use super::{Result, errno};
use crate::fs::Errno;
use crate::net::{Keepalive, Timeouts};

/// The length of the longest option that is stored.
pub const MAX_OPTION_BYTES: u64 = 64;

/// The size of a socket's buffers, as it is reported by default.
const BUFFER_BYTES: i32 = 256 << 10;

/// The smallest size that can be set for a socket's buffers.
const MIN_BUFFER_BYTES: i32 = 4608;

/// The largest values of `TCP_KEEPIDLE` and `TCP_KEEPINTVL`, of `TCP_KEEPCNT` and `TCP_SYNCNT`, and
/// of `TCP_LINGER2`.
const MAX_KEEPALIVE_SECONDS: i32 = 32767;
const MAX_RETRIES: i32 = 127;
const MAX_CLOSED_SECONDS: i32 = 120;

/// The longest wait between two of Linux's attempts to connect.
const MAX_CONNECT_BACKOFF: Nanos = 120 * SECOND;

/// The options that can be set, by level and name, with their default values.
///
/// The options for timeouts and keepalive, the two for reusing addresses, the two that ask for
/// control messages and `SO_LINGER` with a time of 0 have their effect. The others are only
/// remembered. The book's page on a server's limits names those that a program could notice.
const OPTIONS: &[(i32, i32, i32)] = &[
    (SOL_SOCKET, SO_BROADCAST, 0),
    (SOL_SOCKET, SO_BUSY_POLL, 0),
    (SOL_SOCKET, SO_DONTROUTE, 0),
    (SOL_SOCKET, SO_KEEPALIVE, 0),
    (SOL_SOCKET, SO_LINGER, 0),
    (SOL_SOCKET, SO_OOBINLINE, 0),
    (SOL_SOCKET, SO_PASSCRED, 0),
    (SOL_SOCKET, SO_PRIORITY, 0),
    (SOL_SOCKET, SO_RCVBUF, BUFFER_BYTES),
    (SOL_SOCKET, SO_RCVTIMEO, 0),
    (SOL_SOCKET, SO_REUSEADDR, 0),
    (SOL_SOCKET, SO_REUSEPORT, 0),
    (SOL_SOCKET, SO_SNDBUF, BUFFER_BYTES),
    (SOL_SOCKET, SO_SNDTIMEO, 0),
    (IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 0),
    (IPPROTO_IP, IP_FREEBIND, 0),
    (IPPROTO_IP, IP_MTU_DISCOVER, 1),
    (IPPROTO_IP, IP_MULTICAST_ALL, 1),
    (IPPROTO_IP, IP_MULTICAST_LOOP, 1),
    (IPPROTO_IP, IP_MULTICAST_TTL, 1),
    (IPPROTO_IP, IP_PKTINFO, 0),
    (IPPROTO_IP, IP_RECVERR, 0),
    (IPPROTO_IP, IP_TOS, 0),
    (IPPROTO_IP, IP_TTL, 64),
    (IPPROTO_TCP, TCP_CORK, 0),
    (IPPROTO_TCP, TCP_DEFER_ACCEPT, 0),
    (IPPROTO_TCP, TCP_FASTOPEN, 0),
    (IPPROTO_TCP, TCP_KEEPCNT, 9),
    (IPPROTO_TCP, TCP_KEEPIDLE, 7200),
    (IPPROTO_TCP, TCP_KEEPINTVL, 75),
    (IPPROTO_TCP, TCP_LINGER2, 60),
    (IPPROTO_TCP, TCP_MAXSEG, 32768),
    (IPPROTO_TCP, TCP_NODELAY, 0),
    (IPPROTO_TCP, TCP_NOTSENT_LOWAT, 0),
    (IPPROTO_TCP, TCP_QUICKACK, 1),
    (IPPROTO_TCP, TCP_SYNCNT, 6),
    (IPPROTO_TCP, TCP_USER_TIMEOUT, 0),
    (IPPROTO_TCP, TCP_WINDOW_CLAMP, 0),
];

/// The options that have been set on a socket, by level and name.
#[derive(Clone, Default)]
pub struct Options(BTreeMap<(i32, i32), Vec<u8>>);

impl Options {
    fn default_value(level: i32, name: i32) -> Result<Vec<u8>> {
        let option = OPTIONS.iter().find(|option| (option.0, option.1) == (level, name));
        let (_, _, value) = option.ok_or(Errno(ENOPROTOOPT))?;
        Ok(match (level, name) {
            (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) => vec![0; size_of::<timeval>()],
            (SOL_SOCKET, SO_LINGER) => vec![0; size_of::<linger>()],
            _ => encode(*value),
        })
    }

    /// Returns the value of an option. Fails with `ENOPROTOOPT` if there is no such option.
    pub fn get(&self, level: i32, name: i32) -> Result<Vec<u8>> {
        match self.0.get(&(level, name)) {
            Some(value) => Ok(value.clone()),
            None => Self::default_value(level, name),
        }
    }

    /// Sets an option. Fails if there is no such option, or if the value is invalid.
    pub fn set(&mut self, level: i32, name: i32, mut value: Vec<u8>) -> Result<()> {
        let len = Self::default_value(level, name)?.len();

        // The options of the IP level may also be given as one byte.
        if value.len() < len && level != IPPROTO_IP {
            return errno(EINVAL);
        }
        value.resize(len, 0);

        let number = decode(&value);
        let value = match (level, name) {
            // Linux doubles the size, to leave room for its own bookkeeping.
            (SOL_SOCKET, SO_RCVBUF | SO_SNDBUF) => {
                encode(number.saturating_mul(2).max(MIN_BUFFER_BYTES))
            }
            (SOL_SOCKET, SO_BROADCAST | SO_KEEPALIVE | SO_REUSEADDR | SO_REUSEPORT)
            | (IPPROTO_TCP, TCP_CORK | TCP_NODELAY) => encode((number != 0).into()),
            (IPPROTO_TCP, TCP_KEEPIDLE | TCP_KEEPINTVL)
                if !(1..=MAX_KEEPALIVE_SECONDS).contains(&number) =>
            {
                return errno(EINVAL);
            }
            (IPPROTO_TCP, TCP_KEEPCNT | TCP_SYNCNT) if !(1..=MAX_RETRIES).contains(&number) => {
                return errno(EINVAL);
            }
            (IPPROTO_TCP, TCP_USER_TIMEOUT) if number < 0 => return errno(EINVAL),
            (IPPROTO_TCP, TCP_LINGER2) if number == 0 => Self::default_value(level, name)?,
            (IPPROTO_TCP, TCP_LINGER2) => encode(number.clamp(-1, MAX_CLOSED_SECONDS)),
            _ => value,
        };

        self.0.insert((level, name), value);
        Ok(())
    }

    /// Returns whether an option has been set to anything but zero.
    pub fn is_enabled(&self, level: i32, name: i32) -> bool {
        self.0.get(&(level, name)).is_some_and(|value| value.iter().any(|byte| *byte != 0))
    }

    /// Returns the value of `SO_RCVTIMEO` or `SO_SNDTIMEO`, or `None` if calls may wait forever.
    pub fn timeout(&self, name: i32) -> Option<Nanos> {
        let (fields, _) = self.0.get(&(SOL_SOCKET, name))?.as_chunks();
        let seconds = u64::try_from(i64::from_ne_bytes(fields[0])).ok()?;
        let microseconds = u64::try_from(i64::from_ne_bytes(fields[1])).ok()?;

        let fraction = microseconds.saturating_mul(MICROSECOND);
        let timeout = seconds.saturating_mul(SECOND).saturating_add(fraction);
        (timeout > 0).then_some(timeout)
    }

    /// Returns the value of a TCP option, or 0 if it is negative.
    fn tcp_number(&self, name: i32) -> u64 {
        let value = self.get(IPPROTO_TCP, name).expect("the option exists");
        u64::try_from(decode(&value)).unwrap_or(0)
    }

    /// Returns the times after which a TCP connection with these options gives up on its peer.
    pub(super) fn tcp_timeouts(&self) -> Timeouts {
        let keepalive = Keepalive {
            idle: self.tcp_number(TCP_KEEPIDLE) * SECOND,
            interval: self.tcp_number(TCP_KEEPINTVL) * SECOND,
            probes: self.tcp_number(TCP_KEEPCNT),
        };
        let user = self.tcp_number(TCP_USER_TIMEOUT) * MILLISECOND;

        // Linux waits a second for its first attempt to connect, and twice as long for each retry.
        let mut connect = 0;
        let mut backoff = SECOND;
        for _ in 0..=self.tcp_number(TCP_SYNCNT) {
            connect += backoff;
            backoff = (2 * backoff).min(MAX_CONNECT_BACKOFF);
        }

        Timeouts {
            connect,
            keepalive: self.is_enabled(SOL_SOCKET, SO_KEEPALIVE).then_some(keepalive),
            user: (user > 0).then_some(user),
            closed: self.tcp_number(TCP_LINGER2) * SECOND,
        }
    }

    /// Returns whether closing the socket resets its connection.
    pub fn aborts_on_close(&self) -> bool {
        let Some(linger) = self.0.get(&(SOL_SOCKET, SO_LINGER)) else { return false };
        let (is_enabled, seconds) = linger.split_at(size_of::<i32>());
        decode(is_enabled) != 0 && decode(seconds) == 0
    }
}

fn encode(number: i32) -> Vec<u8> {
    number.to_ne_bytes().to_vec()
}

/// Returns the integer at the start of an option's value. Every stored value has one.
fn decode(value: &[u8]) -> i32 {
    i32::from_ne_bytes(*value.first_chunk().expect("the value has been padded"))
}
