//! Effects: the actions that a system asks its host to perform.
//!
//! The host executes effects in the order in which they were pushed, and finishes each one before
//! it starts the next. To persist a vote before sending it, push the write and the sync before the
//! message. A crash can occur before, during or after any effect.

use std::convert::Infallible;
use std::ops::Range;

use crate::files::{DiskError, FileKind, FilePath};
use crate::halt::Halt;
use crate::id::{Nanos, NodeId, RequestId, Timer};
use crate::raft_event::RaftEvent;
use crate::request::Reply;

/// An action that a system asks its host to perform.
///
/// File effects modify the operating system's page cache. A change is only guaranteed to survive a
/// power failure after [`Effect::Sync`] (for contents) or [`Effect::SyncDir`] (for names).
/// Missing directories are created implicitly, and are durable at once.
///
/// A read sees a queued [`Effect::Create`], [`Effect::Link`], [`Effect::Allocate`] or rename of a
/// directory only if it was made through a [`crate::DiskHandle`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<M> {
    /// Appends `data` to a file, creating the file if necessary.
    Append {
        /// The file to append to.
        path: FilePath,
        /// The bytes to append.
        data: Vec<u8>,
    },
    /// Writes `data` at `offset`, creating the file if necessary. A gap before `offset` is filled
    /// with zeros.
    Write {
        /// The file to write to.
        path: FilePath,
        /// The byte offset from the start of the file.
        offset: u64,
        /// The bytes to write.
        data: Vec<u8>,
    },
    /// Truncates a file to `len` bytes, or extends it with zeros.
    Truncate {
        /// The file to truncate.
        path: FilePath,
        /// The new length in bytes.
        len: u64,
    },
    /// Makes a file's contents durable (fsync). Its directory entry needs a separate
    /// [`Effect::SyncDir`].
    Sync {
        /// The file to sync.
        path: FilePath,
    },
    /// Makes the part of a file's contents in `range` durable, with only the metadata that is
    /// needed to read it back (fdatasync, msync or `O_DSYNC`).
    SyncData {
        /// The file to sync.
        path: FilePath,
        /// The byte offsets to sync.
        range: Range<u64>,
    },
    /// Creates an empty file, a directory or a special file under a name that is not in use.
    Create {
        /// The path of the new file.
        path: FilePath,
        /// The type of the new file.
        kind: FileKind,
        /// The permission bits, which the disk only stores.
        mode: u32,
    },
    /// Gives a file another name, which must not be in use (a hard link).
    Link {
        /// A current path.
        from: FilePath,
        /// The additional path.
        to: FilePath,
    },
    /// Sets the permission bits of a file or directory. The change is durable at once.
    SetMode {
        /// The file or directory.
        path: FilePath,
        /// The permission bits, which the disk only stores.
        mode: u32,
    },
    /// Reserves space for the first `len` bytes of a file, and extends it with zeros if it is
    /// shorter (fallocate).
    Allocate {
        /// The file to allocate.
        path: FilePath,
        /// The number of bytes to reserve.
        len: u64,
    },
    /// Renames a file or directory, replacing any file or empty directory at the destination.
    Rename {
        /// The current path.
        from: FilePath,
        /// The new path.
        to: FilePath,
    },
    /// Removes a file or an empty directory. Does nothing if it doesn't exist.
    Remove {
        /// The file to remove.
        path: FilePath,
    },
    /// Makes all file creations, renames and removals in a directory durable.
    SyncDir {
        /// The directory to sync.
        dir: FilePath,
    },
    /// Executes a batch of file effects in the background, in order, while the node keeps handling
    /// inputs.
    ///
    /// The host signals completion with [`crate::Input::Completed`]; until then, the node's reads
    /// don't reflect the batch. Later file effects wait for the batch to finish. Other effects,
    /// such as sends, do not.
    Submit {
        /// An identifier chosen by the node and returned in [`crate::Input::Completed`].
        token: u64,
        /// The file effects to execute. The first failure aborts the batch. Later batches then fail
        /// too, until the node has been notified of the failure.
        effects: Vec<FileEffect>,
    },
    /// A file effect whose success or failure has already been decided. [`crate::DiskHandle`]
    /// pushes these so that it can return a result before the operation is executed.
    Resolved(Box<ResolvedEffect>),
    /// Sends a message to another node.
    Send {
        /// The recipient.
        to: NodeId,
        /// The message to send.
        message: M,
        /// A token that requests a delivery report. If set, the host later sends the node an
        /// [`crate::Input::Delivery`] with this token, saying whether the message was delivered.
        report: Option<u64>,
    },
    /// Replies to a client request. The request must have been delivered to this incarnation of
    /// the node, and must not have been answered yet.
    Reply {
        /// The ID from [`crate::Input::Request`].
        request: RequestId,
        /// The outcome of the request.
        reply: Reply,
    },
    /// Starts a timer, replacing any running timer with the same name. Timers run on the node's
    /// local clock, which may drift.
    SetTimer {
        /// The timer's name.
        timer: Timer,
        /// The delay until the timer fires, in nanoseconds.
        after: Nanos,
        /// If true, the timer fires repeatedly at this interval, which must be at least 1 µs.
        periodic: bool,
    },
    /// Cancels a timer. Does nothing if the timer is not running. Like replacing the timer, this also
    /// withdraws a firing that the node has not handled yet.
    CancelTimer {
        /// The timer's name.
        timer: Timer,
    },
    /// Reports a Raft event to the checkers. Takes no simulated time and has no side effects.
    RaftEvent(RaftEvent),
    /// Reports that a call to the application's storage or state machine begins or returns. Takes no
    /// simulated time.
    StorageCall {
        /// The method, which must be one of [`crate::Contract::storage_methods`].
        method: &'static str,
        /// Whether the call begins, succeeds or fails.
        stage: CallStage,
    },
    /// Shuts the node down. Later effects are discarded.
    Halt(Halt),
}

crate::named! {
    /// The stage that an [`Effect::StorageCall`] reports.
    pub enum CallStage {
        /// The method is about to run.
        Begins = "begins",
        /// The method has returned successfully.
        Succeeds = "succeeds",
        /// The method has returned an error, or its caller has abandoned it.
        Fails = "fails",
    }
}

/// A file effect, independent of any system's message type.
pub type FileEffect = Effect<Infallible>;

/// A file effect whose success or failure the disk has decided in advance, so that a synchronous
/// call can return immediately.
///
/// The host executes the effect when it reaches the front of the queue, with exactly that result.
/// See [`crate::DiskHandle`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedEffect {
    /// The effect to execute.
    pub effect: FileEffect,
    /// The identifier that the disk uses to look up the predetermined outcome. Copied from
    /// [`crate::DiskOutcome`].
    pub ticket: u64,
    /// The error with which the effect will fail, if any.
    pub error: Option<DiskError>,
    /// Whether the node has already received the result as the return value of a synchronous call.
    ///
    /// This is false if the node pushed the effect directly, and a later synchronous call forced
    /// its result to be decided early. If such an effect fails, the node receives
    /// [`crate::Input::DiskFailed`] as usual.
    pub is_result_returned: bool,
}

crate::named! {
    /// The kind of an [`Effect`], without its arguments, as named in traces and golden scripts.
    pub enum EffectKind {
        /// Appends to a file.
        Append = "append",
        /// Writes to a file at an offset.
        Write = "write",
        /// Truncates a file.
        Truncate = "truncate",
        /// Makes a file's contents durable.
        Sync = "sync",
        /// Renames a file.
        Rename = "rename",
        /// Removes a file.
        Remove = "remove",
        /// Makes a directory's entries durable.
        SyncDir = "sync-dir",
        /// Sends a message.
        Send = "send",
        /// Replies to a request.
        Reply = "reply",
        /// Starts a timer.
        SetTimer = "set-timer",
        /// Cancels a timer.
        CancelTimer = "cancel-timer",
        /// Reports a Raft event.
        RaftEvent = "raft-event",
        /// Shuts the node down.
        Halt = "halt",
        /// Submits file effects for background execution.
        Submit = "submit",
        /// Creates a file or directory.
        Create = "create",
        /// Gives a file another name.
        Link = "link",
        /// Sets a file's permission bits.
        SetMode = "set-mode",
        /// Reserves space for a file.
        Allocate = "allocate",
        /// Reports a stage of a storage call.
        StorageCall = "storage-call",
    }
}

impl EffectKind {
    /// Returns whether effects of this kind operate on a file or directory.
    #[must_use]
    pub fn is_disk_effect(self) -> bool {
        use EffectKind::{Allocate, Append, Create, Link, Remove, Rename, SetMode};
        use EffectKind::{Sync, SyncDir, Truncate, Write};
        matches!(self, Append | Write | Truncate | Sync | Rename | Remove | SyncDir)
            || matches!(self, Create | Link | SetMode | Allocate)
    }
}

impl<M> Effect<M> {
    /// Returns the effect's kind. For [`Effect::Resolved`], this is the kind of the wrapped effect.
    #[must_use]
    pub fn kind(&self) -> EffectKind {
        match self {
            Effect::Append { .. } => EffectKind::Append,
            Effect::Write { .. } => EffectKind::Write,
            Effect::Truncate { .. } => EffectKind::Truncate,
            Effect::Sync { .. } | Effect::SyncData { .. } => EffectKind::Sync,
            Effect::Create { .. } => EffectKind::Create,
            Effect::Link { .. } => EffectKind::Link,
            Effect::SetMode { .. } => EffectKind::SetMode,
            Effect::Allocate { .. } => EffectKind::Allocate,
            Effect::Rename { .. } => EffectKind::Rename,
            Effect::Remove { .. } => EffectKind::Remove,
            Effect::SyncDir { .. } => EffectKind::SyncDir,
            Effect::Send { .. } => EffectKind::Send,
            Effect::Reply { .. } => EffectKind::Reply,
            Effect::SetTimer { .. } => EffectKind::SetTimer,
            Effect::CancelTimer { .. } => EffectKind::CancelTimer,
            Effect::RaftEvent(_) => EffectKind::RaftEvent,
            Effect::StorageCall { .. } => EffectKind::StorageCall,
            Effect::Halt(_) => EffectKind::Halt,
            Effect::Submit { .. } => EffectKind::Submit,
            Effect::Resolved(resolved) => resolved.effect.kind(),
        }
    }

    /// Returns the name of the effect's kind, as used in traces.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.kind().name()
    }

    /// Returns whether the effect operates on a file or directory. Returns false for
    /// [`Effect::Submit`], which is a batch of file effects and not a file effect itself.
    #[must_use]
    pub fn is_disk_effect(&self) -> bool {
        self.kind().is_disk_effect()
    }

    /// Returns whether the effect syncs a file or directory.
    #[must_use]
    pub fn is_sync(&self) -> bool {
        match self {
            Effect::Sync { .. } | Effect::SyncData { .. } | Effect::SyncDir { .. } => true,
            Effect::Resolved(resolved) => resolved.effect.is_sync(),
            _ => false,
        }
    }

    /// Returns the file or directory that the effect operates on. For a rename or a link, this is
    /// the destination.
    ///
    /// # Panics
    ///
    /// Panics if this is not a file effect.
    #[must_use]
    pub fn path(&self) -> &FilePath {
        match self {
            Effect::Append { path, .. }
            | Effect::Write { path, .. }
            | Effect::Truncate { path, .. }
            | Effect::Sync { path }
            | Effect::SyncData { path, .. }
            | Effect::Create { path, .. }
            | Effect::SetMode { path, .. }
            | Effect::Allocate { path, .. }
            | Effect::Link { to: path, .. }
            | Effect::Remove { path }
            | Effect::Rename { to: path, .. }
            | Effect::SyncDir { dir: path } => path,
            Effect::Resolved(resolved) => resolved.effect.path(),
            other => panic!("`{}` is not a file effect", other.name()),
        }
    }

    /// Converts the effect to a [`FileEffect`], erasing the message type.
    ///
    /// # Panics
    ///
    /// Panics if this is not a file effect.
    #[must_use]
    pub fn into_file_effect(self) -> FileEffect {
        assert!(self.is_disk_effect(), "`{}` is not a file effect", self.name());
        self.map_message(|_| unreachable!("a file effect has no message"))
    }

    /// Changes the effect's message type, calling `convert` if the effect is a send.
    #[inline]
    pub fn map_message<N>(self, convert: impl FnOnce(M) -> N) -> Effect<N> {
        match self {
            Effect::Send { to, message, report } => {
                Effect::Send { to, message: convert(message), report }
            }
            Effect::Append { path, data } => Effect::Append { path, data },
            Effect::Write { path, offset, data } => Effect::Write { path, offset, data },
            Effect::Truncate { path, len } => Effect::Truncate { path, len },
            Effect::Sync { path } => Effect::Sync { path },
            Effect::SyncData { path, range } => Effect::SyncData { path, range },
            Effect::Create { path, kind, mode } => Effect::Create { path, kind, mode },
            Effect::Link { from, to } => Effect::Link { from, to },
            Effect::SetMode { path, mode } => Effect::SetMode { path, mode },
            Effect::Allocate { path, len } => Effect::Allocate { path, len },
            Effect::Rename { from, to } => Effect::Rename { from, to },
            Effect::Remove { path } => Effect::Remove { path },
            Effect::SyncDir { dir } => Effect::SyncDir { dir },
            Effect::Submit { token, effects } => Effect::Submit { token, effects },
            Effect::Resolved(resolved) => Effect::Resolved(resolved),
            Effect::Reply { request, reply } => Effect::Reply { request, reply },
            Effect::SetTimer { timer, after, periodic } => {
                Effect::SetTimer { timer, after, periodic }
            }
            Effect::CancelTimer { timer } => Effect::CancelTimer { timer },
            Effect::RaftEvent(event) => Effect::RaftEvent(event),
            Effect::StorageCall { method, stage } => Effect::StorageCall { method, stage },
            Effect::Halt(halt) => Effect::Halt(halt),
        }
    }
}
