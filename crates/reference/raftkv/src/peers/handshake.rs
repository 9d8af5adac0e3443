//! The handshake with which two nodes authenticate each other before exchanging any other frames.
//!
//! ```text
//! acceptor                                                                    dialer
//!    | CHALLENGE  version, nonce A                                              |
//!    | -----------------------------------------------------------------------> |
//!    | HELLO  from, to, nonce D, disk id, cluster id, cluster name,             |
//!    |        founders, peer URL, client URL, proof                             |
//!    | <----------------------------------------------------------------------- |
//!    | RESPONSE  admission, report, client URL, proof                           |
//!    | or REFUSAL  reason                                                       |
//!    | -----------------------------------------------------------------------> |
//! ```
//!
//! `HELLO` and `RESPONSE` are JSON objects followed by the proof. A release may add optional fields
//! to them without changing the version, so that a cluster can be upgraded one node at a time.
//!
//! A node in its [first start](crate::first_start) has no cluster ID. It only performs the handshake
//! to get the peer's report, and no connection from or to it stays open.
//!
//! A proof is an HMAC-SHA-256, keyed with the shared token, of both nonces and the rest of the
//! frame. The token is never transmitted, proofs cannot be replayed, and each side learns that the
//! other has the token. Without `--token-file`, both sides use an empty token.
//!
//! A `REFUSAL` is not authenticated, so the dialer only logs it. Any decision that can make the
//! dialer halt is an [`Admission`] in an authenticated `RESPONSE`.
//!
//! Later frames are not authenticated, so use TLS if an attacker can tamper with the traffic.

use ring::hmac;
use serde::{Deserialize, Serialize};
use squall_system::NodeId;
use tokio::io::WriteHalf;

use super::admission::{self, Admission, Caller, PeerRecords};
use super::{Connection, Stream};
use crate::cluster_id::{ClusterId, Founders};
use crate::random::random_bytes;
use crate::report::{Invitation, Report};
use crate::wire::{self, ConnectionError};

use crate::shared::{ExpulsionReason, SharedState};
use crate::url::Url;

/// The version of the peer protocol.
const VERSION: u8 = 5;
const NONCE_BYTES: usize = 32;
const PROOF_BYTES: usize = 32;

type Nonce = [u8; NONCE_BYTES];

/// The reason a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    /// The connection failed, or the peer sent an invalid frame.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// The peer has not completed the handshake in time.
    #[error("handshake timed out")]
    TimedOut,
    /// This node rejected the peer, for example because it lacks the token.
    #[error("{0}")]
    Rejected(String),
    /// The peer rejected this node, for the given reason.
    #[error("rejected by the peer: {0}")]
    Refused(String),
    /// The peer no longer accepts this node as a member.
    #[error("rejected by the peer: {}", match .0 {
        ExpulsionReason::Removed => "this node was removed from the cluster",
        ExpulsionReason::LostDisk => "the peer has recorded a different disk id for this node",
    })]
    Expelled(ExpulsionReason),
    /// The peer belongs to a different cluster. The string explains how to fix the mismatch.
    #[error("{0}")]
    Foreign(String),
}

impl From<std::io::Error> for HandshakeError {
    fn from(error: std::io::Error) -> Self {
        HandshakeError::Connection(error.into())
    }
}

/// The first handshake frame sent by the node that opened the connection.
#[derive(Serialize, Deserialize)]
struct Hello {
    from: NodeId,
    to: NodeId,
    nonce: Nonce,
    #[serde(flatten)]
    caller: Caller,
    cluster: String,
    peer: String,
    client: String,
    /// The founders of the sender's cluster, for a recipient that is joining.
    founders: Option<Founders>,
}

/// A peer's answer to a node in its first start.
pub(crate) enum Answer {
    /// The peer's report. If this node is joining, the peer has also registered its disk.
    Report(Report),
    /// This node is joining, but has no invitation from the peer's cluster.
    NotRegistered,
    /// The peer doesn't accept this node as a member.
    Expelled(ExpulsionReason),
}

/// Performs the handshake on an outgoing connection, and records the peer's client URL.
pub(super) async fn dial(
    shared: &SharedState,
    to: NodeId,
    stream: Stream,
) -> Result<Connection, HandshakeError> {
    let (response, (mut reader, writer)) = greet(shared, to, None, stream).await?;
    let report = response.report;
    match response.admission {
        Admission::Foreign => Err(HandshakeError::Foreign(foreign(shared, to, report.cluster_id))),
        // A peer on an unexpected disk has no authority to expel this node. Otherwise one stale data
        // directory could make every healthy member halt.
        _ if shared.address_book(|book| book.has_lost_disk(to, report.disk)) => {
            Err(HandshakeError::Rejected(lost_disk(to)))
        }
        Admission::Expelled(why) => Err(HandshakeError::Expelled(why)),
        Admission::NotJoined => {
            Err(HandshakeError::Rejected("the peer has yet to complete its first start".into()))
        }
        Admission::Accepted => {
            reader.mark_authenticated();
            shared.update_address_book(|book| book.record_client_url(to, response.client));
            Ok((reader, writer))
        }
    }
}

/// Performs the handshake for a node in its first start, and closes the connection.
pub(super) async fn ask(
    shared: &SharedState,
    to: NodeId,
    stream: Stream,
) -> Result<Answer, HandshakeError> {
    let joining = shared.invitation.get().map(|invitation| invitation.cluster_id);
    let (response, _) = greet(shared, to, joining, stream).await?;
    let HelloResponse { admission, report, .. } = response;
    if let Admission::Expelled(why) = admission {
        return Ok(Answer::Expelled(why));
    }

    let is_registered = joining.is_some() && report.cluster_id == joining;
    if shared.settings.is_joining && !is_registered {
        return Ok(Answer::NotRegistered);
    }
    Ok(Answer::Report(report))
}

/// Answers the peer's challenge with a [`Hello`], and returns its authenticated response.
async fn greet(
    shared: &SharedState,
    to: NodeId,
    joining: Option<ClusterId>,
    stream: Stream,
) -> Result<(HelloResponse, Connection), HandshakeError> {
    let (mut reader, mut writer) = super::split(stream);
    let settings = &shared.settings;

    let (kind, challenge) = reader.next().await?;
    let malformed = || {
        HandshakeError::Rejected(
            "invalid handshake; the peer is not a compatible raftkv node".into(),
        )
    };
    let (theirs, version) = match *challenge {
        [version, ref nonce @ ..] if kind == wire::CHALLENGE => (Nonce::try_from(nonce), version),
        _ => return Err(malformed()),
    };
    let theirs = theirs.map_err(|_| malformed())?;
    if version != VERSION {
        let reason = format!(
            "the peer uses protocol version {version}, but this node uses version {VERSION}"
        );
        return Err(HandshakeError::Rejected(reason));
    }

    let own = shared.report();
    let hello = Hello {
        from: settings.id,
        to,
        nonce: random_bytes(),
        caller: Caller { disk: own.disk, cluster_id: own.cluster_id, joining },
        cluster: settings.cluster_name.clone(),
        peer: settings.own_url().to_string(),
        client: settings.client_url.clone(),
        founders: own.founders,
    };
    let proofs = Proofs::new(&settings.token, theirs, hello.nonce);
    send(&mut writer, wire::HELLO, &proofs.sign(b"dial", &hello)).await?;

    let (kind, response) = reader.next().await?;
    if kind == wire::REFUSAL {
        return Err(HandshakeError::Refused(String::from_utf8_lossy(&response).into_owned()));
    }
    if kind != wire::RESPONSE {
        return Err(malformed());
    }
    let (content, proof) = response.split_last_chunk::<PROOF_BYTES>().ok_or_else(malformed)?;
    if !proofs.verify(b"accept", content, proof) {
        return Err(HandshakeError::Rejected("the peer's token is wrong or missing".into()));
    }

    let response = serde_json::from_slice(content).map_err(|_| malformed())?;
    Ok((response, (reader, writer)))
}

/// The accepting node's authenticated response to a [`Hello`].
#[derive(Serialize, Deserialize)]
struct HelloResponse {
    admission: Admission,
    #[serde(flatten)]
    report: Report,
    client: String,
}

/// Performs the handshake on an incoming connection, and records the peer's addresses. Returns the
/// peer's node ID and the ID of its data directory, or `None` if either node is in its first start.
pub(super) async fn accept(
    shared: &SharedState,
    stream: Stream,
) -> Result<Option<((NodeId, u64), Connection)>, HandshakeError> {
    let (mut reader, mut writer) = super::split(stream);
    let settings = &shared.settings;

    let ours = random_bytes();
    send(&mut writer, wire::CHALLENGE, &[&[VERSION], &ours[..]].concat()).await?;

    let (kind, message) = reader.next().await?;
    let decided = authenticate(shared, ours, kind, &message).and_then(|(hello, url, proofs)| {
        let admission = admit(shared, &hello, &url)?;
        Ok((hello, proofs, admission))
    });
    let (hello, proofs, admission) = match decided {
        Ok(decided) => decided,
        Err(reason) => {
            send(&mut writer, wire::REFUSAL, reason.as_bytes()).await?;
            return Err(HandshakeError::Rejected(reason));
        }
    };

    let client = settings.client_url.clone();
    let response = HelloResponse { admission, report: shared.report(), client };
    send(&mut writer, wire::RESPONSE, &proofs.sign(b"accept", &response)).await?;

    let from = hello.from;
    Err(HandshakeError::Rejected(match admission {
        Admission::Accepted => {
            reader.mark_authenticated();
            return Ok(Some(((from, hello.caller.disk), (reader, writer))));
        }
        Admission::NotJoined => return Ok(None),
        Admission::Expelled(ExpulsionReason::Removed) => {
            format!("node {from} was removed from the cluster")
        }
        Admission::Expelled(ExpulsionReason::LostDisk) => lost_disk(from),
        Admission::Foreign => {
            foreign(shared, from, hello.caller.cluster_id.or(hello.caller.joining))
        }
    }))
}

/// Decides whether to accept an authenticated peer at `url`, and records what its hello reveals.
///
/// # Errors
///
/// Fails if the disk ID of a joining peer can't be synced.
fn admit(shared: &SharedState, hello: &Hello, url: &Url) -> Result<Admission, String> {
    let Some(ours) = shared.cluster_id() else {
        accept_invitation(shared, hello, url);
        return Ok(Admission::NotJoined);
    };

    let Hello { from, caller, .. } = *hello;
    let registered_disk = shared.directory().meta().registered_disks.get(&from).copied();
    let records = shared.address_book(|book| PeerRecords {
        committed_disk: book.disk_id(from),
        registered_disk,
        is_removed: book.is_removed(from),
    });

    let admission = admission::decide(ours, caller, records);
    if admission == Admission::Accepted {
        shared.remember_url(from, url);
        shared.update_address_book(|book| book.record_hello(from, url, &hello.client));
    } else if admission == Admission::NotJoined && caller.joining.is_some() {
        shared.directory().register_disk(from, caller.disk)?;
    }
    Ok(admission)
}

/// Picks the cluster that a joining node will join, which is that of the first member to connect.
fn accept_invitation(shared: &SharedState, hello: &Hello, url: &Url) {
    let Some(cluster_id) = hello.caller.cluster_id else { return };
    if !shared.settings.is_joining {
        return;
    }

    let founders = hello.founders.clone();
    let invitation = shared.invitation.get_or_init(|| Invitation { cluster_id, founders });
    if invitation.cluster_id == cluster_id {
        shared.update_address_book(|book| book.record_hello(hello.from, url, &hello.client));
    }
}

/// Describes a cluster ID mismatch with `peer`, and how to resolve it.
fn foreign(shared: &SharedState, peer: NodeId, theirs: Option<ClusterId>) -> String {
    let ours = ClusterId::to_bits(shared.cluster_id());
    let theirs = ClusterId::to_bits(theirs);
    format!(
        "cluster id mismatch: node {peer} belongs to cluster {theirs:016x}, but this node \
         belongs to {ours:016x}. Stop the node whose data directory is left over from another \
         cluster. If it should be a member of this one, move that directory away, and add the node \
         under a new id"
    )
}

/// Parses a connecting peer's first handshake frame and its peer URL. Verifies the HMAC, the
/// cluster name and the node IDs.
fn authenticate(
    shared: &SharedState,
    ours: Nonce,
    kind: u8,
    message: &[u8],
) -> Result<(Hello, Url, Proofs), String> {
    const INVALID: &str = "invalid or incompatible handshake";
    let settings = &shared.settings;

    if kind != wire::HELLO {
        return Err(INVALID.into());
    }
    let (content, proof) = message.split_last_chunk::<PROOF_BYTES>().ok_or(INVALID)?;
    let hello: Hello = serde_json::from_slice(content).map_err(|_| INVALID)?;
    let url = Url::parse(&hello.peer).map_err(|_| INVALID)?;

    let proofs = Proofs::new(&settings.token, ours, hello.nonce);
    if !proofs.verify(b"dial", content, proof) {
        return Err("wrong or missing token".into());
    }

    if hello.cluster != settings.cluster_name {
        let ours = &settings.cluster_name;
        return Err(format!("this node belongs to cluster \"{ours}\", not \"{}\"", hello.cluster));
    }
    if hello.to != settings.id {
        return Err(format!(
            "wrong node: this is node {}, but the connection was meant for node {}",
            settings.id, hello.to
        ));
    }
    if hello.from == settings.id || !(1..=squall_system::NodeSet::MAX).contains(&hello.from) {
        return Err(format!("node {} cannot be a peer of node {}", hello.from, settings.id));
    }
    Ok((hello, url, proofs))
}

fn lost_disk(id: NodeId) -> String {
    format!(
        "node {id} has a different disk id than before, which means that it has lost its vote \
         and log"
    )
}

async fn send(writer: &mut WriteHalf<Stream>, kind: u8, content: &[u8]) -> std::io::Result<()> {
    let mut out = Vec::with_capacity(content.len() + 16);
    wire::begin_frame(&mut out, kind);
    out.extend_from_slice(content);
    wire::finish_frame(&mut out, 0);
    wire::write(writer, &out).await
}

/// Creates and verifies the HMACs with which both sides of a handshake prove that they know the
/// shared token.
struct Proofs {
    key: hmac::Key,
    /// The nonce of the accepting node, followed by that of the connecting node.
    nonces: [Nonce; 2],
}

impl Proofs {
    fn new(token: &[u8], accepting: Nonce, dialing: Nonce) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, token);
        Proofs { key, nonces: [accepting, dialing] }
    }

    fn signed(&self, role: &[u8], content: &[u8]) -> Vec<u8> {
        [role, b"\0", &self.nonces[0], &self.nonces[1], content].concat()
    }

    /// Encodes `message`, and appends an HMAC that proves knowledge of the shared token.
    fn sign(&self, role: &[u8], message: &impl Serialize) -> Vec<u8> {
        let content = serde_json::to_vec(message).expect("handshake messages are valid JSON");
        [&content, hmac::sign(&self.key, &self.signed(role, &content)).as_ref()].concat()
    }

    fn verify(&self, role: &[u8], content: &[u8], proof: &[u8]) -> bool {
        hmac::verify(&self.key, &self.signed(role, content), proof).is_ok()
    }
}
