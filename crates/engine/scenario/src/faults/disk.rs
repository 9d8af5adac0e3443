//! Kinds and parameters of disk faults.

use serde_json::{Value as Json, json};
use squall_environment::{PathPrefix, RngStream};
use squall_system::options::Ppm;
use squall_system::{Nanos, NodeId};

use super::field::FaultField;
use crate::syntax::codec::{Choice, ValueCodec};
use crate::syntax::quantity::{format_duration, format_ppm};
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{flag, int, one_or_more, properties, reference};

squall_system::named! {
    /// A kind of disk fault.
    pub enum DiskFaultKind {
        /// Disk operations block until the fault ends.
        Stall = "stall",
        /// Reads, writes and syncs fail with `EIO`.
        IoError = "io-error",
        /// Syncs fail with `EIO` and mark dirty data clean without writing it, as Linux does
        /// ("fsyncgate").
        SyncDrops = "sync-drops",
        /// Syncs fail with `EIO`, and dirty data stays dirty.
        SyncKeeps = "sync-keeps",
        /// Writes fail with `ENOSPC` once the files have grown by `room` bytes.
        Full = "full",
        /// Syncs report success without making anything durable.
        LyingSync = "lying-sync",
        /// Bits of stored data flip at `count` locations.
        BitRot = "bit-rot",
        /// `count` sectors become unreadable until they are overwritten.
        Unreadable = "unreadable",
        /// Writes land at the wrong offset.
        Misdirect = "misdirect",
        /// The node goes down for the duration of the fault and restarts with an empty disk.
        Wipe = "wipe",
        /// Operations take `times` times as long, or syncs take at least `sync`.
        Slow = "slow",
        /// The node goes down for the duration of the fault and restarts from an old backup or from
        /// another node's files.
        Restore = "restore",
    }
}

/// The worst data loss that a disk fault can cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataLoss {
    /// No durable data is lost, although the node may be temporarily unavailable.
    Nothing,
    /// Durable data may be lost, and the node can detect the loss.
    Detectable,
    /// Durable data may be lost without the node being able to detect it.
    Silent,
}

impl DiskFaultKind {
    /// Returns `true` if the fault affects all disk operations issued during its duration. Returns
    /// `false` if it damages the disk once, immediately.
    #[must_use]
    pub fn has_duration(self) -> bool {
        use DiskFaultKind::{BitRot, Restore, Unreadable, Wipe};
        !matches!(self, BitRot | Unreadable | Wipe | Restore)
    }

    /// Returns a short description of the fault, worded to follow "the disk".
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            DiskFaultKind::Stall => "stalls",
            DiskFaultKind::IoError => "fails reads, writes and syncs with EIO",
            DiskFaultKind::SyncDrops => "fails syncs and discards the dirty data (fsyncgate)",
            DiskFaultKind::SyncKeeps => "fails syncs but keeps the dirty data",
            DiskFaultKind::Full => "runs out of space after `room` more bytes",
            DiskFaultKind::LyingSync => "acknowledges syncs without persisting the data",
            DiskFaultKind::BitRot => "flips bits at `count` locations",
            DiskFaultKind::Unreadable => "makes `count` sectors unreadable",
            DiskFaultKind::Misdirect => "writes data to the wrong offset",
            DiskFaultKind::Wipe => "is replaced by an empty one",
            DiskFaultKind::Slow => "is `times` times slower, or takes at least `sync` per sync",
            DiskFaultKind::Restore => {
                "is restored from a backup taken `age` ago, or from the disk of node `from`"
            }
        }
    }

    /// Returns the worst data loss that this kind of fault can cause.
    #[must_use]
    pub fn data_loss(self) -> DataLoss {
        match self {
            DiskFaultKind::LyingSync | DiskFaultKind::Misdirect | DiskFaultKind::Restore => {
                DataLoss::Silent
            }
            DiskFaultKind::BitRot | DiskFaultKind::Unreadable | DiskFaultKind::Wipe => {
                DataLoss::Detectable
            }
            _ => DataLoss::Nothing,
        }
    }

    /// Returns the default probability that the fault affects a disk operation.
    #[must_use]
    pub fn default_probability(self) -> Ppm {
        if self == DiskFaultKind::Misdirect { 50_000 } else { 1_000_000 }
    }
}

/// A disk fault and its parameters. Each kind uses only some of the fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFaultOptions {
    /// The kind of fault.
    pub kind: DiskFaultKind,
    /// The probability that a disk operation is affected while the fault is active. Used by
    /// `io-error`, `sync-drops`, `sync-keeps`, `lying-sync` and `misdirect`.
    pub chance: Ppm,
    /// The number of bytes by which files can still grow. Used by `full`.
    pub room: u64,
    /// The number of damaged locations, at least 1. Used by `bit-rot` and `unreadable`.
    pub count: u32,
    /// For a `wipe` fault, whether the node restarts as if it were new, unaware that it lost data.
    /// Raft is not safe under such a fault; see `allow.silent-loss`.
    pub unnoticed: bool,
    /// The factor by which disk operations slow down. Used by `slow`.
    pub times: u32,
    /// The minimum duration of a sync, in nanoseconds. Used by `slow`.
    pub sync: Nanos,
    /// The age of the backup in nanoseconds, or 0 to copy the disk when the fault starts. Used by
    /// `restore`.
    pub age: Nanos,
    /// For a `restore` fault, the node whose files are copied to the target. `None` restores the
    /// target's own backup.
    pub from: Option<NodeId>,
    /// Restricts the fault to files whose path has this prefix. `None` selects all files. Ignored
    /// by `stall`, `full`, `wipe` and `restore` faults.
    pub files: Option<PathPrefix>,
}

impl DiskFaultOptions {
    /// Creates a fault of the given kind with default parameters.
    #[must_use]
    pub fn new(kind: DiskFaultKind) -> Self {
        DiskFaultOptions {
            kind,
            chance: kind.default_probability(),
            room: 0,
            count: 1,
            unnoticed: false,
            times: 10,
            sync: 0,
            age: 0,
            from: None,
            files: None,
        }
    }

    /// Returns the worst data loss that this fault can cause.
    #[must_use]
    pub fn data_loss(&self) -> DataLoss {
        if self.unnoticed { DataLoss::Silent } else { self.kind.data_loss() }
    }
}

impl From<DiskFaultKind> for DiskFaultOptions {
    fn from(kind: DiskFaultKind) -> Self {
        DiskFaultOptions::new(kind)
    }
}

const KIND: Choice<DiskFaultKind> = Choice::new("disk fault");

/// The TOML keys that are valid only for certain kinds of disk fault.
const OPTIONS: [&str; 9] =
    ["chance", "room", "count", "unnoticed", "times", "sync", "age", "from", "files"];

/// Parses the `what` key, which selects the kind of disk fault, together with the parameters for
/// that kind.
impl FaultField for DiskFaultOptions {
    type Range = Vec<DiskFaultOptions>;
    type One = DiskFaultOptions;
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&[], &["what"]];

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        properties! {
            /// The kind of disk fault.
            "what": if is_swarm { one_or_more(KIND.schema()) } else { KIND.schema() },
            /// The probability that a disk operation is affected. Applies to the io-error,
            /// sync-drops, sync-keeps, lying-sync and misdirect faults.
            "chance": reference("chance"),
            /// For `full` faults: the free space left on the disk, in bytes.
            "room": int(0, 1 << 40),
            /// For `bit-rot` and `unreadable` faults: the number of damaged locations.
            "count": int(1, 1_000),
            /// For `wipe` faults: start the node as if it were new. By default, the node detects
            /// the data loss and refuses to start.
            "unnoticed": flag(),
            /// For `slow` faults: the factor by which disk operations slow down.
            "times": int(2, 1_000_000),
            /// For `slow` faults: the minimum duration of a sync.
            "sync": reference("duration"),
            /// For `restore` faults: the age of the backup, measured back from the `at` time even
            /// if the fault has a `when` condition.
            "age": reference("duration"),
            /// For `restore` faults: the node whose files are restored. Default: the target node
            /// itself.
            "from": reference("node"),
            /// Restricts the fault to files whose path starts with this prefix; `*` matches any
            /// characters. Does not apply to the stall, full, wipe and restore faults. Default: all
            /// files.
            "files": json!({ "type": "string", "minLength": 1 }),
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<DiskFaultOptions>> {
        let kinds = KIND.read_list(reader, table, "what");
        let kinds = kinds.unwrap_or_else(|| DiskFaultKind::ALL.to_vec());
        check_options(reader, table, &kinds);
        Some(kinds.into_iter().map(|kind| read_options(reader, table, kind)).collect())
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<DiskFaultOptions> {
        let kind = reader.required(table, "what", |r, n| KIND.read(r, n))?;
        check_options(reader, table, &[kind]);
        Some(read_options(reader, table, kind))
    }

    fn write_range(faults: &Vec<DiskFaultOptions>, table: &mut Json) {
        write_options(faults, table);
        table["what"] = faults.iter().map(|fault| fault.kind.name()).collect();
    }

    fn write(fault: &DiskFaultOptions, table: &mut Json) {
        write_options(std::slice::from_ref(fault), table);
        table["what"] = fault.kind.name().into();
    }

    fn draw(faults: &Vec<DiskFaultOptions>, stream: &mut RngStream) -> DiskFaultOptions {
        stream.choose(faults).clone()
    }
}

/// Serializes the parameters that apply to at least one of `faults`.
fn write_options(faults: &[DiskFaultOptions], table: &mut Json) {
    let fault_using = |key| faults.iter().find(|fault| applies_to(key, fault.kind));

    // The default probability differs between kinds, so writing a default explicitly would change
    // the meaning of a mixed list.
    let default = faults.iter().all(|fault| fault.chance == fault.kind.default_probability());
    if let Some(fault) = fault_using("chance")
        && !default
    {
        table["chance"] = format_ppm(fault.chance).into();
    }

    if let Some(fault) = fault_using("room") {
        table["room"] = fault.room.into();
    }
    if let Some(fault) = fault_using("count") {
        table["count"] = fault.count.into();
    }
    if let Some(fault) = fault_using("unnoticed") {
        table["unnoticed"] = fault.unnoticed.into();
    }

    if let Some(fault) = fault_using("times")
        && fault.times > 1
    {
        table["times"] = fault.times.into();
    }
    if let Some(fault) = fault_using("sync")
        && fault.sync > 0
    {
        table["sync"] = format_duration(fault.sync).into();
    }

    if let Some(fault) = fault_using("age")
        && fault.age > 0
    {
        table["age"] = format_duration(fault.age).into();
    }
    if let Some(from) = fault_using("from").and_then(|fault| fault.from) {
        table["from"] = format!("n{from}").into();
    }

    if let Some(files) = fault_using("files").and_then(|fault| fault.files.as_ref()) {
        table["files"] = files.as_str().into();
    }
}

/// Parses the options that apply to `kind`, and uses the defaults for the rest.
fn read_options(reader: &mut Reader, table: Table<'_>, kind: DiskFaultKind) -> DiskFaultOptions {
    let default = DiskFaultOptions::new(kind);
    let get = |key| table.get(key).filter(|_| applies_to(key, kind));

    let sync = get("sync").and_then(|n| reader.duration_at_least(n, 1));
    // A minimum sync time replaces the default slowdown.
    let times = if sync.is_some() { 1 } else { default.times };

    DiskFaultOptions {
        kind,
        chance: get("chance").and_then(|n| reader.ppm(n)).unwrap_or(default.chance),
        room: get("room").and_then(|n| reader.int(n, 0..=1 << 40)).unwrap_or(default.room),
        count: get("count").and_then(|n| reader.int32(n, 1..=1_000)).unwrap_or(default.count),
        unnoticed: get("unnoticed").and_then(|n| reader.flag(n)).unwrap_or(default.unnoticed),
        times: get("times").and_then(|n| reader.int32(n, 2..=1_000_000)).unwrap_or(times),
        sync: sync.unwrap_or(default.sync),
        age: get("age").and_then(|n| reader.duration_at_least(n, 1)).unwrap_or(default.age),
        from: get("from").and_then(|n| reader.node_id(n)),
        files: get("files").and_then(|n| reader.nonempty(n)).map(|text| PathPrefix::new(&text)),
    }
}

/// Reports options that apply to none of `kinds`, and required options that are missing.
fn check_options(reader: &mut Reader, table: Table<'_>, kinds: &[DiskFaultKind]) {
    for key in OPTIONS {
        let fits = kinds.iter().any(|&kind| applies_to(key, kind));
        if !fits && let Some(span) = table.key_span(key) {
            let owners = DiskFaultKind::ALL.into_iter().filter(|&kind| applies_to(key, kind));
            let names: Vec<&str> = owners.map(DiskFaultKind::name).collect();
            let message = format!("`{key}` does not apply to this kind of disk fault");
            reader.error("S014", message, span, format!("only applies to {}", names.join(", ")));
        }
    }

    let is_given = |key| table.get(key).is_some();
    if kinds.contains(&DiskFaultKind::Restore) && !is_given("age") && !is_given("from") {
        let message = "`restore` does not specify which backup to use";
        reader.error("S014", message, table.span(), "expected `age` or `from`");
    }
}

/// Returns `true` if the parameter `key` applies to this kind of fault.
fn applies_to(key: &str, kind: DiskFaultKind) -> bool {
    use DiskFaultKind::{
        BitRot, Full, IoError, LyingSync, Misdirect, Restore, Slow, Stall, SyncDrops, SyncKeeps,
        Unreadable, Wipe,
    };
    match key {
        "chance" => matches!(kind, IoError | SyncDrops | SyncKeeps | LyingSync | Misdirect),
        "room" => kind == Full,
        "count" => matches!(kind, BitRot | Unreadable),
        "times" | "sync" => kind == Slow,
        "age" | "from" => kind == Restore,
        "files" => !matches!(kind, Stall | Full | Wipe | Restore),
        _ => kind == Wipe,
    }
}
