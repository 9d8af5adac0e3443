//! What a system asks of its host.
//!
//! Effects are performed in the order in which they were pushed, and an effect is not begun
//! before the previous one has ended. So "save before send" is a statement about a list, and a crash
//! can happen before, inside or after any item of it.

use std::convert::Infallible;

use crate::files::{DiskError, FilePath};
use crate::halt::Halt;
use crate::id::{Nanos, NodeId, RequestId};
use crate::input::Timer;
use crate::note::Note;
use crate::request::Reply;

/// One request of a system to its host.
///
/// File effects change what the operating system holds; only [`Effect::Sync`] and
/// [`Effect::SyncDir`] make a change survive a loss of power. Directories exist as soon as a path
/// names them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<M> {
    /// Writes `data` at the end of a file, creating it if it is absent.
    Append {
        /// The file.
        path: FilePath,
        /// What is written.
        data: Vec<u8>,
    },
    /// Writes `data` at `offset`, creating the file if it is absent and filling a gap with zeros.
    Write {
        /// The file.
        path: FilePath,
        /// Where, in bytes from the start.
        offset: u64,
        /// What is written.
        data: Vec<u8>,
    },
    /// Cuts a file to `len` bytes.
    Truncate {
        /// The file.
        path: FilePath,
        /// What remains, in bytes.
        len: u64,
    },
    /// Makes the content of a file durable (fsync). Not its name: see [`Effect::SyncDir`].
    Sync {
        /// The file.
        path: FilePath,
    },
    /// Gives a file another name, and replaces the file that had it.
    Rename {
        /// The old name.
        from: FilePath,
        /// The new name, in the same directory.
        to: FilePath,
    },
    /// Removes a file; removing what is absent does nothing.
    Remove {
        /// The file.
        path: FilePath,
    },
    /// Makes creations, renames and removals in a directory durable.
    SyncDir {
        /// The directory.
        dir: FilePath,
    },
    /// Performs file effects in their order while the node goes on. Their end is
    /// [`crate::Input::Completed`]. Later file effects, submitted or not, begin after it; all others
    /// do not wait. Until then the node does not see what these do.
    Submit {
        /// Names the submission in the input.
        token: u64,
        /// What is performed. The first one that fails ends the submission, and what is submitted
        /// after it fails too, until the node has taken the input.
        effects: Vec<FileEffect>,
    },
    /// A file effect that was answered before it is performed: see [`crate::DiskHandle`].
    Called(Box<Called>),
    /// Sends a message to another node.
    Send {
        /// Its receiver.
        to: NodeId,
        /// The message.
        message: M,
        /// With a token, the host reports the delivery by [`crate::Input::Delivery`].
        report: Option<u64>,
    },
    /// Answers a request. A second answer to the same request is a defect of the system.
    Reply {
        /// The request.
        request: RequestId,
        /// The answer.
        reply: Reply,
    },
    /// Arms a timer, replacing an armed timer of the same name. Durations are measured by the
    /// node's own clock, which may drift.
    SetTimer {
        /// Its name.
        timer: Timer,
        /// When it fires, from now, in nanoseconds.
        after: Nanos,
        /// Whether it fires again and again, with the same distance.
        periodic: bool,
    },
    /// Disarms a timer, if it is armed.
    CancelTimer {
        /// Its name.
        timer: Timer,
    },
    /// Something became true. Costs nothing and changes nothing.
    Note(Note),
    /// The node ends itself. Later effects are not performed.
    Halt(Halt),
}

/// An effect on files, whatever the messages of the system are.
pub type FileEffect = Effect<Infallible>;

/// A file effect with the answer that it got in advance. The host performs it in its turn, with just
/// that result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Called {
    /// What is performed.
    pub effect: FileEffect,
    /// The number under which the disk keeps what it decided.
    pub number: u64,
    /// What the disk answered, if it failed.
    pub error: Option<DiskError>,
    /// Whether the node got the answer. If not, it pushed the effect and called for another one
    /// later: then a failure is reported like that of any effect.
    pub is_answered: bool,
}

crate::named! {
    /// The kinds of effect, as traces and golden scripts name them.
    pub enum EffectKind {
        /// Writes at the end of a file.
        Append = "append",
        /// Writes at a place in a file.
        Write = "write",
        /// Cuts a file.
        Truncate = "truncate",
        /// Makes the content of a file durable.
        Sync = "sync",
        /// Gives a file another name.
        Rename = "rename",
        /// Removes a file.
        Remove = "remove",
        /// Makes the names in a directory durable.
        SyncDir = "sync-dir",
        /// Sends a message.
        Send = "send",
        /// Answers a request.
        Reply = "reply",
        /// Arms a timer.
        SetTimer = "set-timer",
        /// Disarms a timer.
        CancelTimer = "cancel-timer",
        /// Reports a fact.
        Note = "note",
        /// Ends the node.
        Halt = "halt",
        /// Hands file effects over, to be performed meanwhile.
        Submit = "submit",
    }
}

impl EffectKind {
    /// Whether it is about a file or directory.
    #[must_use]
    pub fn is_disk(self) -> bool {
        use EffectKind::{Append, Remove, Rename, Sync, SyncDir, Truncate, Write};
        matches!(self, Append | Write | Truncate | Sync | Rename | Remove | SyncDir)
    }
}

impl<M> Effect<M> {
    /// Which kind of effect it is. A called one is of its own kind.
    #[must_use]
    pub fn kind(&self) -> EffectKind {
        match self {
            Effect::Append { .. } => EffectKind::Append,
            Effect::Write { .. } => EffectKind::Write,
            Effect::Truncate { .. } => EffectKind::Truncate,
            Effect::Sync { .. } => EffectKind::Sync,
            Effect::Rename { .. } => EffectKind::Rename,
            Effect::Remove { .. } => EffectKind::Remove,
            Effect::SyncDir { .. } => EffectKind::SyncDir,
            Effect::Send { .. } => EffectKind::Send,
            Effect::Reply { .. } => EffectKind::Reply,
            Effect::SetTimer { .. } => EffectKind::SetTimer,
            Effect::CancelTimer { .. } => EffectKind::CancelTimer,
            Effect::Note(_) => EffectKind::Note,
            Effect::Halt(_) => EffectKind::Halt,
            Effect::Submit { .. } => EffectKind::Submit,
            Effect::Called(called) => called.effect.kind(),
        }
    }

    /// The name of the effect's kind.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.kind().name()
    }

    /// Whether the effect touches a file. A submission does not: its effects do.
    #[must_use]
    pub fn is_disk(&self) -> bool {
        self.kind().is_disk()
    }

    /// Whether the effect makes something durable.
    #[must_use]
    pub fn is_sync(&self) -> bool {
        match self {
            Effect::Sync { .. } | Effect::SyncDir { .. } => true,
            Effect::Called(called) => called.effect.is_sync(),
            _ => false,
        }
    }

    /// The file or directory that the effect touches; of a rename, the new name.
    ///
    /// # Panics
    ///
    /// If it touches none.
    #[must_use]
    pub fn path(&self) -> &FilePath {
        match self {
            Effect::Append { path, .. }
            | Effect::Write { path, .. }
            | Effect::Truncate { path, .. }
            | Effect::Sync { path }
            | Effect::Remove { path }
            | Effect::Rename { to: path, .. }
            | Effect::SyncDir { dir: path } => path,
            Effect::Called(called) => called.effect.path(),
            other => panic!("{} touches no file", other.name()),
        }
    }

    /// The same effect on files, free of the system's messages.
    ///
    /// # Panics
    ///
    /// If it touches no file.
    #[must_use]
    pub fn into_file(self) -> FileEffect {
        of_files(self)
    }
}

/// The same effect on files, of a system with other messages.
fn of_files<M, N>(effect: Effect<M>) -> Effect<N> {
    match effect {
        Effect::Append { path, data } => Effect::Append { path, data },
        Effect::Write { path, offset, data } => Effect::Write { path, offset, data },
        Effect::Truncate { path, len } => Effect::Truncate { path, len },
        Effect::Sync { path } => Effect::Sync { path },
        Effect::Rename { from, to } => Effect::Rename { from, to },
        Effect::Remove { path } => Effect::Remove { path },
        Effect::SyncDir { dir } => Effect::SyncDir { dir },
        Effect::Called(called) => Effect::Called(called),
        other => panic!("{} touches no file", other.name()),
    }
}

impl FileEffect {
    /// The same effect of a system with any messages.
    #[must_use]
    pub fn of_any<M>(self) -> Effect<M> {
        of_files(self)
    }
}
