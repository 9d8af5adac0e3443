//! The handshake with which two nodes authenticate each other before exchanging any other frames.
//!
//! ```text
//! acceptor                                                                    dialer
//!    | CHALLENGE  version, nonce A                                              |
//!    | -----------------------------------------------------------------------> |
//!    | HELLO  from, to, nonce D, disk id, cluster id, cluster name,             |
//!    |        peer URL, client URL, proof                                       |
//!    | <----------------------------------------------------------------------- |
//!    | RESPONSE  admission, disk id, cluster id, client URL, proof              |
//!    | or REFUSAL  reason                                                       |
//!    | -----------------------------------------------------------------------> |
//! ```
//!
//! `HELLO` and `RESPONSE` are JSON objects followed by the proof.
//!
//! A proof is an HMAC-SHA-256, keyed with the shared token, of both nonces and the rest of the
//! frame. The token is never transmitted, proofs cannot be replayed, and each side learns that the
//! other has the token. Without `--token-file`, both sides use an empty token.
//!
//! A `REFUSAL` is not authenticated, so the dialer only logs it. Any decision that can make the
//! dialer halt is an [`HandshakeDecision`] in an authenticated `RESPONSE`.
//!
//! Later frames are not authenticated, so use TLS if an attacker can tamper with the traffic.

use ring::hmac;
use serde::{Deserialize, Serialize};
use squall_system::NodeId;
use tokio::io::WriteHalf;

use super::{Connection, Stream};
use crate::cluster_id::ClusterId;
use crate::random::random_bytes;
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

/// The accepting node's decision on whether to admit a connecting peer that has the right token and
/// cluster name.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum HandshakeDecision {
    Accepted,
    Expelled(ExpulsionReason),
    /// The two nodes have different cluster IDs.
    Foreign,
    /// The connecting node is joining and has no cluster ID yet.
    ///
    /// It must wait for a member to connect to it, because its `--cluster` flag might point to a
    /// cluster that has not added it.
    NotJoined,
}

/// The first handshake frame sent by the node that opened the connection.
#[derive(Serialize, Deserialize)]
struct Hello {
    from: NodeId,
    to: NodeId,
    nonce: Nonce,
    /// The random ID of the sender's data directory.
    disk: u64,
    cluster_id: Option<ClusterId>,
    cluster: String,
    peer: String,
    client: String,
}

/// Performs the handshake on an outgoing connection, and records the peer's client URL.
pub(super) async fn dial(
    shared: &SharedState,
    to: NodeId,
    stream: Stream,
) -> Result<Connection, HandshakeError> {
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

    let hello = Hello {
        from: settings.id,
        to,
        nonce: random_bytes(),
        disk: shared.disk,
        cluster_id: shared.cluster_id.get().copied(),
        cluster: settings.cluster_name.clone(),
        peer: settings.own_url().to_string(),
        client: settings.client_url.clone(),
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

    let response: HelloResponse = serde_json::from_slice(content).map_err(|_| malformed())?;
    match response.admission {
        HandshakeDecision::Foreign => {
            Err(HandshakeError::Foreign(foreign(shared, to, response.cluster_id)))
        }
        // A peer on an unexpected disk has no authority to expel this node. Otherwise one stale data
        // directory could make every healthy member halt.
        _ if shared.address_book(|book| book.has_lost_disk(to, response.disk)) => {
            Err(HandshakeError::Rejected(lost_disk(to)))
        }
        HandshakeDecision::Expelled(why) => Err(HandshakeError::Expelled(why)),
        HandshakeDecision::NotJoined => Err(HandshakeError::Refused(
            "this node has not joined yet; add it with `raftkv conf add`, and the members will \
             connect to it"
                .into(),
        )),
        HandshakeDecision::Accepted => {
            reader.mark_authenticated();
            shared.update_address_book(|book| book.record_client_url(to, response.client));
            Ok((reader, writer))
        }
    }
}

/// The accepting node's authenticated response to a [`Hello`].
#[derive(Serialize, Deserialize)]
struct HelloResponse {
    admission: HandshakeDecision,
    disk: u64,
    cluster_id: Option<ClusterId>,
    client: String,
}

/// Performs the handshake on an incoming connection, and records the peer's addresses. Returns the
/// peer's node ID and the ID of its data directory.
pub(super) async fn accept(
    shared: &SharedState,
    stream: Stream,
) -> Result<((NodeId, u64), Connection), HandshakeError> {
    let (mut reader, mut writer) = super::split(stream);
    let settings = &shared.settings;

    let ours = random_bytes();
    send(&mut writer, wire::CHALLENGE, &[&[VERSION], &ours[..]].concat()).await?;

    let (kind, message) = reader.next().await?;
    let (hello, url, proofs) = match authenticate(shared, ours, kind, &message) {
        Ok(authenticated) => authenticated,
        Err(reason) => {
            send(&mut writer, wire::REFUSAL, reason.as_bytes()).await?;
            return Err(HandshakeError::Rejected(reason));
        }
    };

    let admission = admit(shared, &hello);
    let cluster_id = shared.cluster_id.get().copied();
    let client = settings.client_url.clone();
    let response = HelloResponse { admission, disk: shared.disk, cluster_id, client };
    send(&mut writer, wire::RESPONSE, &proofs.sign(b"accept", &response)).await?;

    let from = hello.from;
    Err(HandshakeError::Rejected(match admission {
        HandshakeDecision::Accepted => {
            reader.mark_authenticated();
            shared.update_address_book(|book| book.record_hello(from, &url, &hello.client));
            return Ok(((from, hello.disk), (reader, writer)));
        }
        HandshakeDecision::Expelled(ExpulsionReason::Removed) => {
            format!("node {from} was removed from the cluster")
        }
        HandshakeDecision::Expelled(ExpulsionReason::LostDisk) => lost_disk(from),
        HandshakeDecision::Foreign => foreign(shared, from, hello.cluster_id),
        HandshakeDecision::NotJoined => format!("node {from} has not joined the cluster yet"),
    }))
}

/// Decides whether to accept an authenticated peer. If this node is joining and has no cluster ID
/// yet, it adopts the peer's.
fn admit(shared: &SharedState, hello: &Hello) -> HandshakeDecision {
    // Node IDs mean nothing across clusters, so only a possible former member can be expelled. A
    // wiped member has either no cluster ID or the one that it derived from the flags again.
    let may_be_former_member = hello.cluster_id.is_none_or(|theirs| {
        shared.cluster_id.get() == Some(&theirs) || theirs == shared.settings.bootstrap_id()
    });

    if may_be_former_member && let Some(why) = shared.expulsion(hello.from, hello.disk) {
        return HandshakeDecision::Expelled(why);
    }
    match hello.cluster_id {
        None => HandshakeDecision::NotJoined,
        Some(theirs) if *shared.cluster_id.get_or_init(|| theirs) == theirs => {
            HandshakeDecision::Accepted
        }
        Some(_) => HandshakeDecision::Foreign,
    }
}

/// Describes a cluster ID mismatch with `peer`, and how to resolve it.
fn foreign(shared: &SharedState, peer: NodeId, theirs: Option<ClusterId>) -> String {
    let ours = ClusterId::to_bits(shared.cluster_id.get().copied());
    let theirs = ClusterId::to_bits(theirs);
    format!(
        "cluster id mismatch: node {peer} belongs to cluster {theirs:016x}, but this node \
             belongs to {ours:016x}. The data directories were not bootstrapped together with \
             the same --cluster list. Find the node whose directory is left over from another \
             cluster, and start it on an empty directory. If that node was ever a member of this \
             cluster, remove it and add it under a new id"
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
