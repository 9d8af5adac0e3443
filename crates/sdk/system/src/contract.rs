//! What a system demands of its world, and what it offers to its users.
//!
//! A simulated world does nothing that the contract rules out, whatever a scenario says, and
//! reports what it left out. So a system is not blamed for breaking what it never promised.
//!
//! An adapter names only what differs from [`Contract::LEAST`]: `Contract { capabilities:
//! Capabilities { cas: true, ..Capabilities::NONE }, ..Contract::LEAST }`.

use crate::SettingsSupport;

/// The whole contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contract {
    /// What the messages between nodes may suffer.
    pub link: LinkContract,
    /// What a node must find after a restart.
    pub restart: RestartContract,
    /// What users may request.
    pub capabilities: Capabilities,
    /// The fewest voters that can found a cluster, from 1. A scenario with fewer gets this many.
    pub voters_min: u64,
    /// How the system names its files.
    pub files: FileNames,
    /// What a restart can change beside the options of `[node]`: [`crate::Setup::MEMBERS`],
    /// [`crate::Setup::RELEASE`].
    pub setup: &'static [&'static str],
    /// The node settings that the system honors, and its system-specific options.
    pub settings: SettingsSupport,
    /// An upper estimate of the number of entries in one log segment. Compacted entries stay on disk
    /// until their segment is deleted, so in long runs the checker retains this many more.
    pub segment_entries_max: u64,
}

/// What a correct transport may do to messages between nodes that run. What is sent to a node that
/// is down is lost in any case, and the sender gets a report ([`crate::Input::Link`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkContract {
    /// Messages may be lost. Otherwise a link that is cut holds them until it is whole again.
    pub loss: bool,
    /// A message may arrive more than once.
    pub duplicates: bool,
    /// Messages of one link may overtake each other.
    pub reordering: bool,
    /// The largest message that the transport takes, in bytes of [`crate::Summary::bytes`]. It
    /// refuses larger ones, which are then lost: to send one is a mistake of the system.
    pub bytes_max: u32,
}

/// What a node needs to find when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartContract {
    /// Everything that it synced before the crash.
    Durable,
    /// Nothing: a restarted node is a new one, and must come back under a new id. So no node is
    /// ended or restarted, and its disk is not read at the end.
    Volatile,
}

/// What a system offers beyond put and get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// [`crate::Op::Delete`].
    pub delete: bool,
    /// [`crate::Op::Cas`].
    pub cas: bool,
    /// [`crate::Op::Append`].
    pub append: bool,
    /// [`crate::Op::Call`].
    pub calls: Calls,
    /// Client sessions: retries take effect once. A system without them must not forward a write
    /// over links that may double it.
    pub sessions: bool,
    /// Voters can be added and removed, one at a time.
    pub membership: bool,
    /// Several changes at once, by joint consensus.
    pub joint: bool,
    /// Members that do not vote.
    pub learners: bool,
    /// Leadership can be handed over.
    pub transfer: bool,
    /// Reads served by [`crate::ReadMode::Lease`].
    pub lease_reads: bool,
    /// As long as a node runs and the cluster is whole, every request to it is answered in the
    /// end, be it by a refusal.
    pub answers: bool,
    /// A quorum whose members hear each other makes progress, even if nodes that hear only some of
    /// them disturb it (pre-vote and check-quorum; *thesis §9.6, §6.2*). Otherwise nothing is
    /// demanded while a link is cut.
    pub undisturbed: bool,
}

/// Which objects clients may call: see [`crate::Model`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Calls {
    /// None: there is a store of keys and values, and nothing else.
    None,
    /// Those of every model, beside the store.
    All,
    /// Those of this model, and there is no store: clients do nothing but call them.
    Only(&'static str),
}

/// The first letters of the paths of files, by what is in them. They show which file an effect on
/// the disk is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileNames {
    /// The log.
    pub log: &'static str,
    /// Snapshots.
    pub snapshot: &'static str,
}

impl Contract {
    /// Perfect links, no restarts, put and get.
    pub const LEAST: Contract = Contract {
        link: LinkContract::STREAMS,
        restart: RestartContract::Volatile,
        capabilities: Capabilities::NONE,
        voters_min: 1,
        files: FileNames::USUAL,
        setup: &[],
        settings: SettingsSupport::UNKNOWN,
        segment_entries_max: 2048,
    };
}

impl LinkContract {
    /// Everything may happen to a message.
    pub const DATAGRAMS: LinkContract =
        LinkContract { loss: true, duplicates: true, reordering: true, bytes_max: u32::MAX };

    /// Each message arrives once, in order.
    pub const STREAMS: LinkContract =
        LinkContract { loss: false, duplicates: false, reordering: false, bytes_max: u32::MAX };
}

impl Capabilities {
    /// Nothing but put and get.
    pub const NONE: Capabilities = Capabilities {
        delete: false,
        cas: false,
        append: false,
        calls: Calls::None,
        sessions: false,
        membership: false,
        joint: false,
        learners: false,
        transfer: false,
        lease_reads: false,
        answers: false,
        undisturbed: false,
    };

    /// Whether clients may ask for operations of this kind.
    #[must_use]
    pub fn has(&self, kind: crate::OpKind) -> bool {
        match kind {
            crate::OpKind::Get | crate::OpKind::Put => !matches!(self.calls, Calls::Only(_)),
            crate::OpKind::Delete => self.delete,
            crate::OpKind::Cas => self.cas,
            crate::OpKind::Append => self.append,
            crate::OpKind::Call => self.calls != Calls::None,
        }
    }
}

impl FileNames {
    /// `wal...` and `snap...`.
    pub const USUAL: FileNames = FileNames { log: "wal", snapshot: "snap" };
}
