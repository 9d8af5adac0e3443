//! The handshake with which two nodes authenticate each other before exchanging any other frames.
//!
//! ```text
//! acceptor                                                                    dialer
//!    | CHALLENGE  version, nonce A                                              |
//!    | -----------------------------------------------------------------------> |
//!    | HELLO  version, from, to, nonce D, disk id, cluster id, cluster name,    |
//!    |        peer URL, client URL, proof                                       |
//!    | <----------------------------------------------------------------------- |
//!    | RESPONSE  admission, disk id, cluster id, client URL, proof              |
//!    | or REFUSAL  reason                                                       |
//!    | -----------------------------------------------------------------------> |
//! ```
//!
//! A proof is an HMAC-SHA-256, keyed with the shared token, of both nonces and the rest of the
//! frame. The token is never transmitted, proofs cannot be replayed, and each side learns that the
//! other has the token. Without `--token-file`, both sides use an empty token.
//!
//! A `REFUSAL` is not authenticated, so the dialer only logs it. Any decision that can make the
//! dialer halt is an [`Admission`] in an authenticated `RESPONSE`.
//!
//! Later frames are not authenticated, so use TLS if an attacker can tamper with the traffic.

use bytes::Buf;
use ring::hmac;
use ring::rand::SecureRandom;
use squall_system::NodeId;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::wire;
use crate::cluster_id::ClusterId;
use crate::peers::wire::{ConnectionError, FrameReader};
use crate::shared::{Expulsion, Shared};
use crate::url::Url;

/// The version of the peer protocol.
const VERSION: u8 = 3;
const NONCE_BYTES: usize = 32;
const PROOF_BYTES: usize = 32;
/// The maximum length of a string in a handshake frame, in bytes.
const TEXT_BYTES_MAX: usize = 512;

type Nonce = [u8; NONCE_BYTES];

/// The reason that a handshake failed.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// The connection failed, or the peer sent an invalid frame.
    Connection(ConnectionError),
    /// This node rejected the peer, for example because it lacks the token.
    Rejected(String),
    /// The peer rejected this node, for the given reason.
    Refused(String),
    /// The peer no longer accepts this node as a member.
    Expelled(Expulsion),
    /// The peer belongs to a different cluster. The message explains the remedy.
    Foreign(String),
}

impl std::fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            HandshakeError::Connection(broken) => write!(f, "{broken}"),
            HandshakeError::Rejected(reason) | HandshakeError::Foreign(reason) => {
                write!(f, "{reason}")
            }
            HandshakeError::Refused(reason) => write!(f, "rejected by the peer: {reason}"),
            HandshakeError::Expelled(Expulsion::Removed) => {
                write!(f, "rejected by the peer: this node was removed from the cluster")
            }
            HandshakeError::Expelled(Expulsion::LostDisk) => {
                write!(f, "rejected by the peer: it recorded a different disk id for this node")
            }
        }
    }
}

impl From<ConnectionError> for HandshakeError {
    fn from(broken: ConnectionError) -> Self {
        HandshakeError::Connection(broken)
    }
}

/// The acceptor's decision about a dialer that has the token and the right cluster name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    Accepted,
    Expelled(Expulsion),
    /// The two nodes have different cluster ids.
    Foreign,
    /// The dialer is joining and has no cluster id yet. It must wait until a member dials it, because
    /// its `--cluster` flag may list nodes of a cluster that has not added it.
    NotJoined,
}

/// All admissions, indexed by their wire code.
const ADMISSIONS: [Admission; 5] = [
    Admission::Accepted,
    Admission::Expelled(Expulsion::Removed),
    Admission::Expelled(Expulsion::LostDisk),
    Admission::Foreign,
    Admission::NotJoined,
];

/// The dialer's first frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// The sender's disk id.
    pub(super) disk: u64,
    pub(super) cluster_id: Option<ClusterId>,
    pub(super) cluster: String,
    pub(super) peer: Url,
    pub(super) client: String,
}

impl Hello {
    fn content(&self, nonce: &Nonce) -> Vec<u8> {
        let mut out = vec![VERSION, self.from as u8, self.to as u8];
        out.extend_from_slice(nonce);
        out.extend_from_slice(&self.disk.to_le_bytes());
        out.extend_from_slice(&ClusterId::to_bits(self.cluster_id).to_le_bytes());
        put_text(&mut out, &self.cluster);
        put_text(&mut out, &self.peer.to_string());
        put_text(&mut out, &self.client);
        out
    }

    fn parse(mut bytes: &[u8]) -> Option<(Hello, Nonce)> {
        let (&[VERSION, from, to], rest) = bytes.split_first_chunk()? else { return None };
        bytes = rest;
        let (nonce, rest) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        let (disk, rest) = rest.split_first_chunk::<8>()?;
        let (cluster_id, rest) = rest.split_first_chunk::<8>()?;
        bytes = rest;
        let cluster = take_text(&mut bytes)?;
        let peer = Url::parse(&take_text(&mut bytes)?).ok()?;
        let client = take_text(&mut bytes)?;
        let disk = u64::from_le_bytes(*disk);
        let cluster_id = ClusterId::from_bits(u64::from_le_bytes(*cluster_id));
        let hello =
            Hello { from: from.into(), to: to.into(), disk, cluster_id, cluster, peer, client };
        bytes.is_empty().then_some((hello, *nonce))
    }
}

/// Performs the dialer's side of the handshake. Returns the peer's client URL.
pub(super) async fn dial<R, W>(
    shared: &Shared,
    to: NodeId,
    reader: &mut FrameReader<R>,
    writer: &mut W,
) -> Result<String, HandshakeError>
where
    R: tokio::io::AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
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
        disk: shared.disk,
        cluster_id: shared.cluster_id.get().copied(),
        cluster: settings.cluster_name.clone(),
        peer: settings.own_url().clone(),
        client: settings.client_url.clone(),
    };
    let ours = nonce();
    let mut content = hello.content(&ours);
    let proofs = Proofs::new(&settings.token, theirs, ours);
    proofs.sign(b"dial", &mut content);
    send(writer, wire::HELLO, &content).await?;
    let (kind, response) = reader.next().await?;
    if kind == wire::REFUSAL {
        return Err(HandshakeError::Refused(String::from_utf8_lossy(&response).into_owned()));
    }
    let parts = response.split_last_chunk::<PROOF_BYTES>().filter(|_| kind == wire::RESPONSE);
    let (content, proof) = parts.ok_or_else(malformed)?;
    if !proofs.verify(b"accept", content, proof) {
        return Err(HandshakeError::Rejected("the peer's token is wrong or missing".into()));
    }
    let response = Response::parse(content).ok_or_else(malformed)?;
    match response.admission {
        Admission::Foreign => {
            Err(HandshakeError::Foreign(foreign(shared, to, response.cluster_id)))
        }
        // A peer on an unexpected disk has no authority to expel this node. Otherwise one stale data
        // directory could make every healthy member halt.
        _ if shared.book(|book| book.has_lost_disk(to, response.disk)) => {
            Err(HandshakeError::Rejected(lost_disk(to)))
        }
        Admission::Expelled(why) => Err(HandshakeError::Expelled(why)),
        Admission::NotJoined => Err(HandshakeError::Refused(
            "this node has not joined yet; add it with `raftkv conf add`, and the members will \
             connect to it"
                .into(),
        )),
        Admission::Accepted => {
            reader.trust();
            Ok(response.client)
        }
    }
}

/// The acceptor's authenticated response to a [`Hello`].
struct Response {
    admission: Admission,
    disk: u64,
    cluster_id: Option<ClusterId>,
    client: String,
}

impl Response {
    fn content(&self) -> Vec<u8> {
        let code = ADMISSIONS.iter().position(|known| *known == self.admission);
        let mut out = vec![code.expect("every admission has a wire code") as u8];
        out.extend_from_slice(&self.disk.to_le_bytes());
        out.extend_from_slice(&ClusterId::to_bits(self.cluster_id).to_le_bytes());
        put_text(&mut out, &self.client);
        out
    }

    fn parse(mut bytes: &[u8]) -> Option<Response> {
        let admission = *ADMISSIONS.get(usize::from(bytes.try_get_u8().ok()?))?;
        let disk = bytes.try_get_u64_le().ok()?;
        let cluster_id = ClusterId::from_bits(bytes.try_get_u64_le().ok()?);
        Some(Response { admission, disk, cluster_id, client: take_text(&mut bytes)? })
    }
}

/// Performs the acceptor's side of the handshake. Returns the peer's hello.
pub(super) async fn accept<R, W>(
    shared: &Shared,
    reader: &mut FrameReader<R>,
    writer: &mut W,
) -> Result<Hello, HandshakeError>
where
    R: tokio::io::AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let settings = &shared.settings;
    let ours = nonce();
    let mut challenge = vec![VERSION];
    challenge.extend_from_slice(&ours);
    send(writer, wire::CHALLENGE, &challenge).await?;
    let (kind, message) = reader.next().await?;
    let (content, proof) = match message.split_last_chunk::<PROOF_BYTES>() {
        Some(parts) if kind == wire::HELLO => parts,
        _ => return Err(refuse(writer, "invalid or incompatible handshake".into()).await),
    };
    let Some((hello, theirs)) = Hello::parse(content) else {
        return Err(refuse(writer, "invalid or incompatible handshake".into()).await);
    };
    let proofs = Proofs::new(&settings.token, ours, theirs);
    if !proofs.verify(b"dial", content, proof) {
        return Err(refuse(writer, "wrong or missing token".into()).await);
    }
    if let Some(reason) = refusal(shared, &hello) {
        return Err(refuse(writer, reason).await);
    }
    let admission = admit(shared, &hello);
    let (cluster_id, client) = (shared.cluster_id.get().copied(), settings.client_url.clone());
    let mut response = Response { admission, disk: shared.disk, cluster_id, client }.content();
    proofs.sign(b"accept", &mut response);
    send(writer, wire::RESPONSE, &response).await?;
    let from = hello.from;
    Err(HandshakeError::Rejected(match admission {
        Admission::Accepted => {
            reader.trust();
            return Ok(hello);
        }
        Admission::Expelled(Expulsion::Removed) => {
            format!("node {from} was removed from the cluster")
        }
        Admission::Expelled(Expulsion::LostDisk) => lost_disk(from),
        Admission::Foreign => foreign(shared, from, hello.cluster_id),
        Admission::NotJoined => format!("node {from} has not joined the cluster yet"),
    }))
}

/// Decides whether to accept an authenticated dialer. A joining acceptor adopts its cluster id.
fn admit(shared: &Shared, hello: &Hello) -> Admission {
    // Node ids mean nothing across clusters, so only a possible former member can be expelled. A
    // wiped member has either no cluster id or the one that it derived from the flags again.
    let may_be_former_member = hello.cluster_id.is_none_or(|theirs| {
        shared.cluster_id.get() == Some(&theirs) || theirs == shared.settings.bootstrap_id()
    });
    if may_be_former_member && let Some(why) = shared.expulsion(hello.from, hello.disk) {
        return Admission::Expelled(why);
    }
    match hello.cluster_id {
        None => Admission::NotJoined,
        Some(theirs) if *shared.cluster_id.get_or_init(|| theirs) == theirs => Admission::Accepted,
        Some(_) => Admission::Foreign,
    }
}

/// Describes a cluster id mismatch with `peer`, and how to resolve it.
fn foreign(shared: &Shared, peer: NodeId, theirs: Option<ClusterId>) -> String {
    let [ours, theirs] = [shared.cluster_id.get().copied(), theirs].map(ClusterId::to_bits);
    format!(
        "cluster id mismatch: node {peer} belongs to cluster {theirs:016x}, but this node belongs \
         to {ours:016x}. The data directories were not bootstrapped together with the same \
         --cluster list. Start the node whose directory is left over from another cluster on an \
         empty directory; if it was ever a member of this one, remove it and add it under a new id"
    )
}

/// Returns the reason, if any, for rejecting a peer that has the correct token.
fn refusal(shared: &Shared, hello: &Hello) -> Option<String> {
    let settings = &shared.settings;
    if hello.cluster != settings.cluster_name {
        let ours = &settings.cluster_name;
        return Some(format!("this is cluster \"{ours}\", not \"{}\"", hello.cluster));
    }
    if hello.to != settings.id {
        return Some(format!("this is node {}, not {}", settings.id, hello.to));
    }
    if hello.from == settings.id || !(1..=squall_system::NodeSet::MAX).contains(&hello.from) {
        return Some(format!("node {} cannot be a peer of node {}", hello.from, settings.id));
    }
    None
}

fn lost_disk(id: NodeId) -> String {
    format!("node {id} has a different disk id than before, so it has lost its vote and log")
}

async fn refuse<W: AsyncWrite + Unpin>(writer: &mut W, reason: String) -> HandshakeError {
    match send(writer, wire::REFUSAL, reason.as_bytes()).await {
        Ok(()) => HandshakeError::Rejected(reason),
        Err(failure) => failure,
    }
}

async fn send<W>(writer: &mut W, kind: u8, content: &[u8]) -> Result<(), HandshakeError>
where
    W: AsyncWrite + Unpin,
{
    let mut out = Vec::with_capacity(content.len() + 16);
    wire::begin(&mut out, kind);
    out.extend_from_slice(content);
    wire::seal(&mut out, 0);
    let closed = |error| HandshakeError::Connection(ConnectionError::Closed(error));
    writer.write_all(&out).await.map_err(closed)?;
    writer.flush().await.map_err(closed)
}

fn nonce() -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    let filled = ring::rand::SystemRandom::new().fill(&mut nonce);
    filled.expect("the operating system's RNG is available");
    nonce
}

/// Creates and verifies the proofs of one handshake.
struct Proofs {
    key: hmac::Key,
    /// The acceptor's nonce, then the dialer's.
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

    /// Appends the proof of `message` to it.
    fn sign(&self, role: &[u8], message: &mut Vec<u8>) {
        let proof = hmac::sign(&self.key, &self.signed(role, message));
        message.extend_from_slice(proof.as_ref());
    }

    fn verify(&self, role: &[u8], content: &[u8], proof: &[u8]) -> bool {
        hmac::verify(&self.key, &self.signed(role, content), proof).is_ok()
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    assert!(text.len() <= TEXT_BYTES_MAX, "handshake strings are validated at startup");
    out.extend_from_slice(&(text.len() as u16).to_le_bytes());
    out.extend_from_slice(text.as_bytes());
}

fn take_text(bytes: &mut &[u8]) -> Option<String> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    let (text, rest) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
    *bytes = rest;
    (text.len() <= TEXT_BYTES_MAX).then(|| String::from_utf8(text.to_vec()).ok())?
}
