//! The handshake with which two nodes authenticate each other before exchanging any other frames.
//!
//! ```text
//! acceptor                                dialer
//!    | CHALLENGE  version, nonce A          |
//!    | -----------------------------------> |
//!    |    HELLO  version, from, to, nonce D, disk, cluster, peer address, client address, proof
//!    | <----------------------------------- |
//!    | WELCOME  disk, client address, proof |   or REFUSAL  code, reason
//!    | -----------------------------------> |
//! ```
//!
//! A proof is an HMAC-SHA-256, keyed with the shared token, of both nonces and the rest of the
//! frame. The token is never transmitted, proofs cannot be replayed, and each side learns that the
//! other has the token. Without `--token-file`, both sides use an empty token.
//!
//! Later frames are not authenticated, so use TLS if an attacker can tamper with the traffic.

use ring::hmac;
use ring::rand::SecureRandom;
use squall_system::NodeId;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::wire;
use crate::peers::wire::{ConnectionError, FrameReader};
use crate::shared::{Expulsion, Shared};
use crate::url::Url;

/// The version of the peer protocol.
const VERSION: u8 = 2;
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
}

impl std::fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            HandshakeError::Connection(broken) => write!(f, "{broken}"),
            HandshakeError::Rejected(reason) => write!(f, "{reason}"),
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

const REFUSED: u8 = 1;
/// The wire code of each expulsion, and the label that its proof signs.
const EXPULSIONS: [(u8, Expulsion, &[u8]); 2] =
    [(2, Expulsion::Removed, b"removed"), (3, Expulsion::LostDisk, b"lost disk")];

/// The dialer's first frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// The sender's disk id.
    pub(super) disk: u64,
    pub(super) cluster: String,
    pub(super) peer: Url,
    pub(super) client: String,
}

impl Hello {
    fn content(&self, nonce: &Nonce) -> Vec<u8> {
        let mut out = vec![VERSION, self.from as u8, self.to as u8];
        out.extend_from_slice(nonce);
        out.extend_from_slice(&self.disk.to_le_bytes());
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
        bytes = rest;
        let cluster = take_text(&mut bytes)?;
        let peer = Url::parse(&take_text(&mut bytes)?).ok()?;
        let client = take_text(&mut bytes)?;
        let disk = u64::from_le_bytes(*disk);
        let hello = Hello { from: from.into(), to: to.into(), disk, cluster, peer, client };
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
        cluster: settings.cluster_name.clone(),
        peer: settings.own_url().clone(),
        client: settings.client_url.clone(),
    };
    let ours = nonce();
    let mut content = hello.content(&ours);
    let proofs = Proofs::new(&settings.token, theirs, ours);
    proofs.sign(b"dial", &mut content);
    send(writer, wire::HELLO, &content).await?;
    let (kind, answer) = reader.next().await?;
    match kind {
        wire::WELCOME => {
            let Some((content, proof)) = answer.split_last_chunk::<PROOF_BYTES>() else {
                return Err(malformed());
            };
            if !proofs.verify(b"accept", content, proof) {
                return Err(HandshakeError::Rejected(
                    "the peer's token is wrong or missing".into(),
                ));
            }
            let (disk, client) = content.split_first_chunk::<8>().ok_or_else(malformed)?;
            if shared.book(|book| book.has_lost_disk(to, u64::from_le_bytes(*disk))) {
                return Err(HandshakeError::Rejected(lost_disk(to)));
            }
            reader.trust();
            String::from_utf8(client.to_vec()).map_err(|_| malformed())
        }
        wire::REFUSAL => match answer.split_first() {
            Some((&REFUSED, reason)) => {
                Err(HandshakeError::Refused(String::from_utf8_lossy(reason).into_owned()))
            }
            Some((&code, proof)) => {
                let known = EXPULSIONS.iter().find(|known| known.0 == code);
                let proven = known.filter(|known| proofs.verify(known.2, b"", proof));
                Err(proven.map_or_else(malformed, |known| HandshakeError::Expelled(known.1)))
            }
            None => Err(malformed()),
        },
        _ => Err(malformed()),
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
    if let Some(why) = shared.expulsion(hello.from, hello.disk) {
        let (code, _, role) = EXPULSIONS
            .iter()
            .find(|known| known.1 == why)
            .expect("every expulsion has a wire code");
        let mut proof = Vec::new();
        proofs.sign(role, &mut proof);
        let content = [&[*code][..], &proof].concat();
        send(writer, wire::REFUSAL, &content).await?;
        return Err(HandshakeError::Rejected(match why {
            Expulsion::Removed => format!("node {} was removed from the cluster", hello.from),
            Expulsion::LostDisk => lost_disk(hello.from),
        }));
    }
    let mut welcome = shared.disk.to_le_bytes().to_vec();
    welcome.extend_from_slice(settings.client_url.as_bytes());
    proofs.sign(b"accept", &mut welcome);
    send(writer, wire::WELCOME, &welcome).await?;
    reader.trust();
    Ok(hello)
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
    let content = [&[REFUSED], reason.as_bytes()].concat();
    match send(writer, wire::REFUSAL, &content).await {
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
