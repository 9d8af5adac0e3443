//! The Raft events that a server writes to the file in `$SQUALL_RAFT_EVENTS`.
//!
//! Each line is a `raft` effect of the subprocess protocol. The events of a turn reach the simulator
//! before its packets and disk writes, so no peer sees the result of a step before the checks do.
//!
//! # Recovery
//!
//! A starting node reports `recovered`, and then an `append` for each entry on its disk. That can take
//! a server several turns, and meanwhile its log would look shorter than it is. For example, a
//! follower stores entry 9, acknowledges it and restarts. If the leader commits entry 9 when the
//! follower has only reported five entries, the commit seems to lack a quorum.
//!
//! The stream therefore holds a recovery's events back, and delivers them together. It does so at the
//! node's next event of another kind, or once the node sends data to a peer, which may acknowledge
//! the recovered entries.

use squall_subprocess::parse_raft_event;
use squall_system::{NodeId, NodeSet, RaftEvent, RaftEventKinds};

use crate::config::Config;

/// The length of the longest valid line. A real event has at most a few hundred bytes.
const MAX_LINE_BYTES: usize = 4096;

/// The limit on the events that wait for delivery, which is below the simulator's on a node's effects.
const MAX_PENDING_EVENTS: usize = 1 << 19;

/// The events of one of a node's programs, on their way to the simulator.
pub(super) struct EventStream {
    listed: RaftEventKinds,
    /// The highest node ID of the run.
    nodes: NodeId,
    /// The `conf` event that Squall reports on the server's behalf, if it does.
    supplied_conf: Option<RaftEvent>,
    is_conf_due: bool,
    unfinished_line: Vec<u8>,
    pending: Vec<RaftEvent>,
    /// The start of an unfinished recovery in `pending`.
    recovery_start: Option<usize>,
    /// The description of the first malformed line.
    error: Option<String>,
}

impl EventStream {
    pub(super) fn new(config: &Config) -> Self {
        let declared = config.description.raft_events;
        let conf = RaftEvent::Conf {
            index: 0,
            voters: config.initial_members,
            outgoing: NodeSet::EMPTY,
            learners: NodeSet::EMPTY,
        };
        EventStream {
            listed: declared.listed,
            nodes: config.nodes,
            supplied_conf: declared.supplies_conf().then_some(conf),
            is_conf_due: true,
            unfinished_line: Vec::new(),
            pending: Vec::new(),
            recovery_start: None,
            error: None,
        }
    }

    /// Accepts the bytes of one write, and returns the events that they complete.
    pub(super) fn write(&mut self, bytes: &[u8]) -> &[RaftEvent] {
        let known = self.pending.len();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.error.is_none() {
                self.error = self.extend_line(piece).err();
            }
        }
        &self.pending[known..]
    }

    fn extend_line(&mut self, piece: &[u8]) -> Result<(), String> {
        if self.unfinished_line.ends_with(b"}") && piece.starts_with(b"{") {
            return Err("two events are on one line; end each with a newline".to_owned());
        }

        self.unfinished_line.extend_from_slice(piece);
        if self.unfinished_line.len() > MAX_LINE_BYTES {
            return Err(format!("a line exceeds {MAX_LINE_BYTES} bytes; end each with a newline"));
        }
        if self.pending.len() >= MAX_PENDING_EVENTS {
            return Err(format!("there are over {MAX_PENDING_EVENTS} events at once"));
        }
        if !piece.ends_with(b"\n") {
            return Ok(());
        }

        let line = std::mem::take(&mut self.unfinished_line);
        let event = parse_raft_event(line.trim_ascii())?;
        if self.listed.contains(event.kind()) {
            squall_simulator::check_raft_event(&event, self.nodes)?;
            self.push(event);
        }
        Ok(())
    }

    fn push(&mut self, event: RaftEvent) {
        match event {
            RaftEvent::Recovered { .. } => {
                self.recovery_start = Some(self.pending.len());
                self.is_conf_due = true;
            }
            RaftEvent::Append { .. } | RaftEvent::TornTail { .. } => {}
            // The checks take any other event for the end of a recovery, so `conf` has waited too.
            _ => {
                self.recovery_start = None;
                if self.is_conf_due {
                    self.pending.extend(self.supplied_conf);
                    self.is_conf_due = false;
                }
            }
        }
        self.pending.push(event);
    }

    /// Takes the events that are due at the end of a turn, in which the node may have `sent_data` to
    /// a peer. Fails if a line was malformed.
    pub(super) fn take_due(&mut self, sent_data: bool) -> Result<Vec<RaftEvent>, String> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }

        match self.recovery_start {
            Some(start) if !sent_data => {
                self.recovery_start = Some(0);
                Ok(self.pending.drain(..start).collect())
            }
            _ => {
                self.recovery_start = None;
                Ok(std::mem::take(&mut self.pending))
            }
        }
    }
}
