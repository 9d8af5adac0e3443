//! Client sessions, which make retried requests take effect at most once (*thesis §6.3*).
//!
//! Each session stores the sequence number and result of its latest request. When a retry of that
//! request is applied, the stored result is returned and the operation is not executed again.
//!
//! The table is part of the replicated state. It changes only when entries are applied, and
//! eviction is based on log indexes instead of time, so all nodes have the same table at the same
//! index.

use std::collections::BTreeMap;

use squall_system::{Digest, Output, Refusal, SessionSeq};

use crate::codec::{Reader, encode_into, put_bytes, put_varint};

/// The table of open client sessions, with least-recently-used eviction.
pub struct Sessions {
    max_sessions: u64,
    table: BTreeMap<u64, Session>,
    /// The wrapping sum of [`session_digest`] over `table`.
    digest: u64,
}

struct Session {
    /// The index of the last entry that used this session.
    last_used: u64,
    /// The sequence number of the last executed request, or 0 for none.
    seq: u64,
    /// The log index at which the session's last request was executed.
    index: u64,
    /// The result of the session's last executed request.
    output: Output,
    /// The digest of the other fields and the session's ID.
    digest: u64,
}

/// The session table's decision on whether to execute a request.
pub enum DedupDecision {
    /// The request is new. Execute it, then pass the result to [`Sessions::record_result`].
    Fresh,
    /// The request is a retry of one that was already executed.
    Duplicate {
        /// The log index at which the request was first executed.
        index: u64,
        /// The result of the first execution.
        answer: Output,
    },
    /// The request must not be executed, because its session has expired or a later request in that
    /// session has already been executed.
    Refused(Refusal),
}

impl Sessions {
    /// Creates an empty table that holds at most `max_sessions` sessions. A `max` of 0 is treated as 1.
    pub fn new(max_sessions: u64) -> Self {
        Sessions { max_sessions: max_sessions.max(1), table: BTreeMap::new(), digest: 0 }
    }

    /// Opens a session whose ID is the log index `index`. Evicts the least recently used session if
    /// the table is full.
    pub fn open(&mut self, index: u64) {
        let before = self.table.len() as u64;
        if self.table.len() as u64 >= self.max_sessions {
            let oldest = self.table.iter().min_by_key(|(_, session)| session.last_used);
            let id = *oldest.expect("a full table is not empty").0;
            let expired = self.table.remove(&id).expect("the session was just found");
            self.digest = self.digest.wrapping_sub(expired.digest);
        }
        let is_consistent = !self.table.is_empty() || self.digest == 0;
        assert!(is_consistent, "the session table is empty but has digest {:x}", self.digest);

        self.insert(
            index,
            Session { last_used: index, seq: 0, index: 0, output: Output::Done, digest: 0 },
        );

        // A snapshot from a node with a higher limit may already have exceeded ours.
        let open = self.table.len() as u64;
        let max_sessions = self.max_sessions.max(before);
        assert!(open <= max_sessions, "{open} open sessions exceed the limit of {max_sessions}");
    }

    /// Decides whether the request at log index `index` is new, is a retry, or must be refused.
    /// Unless the request is refused, this also marks its session as recently used.
    pub fn check_duplicate(&mut self, index: u64, request: SessionSeq) -> DedupDecision {
        let id = request.session;
        let Some(session) = self.table.get_mut(&id) else {
            return DedupDecision::Refused(Refusal::SessionExpired);
        };
        if request.seq < session.seq || request.seq == 0 {
            return DedupDecision::Refused(Refusal::Superseded);
        }

        let old = session.digest;
        let used = session.last_used;
        assert!(
            used <= index,
            "session {id} was used at index {index}, which precedes its previous use at \
                 index {used}"
        );
        session.last_used = index;
        session.digest = session_digest(id, session);
        self.digest = self.digest.wrapping_sub(old).wrapping_add(session.digest);

        if request.seq == session.seq {
            return DedupDecision::Duplicate {
                index: session.index,
                answer: session.output.clone(),
            };
        }
        DedupDecision::Fresh
    }

    /// Stores the result of a [`DedupDecision::Fresh`] request that was executed at log index
    /// `index`.
    ///
    /// # Panics
    ///
    /// Panics if the request was not classified as fresh.
    pub fn record_result(&mut self, index: u64, request: SessionSeq, answer: Output) {
        let id = request.session;
        let session = self.table.get_mut(&id).expect("the request was admitted");

        let seq = request.seq;
        let last = session.seq;
        assert!(seq > last, "session {id} executed request {seq} after request {last}");
        let used = session.last_used;
        assert!(
            used <= index,
            "session {id} recorded a result at index {index}, which precedes its previous \
                 use at index {used}"
        );

        let old = session.digest;
        *session = Session { last_used: index, seq, index, output: answer, digest: 0 };
        session.digest = session_digest(id, session);
        self.digest = self.digest.wrapping_sub(old).wrapping_add(session.digest);
    }

    /// Returns a digest of the table.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Appends the encoded table to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.table.len() as u64);
        for (id, session) in &self.table {
            encode_into(out, &[*id, session.last_used, session.seq, session.index]);
            encode_output(&session.output, out);
        }
    }

    /// Decodes a table written by [`Sessions::encode`]. Returns `None` if the input is invalid.
    pub fn decode(max_sessions: u64, reader: &mut Reader) -> Option<Sessions> {
        let mut sessions = Sessions::new(max_sessions);
        for _ in 0..reader.read_u64()? {
            let [id, used, seq, index] = reader.read::<[u64; 4]>()?;
            let answer = decode_output(reader)?;
            sessions.insert(id, Session { last_used: used, seq, index, output: answer, digest: 0 });
        }
        Some(sessions)
    }

    fn insert(&mut self, id: u64, mut session: Session) {
        session.digest = session_digest(id, &session);
        self.digest = self.digest.wrapping_add(session.digest);
        let before = self.table.insert(id, session);
        assert!(before.is_none(), "session {id} already exists");
    }
}

fn session_digest(id: u64, session: &Session) -> u64 {
    let digest = Digest::new()
        .add_u64(id)
        .add_u64(session.last_used)
        .add_u64(session.seq)
        .add_u64(session.index)
        .add_u64(1);
    match &session.output {
        Output::Done => digest.add_u64(0),
        Output::Swapped(swapped) => digest.add_u64(1 + u64::from(*swapped)),
        Output::Value(None) => digest.add_u64(3),
        Output::Value(Some(value)) => digest.add_u64(4).add_bytes(value),
    }
    .finish()
}

fn encode_output(answer: &Output, out: &mut Vec<u8>) {
    match answer {
        Output::Done => out.push(0),
        Output::Swapped(swapped) => out.push(1 + u8::from(*swapped)),
        Output::Value(None) => out.push(3),
        Output::Value(Some(value)) => {
            out.push(4);
            put_bytes(out, value);
        }
    }
}

fn decode_output(reader: &mut Reader) -> Option<Output> {
    Some(match reader.read_u8()? {
        0 => Output::Done,
        1 => Output::Swapped(false),
        2 => Output::Swapped(true),
        3 => Output::Value(None),
        4 => Output::Value(Some(reader.read_bytes()?)),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(session: u64, seq: u64) -> SessionSeq {
        SessionSeq { session, seq }
    }

    #[test]
    fn retry_returns_cached_result_and_older_request_is_refused() {
        let mut sessions = Sessions::new(8);
        sessions.open(5);
        assert!(matches!(sessions.check_duplicate(6, request(5, 1)), DedupDecision::Fresh));
        sessions.record_result(6, request(5, 1), Output::Swapped(true));
        let DedupDecision::Duplicate { index: 6, answer } =
            sessions.check_duplicate(7, request(5, 1))
        else {
            panic!("expected the retry to be recognized as a duplicate");
        };
        assert_eq!(answer, Output::Swapped(true));
        assert!(matches!(sessions.check_duplicate(8, request(5, 3)), DedupDecision::Fresh));
        sessions.record_result(8, request(5, 3), Output::Done);
        let refused = sessions.check_duplicate(9, request(5, 1));
        assert!(matches!(refused, DedupDecision::Refused(Refusal::Superseded)));
        let refused = sessions.check_duplicate(9, request(4, 1));
        assert!(matches!(refused, DedupDecision::Refused(Refusal::SessionExpired)));
    }

    #[test]
    fn least_recently_used_session_is_evicted() {
        let mut sessions = Sessions::new(2);
        sessions.open(1);
        sessions.open(2);
        sessions.check_duplicate(3, request(1, 1));
        sessions.open(4);
        let refused = sessions.check_duplicate(5, request(2, 1));
        assert!(matches!(refused, DedupDecision::Refused(Refusal::SessionExpired)));
        assert!(matches!(sessions.check_duplicate(6, request(1, 1)), DedupDecision::Fresh));
    }

    #[test]
    fn table_round_trips_with_same_digest() {
        let mut sessions = Sessions::new(8);
        for (index, answer) in [Output::Done, Output::Value(None), Output::Value(Some("v".into()))]
            .into_iter()
            .enumerate()
        {
            let id = 1 + 2 * index as u64;
            sessions.open(id);
            sessions.record_result(id + 1, request(id, 1), answer);
        }
        let mut out = Vec::new();
        sessions.encode(&mut out);
        let read = Sessions::decode(8, &mut Reader::new(out.clone().into())).unwrap();
        assert_eq!(read.digest(), sessions.digest());
        let mut again = Vec::new();
        read.encode(&mut again);
        assert_eq!(out, again);
    }
}
