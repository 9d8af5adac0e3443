//! What can happen to a disk, and how it is written.

use serde_json::{Value as Json, json};
use squall_sim::{PathPrefix, Stream};
use squall_system::options::Ppm;
use squall_system::{Nanos, NodeId};

use super::part::Part;
use crate::parse::form::{Choice, Form};
use crate::parse::quantity::{write_duration, write_ppm};
use crate::parse::reader::{Reader, Table};
use crate::schema::build::{described, flag, int, one_or_more, reference};

squall_system::named! {
    /// The kinds of fault of a disk. `squall_sim::disk::fault` describes what each does to bytes.
    pub enum DiskFaultKind {
        /// It stalls: its operations end when the fault ends.
        Stall = "stall",
        /// EIO, on reading, writing and syncing.
        IoError = "io-error",
        /// A sync answers EIO and takes what was dirty for clean (*fsyncgate*).
        SyncDrops = "sync-drops",
        /// A sync answers EIO, and what was dirty stays dirty.
        SyncKeeps = "sync-keeps",
        /// ENOSPC: files may grow by `room` bytes and no more.
        Full = "full",
        /// A sync answers that all is durable, and nothing is.
        LyingSync = "lying-sync",
        /// Bits flip at rest, in `count` places.
        BitRot = "bit-rot",
        /// `count` sectors cannot be read any more, until they are written again.
        Unreadable = "unreadable",
        /// A write goes to another place.
        Misdirect = "misdirect",
        /// A new disk: the node is down for the time of the fault and comes back with nothing.
        Wipe = "wipe",
        /// Its operations take `times` as long, or its syncs `sync`.
        Slow = "slow",
        /// The node is down for the time of the fault and comes back with the files of an earlier time, or
        /// with those of another node.
        Restore = "restore",
    }
}

/// What a node may lose by a fault of its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// Nothing that was durable: it may be unavailable for a while.
    Nothing,
    /// Durable data, and it notices.
    Noticed,
    /// Durable data, and it may not notice.
    Silent,
}

impl DiskFaultKind {
    /// Whether it is on from its beginning to its end, and strikes what comes meanwhile; the others
    /// happen at once.
    #[must_use]
    pub fn is_lasting(self) -> bool {
        use DiskFaultKind::{BitRot, Restore, Unreadable, Wipe};
        !matches!(self, BitRot | Unreadable | Wipe | Restore)
    }

    /// What it does, in one line.
    #[must_use]
    pub fn about(self) -> &'static str {
        match self {
            DiskFaultKind::Stall => "stalls",
            DiskFaultKind::IoError => "answers EIO",
            DiskFaultKind::SyncDrops => "fails to sync and drops what was dirty (fsyncgate)",
            DiskFaultKind::SyncKeeps => "fails to sync and keeps what was dirty",
            DiskFaultKind::Full => "has no room left, but for `room` bytes",
            DiskFaultKind::LyingSync => "reports a sync that it has not done",
            DiskFaultKind::BitRot => "has flipped `count` bits",
            DiskFaultKind::Unreadable => "cannot read `count` sectors any more",
            DiskFaultKind::Misdirect => "writes to another place",
            DiskFaultKind::Wipe => "is replaced by an empty one",
            DiskFaultKind::Slow => "takes `times` as long, or `sync` for a sync",
            DiskFaultKind::Restore => {
                "gets the files back that it had `age` ago, or those of `from`"
            }
        }
    }

    /// The worst that its node may lose.
    #[must_use]
    pub fn loss(self) -> Loss {
        match self {
            DiskFaultKind::LyingSync | DiskFaultKind::Misdirect | DiskFaultKind::Restore => {
                Loss::Silent
            }
            DiskFaultKind::BitRot | DiskFaultKind::Unreadable | DiskFaultKind::Wipe => {
                Loss::Noticed
            }
            _ => Loss::Nothing,
        }
    }

    /// The chance that the fault strikes an operation, if the scenario gives none.
    #[must_use]
    pub fn usual_chance(self) -> Ppm {
        if self == DiskFaultKind::Misdirect { 50_000 } else { 1_000_000 }
    }
}

/// A fault of a disk, with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFaultOptions {
    /// Its kind.
    pub kind: DiskFaultKind,
    /// While it lasts, the chance that it strikes an operation: for `io-error`, `sync-drops`,
    /// `sync-keeps`, `lying-sync` and `misdirect`.
    pub chance: Ppm,
    /// Bytes by which files may still grow: for `full`.
    pub room: u64,
    /// Places: for `bit-rot` and `unreadable`. At least 1.
    pub count: u32,
    /// For `wipe`: whether the node is started as if it had never lived, so that it does not know
    /// that it forgot. No Raft survives that of a quorum: see `[budget] silent-loss`.
    pub unnoticed: bool,
    /// How many times as long operations take: for `slow`.
    pub times: u32,
    /// How long a sync takes, at least: for `slow`.
    pub sync: Nanos,
    /// How long before the fault the copy was made: for `restore`. 0: it is made then.
    pub age: Nanos,
    /// Whose files they are, if not the node's own: for `restore`.
    pub from: Option<NodeId>,
    /// The files that it is about, if not all: not for `stall`, `full`, `wipe` and `restore`.
    pub files: Option<PathPrefix>,
}

impl DiskFaultOptions {
    /// A strike with the usual options of its kind.
    #[must_use]
    pub fn of(kind: DiskFaultKind) -> Self {
        DiskFaultOptions {
            kind,
            chance: kind.usual_chance(),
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

    /// The worst that its node may lose.
    #[must_use]
    pub fn loss(&self) -> Loss {
        if self.unnoticed { Loss::Silent } else { self.kind.loss() }
    }
}

const KIND: Choice<DiskFaultKind> = Choice::new("fault of a disk");

/// The options of the kinds.
const OPTIONS: [&str; 9] =
    ["chance", "room", "count", "unnoticed", "times", "sync", "age", "from", "files"];

/// `what`, and its options.
impl Part for DiskFaultOptions {
    type Range = Vec<DiskFaultOptions>;
    type One = DiskFaultOptions;
    const NEEDS: [&'static [&'static str]; 2] = [&[], &["what"]];

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        let chance = "Chance that an operation of the disk fails, for io-error, sync-drops, \
                      sync-keeps, lying-sync and misdirect.";
        let unnoticed = "For wipe: whether the node starts as if it were new. Otherwise it notices the \
                         loss and refuses to start.";
        let age =
            "For restore: how long before the fault the copy was made. With `when`: before `at`.";
        let from = "For restore: the node whose files they are. Default: its own.";
        let files = "Strikes only files whose paths begin like this; `*` stands for any characters. Not \
                     for stall, full, wipe and restore. Default: all files.";
        vec![
            ("what", if is_drawn { one_or_more(KIND.schema()) } else { KIND.schema() }),
            ("chance", described(reference("chance"), chance)),
            ("room", int(0, 1 << 40, "For full: the bytes by which files may still grow.")),
            ("count", int(1, 1_000, "For bit-rot and unreadable: how many places are damaged.")),
            ("unnoticed", described(flag(), unnoticed)),
            ("times", int(2, 1_000_000, "For slow: how many times as long operations take.")),
            (
                "sync",
                described(reference("duration"), "For slow: how long a sync takes, at least."),
            ),
            ("age", described(reference("duration"), age)),
            ("from", described(reference("node"), from)),
            ("files", described(json!({ "type": "string", "minLength": 1 }), files)),
        ]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<DiskFaultOptions>> {
        let kinds = reader.optional(table, "what", |r, n| r.some(n, |r, n| KIND.read(r, n)));
        let kinds = kinds.unwrap_or_else(|| DiskFaultKind::ALL.to_vec());
        let options = options(reader, table, &kinds);
        Some(kinds.into_iter().map(|kind| options.fault(kind)).collect())
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<DiskFaultOptions> {
        let kind = reader.required(table, "what", |r, n| KIND.read(r, n))?;
        Some(options(reader, table, &[kind]).fault(kind))
    }

    fn write_range(faults: &Vec<DiskFaultOptions>, table: &mut Json) {
        write_options(faults, table);
        table["what"] = faults.iter().map(|fault| fault.kind.name()).collect();
    }

    fn write(fault: &DiskFaultOptions, table: &mut Json) {
        write_options(std::slice::from_ref(fault), table);
        table["what"] = fault.kind.name().into();
    }

    fn draw(faults: &Vec<DiskFaultOptions>, stream: &mut Stream) -> DiskFaultOptions {
        stream.pick(faults).clone()
    }
}

/// Writes the options that belong to these strikes.
fn write_options(faults: &[DiskFaultOptions], table: &mut Json) {
    let of = |key| faults.iter().find(|fault| belongs(key, fault.kind));
    // Misdirected writes have a usual chance of their own.
    let usual = faults.iter().all(|fault| fault.chance == fault.kind.usual_chance());
    if let (Some(fault), false) = (of("chance"), usual) {
        table["chance"] = write_ppm(fault.chance).into();
    }
    if let Some(fault) = of("room") {
        table["room"] = fault.room.into();
    }
    if let Some(fault) = of("count") {
        table["count"] = fault.count.into();
    }
    if let Some(fault) = of("unnoticed") {
        table["unnoticed"] = fault.unnoticed.into();
    }
    if let Some(fault) = of("times").filter(|fault| fault.times > 1) {
        table["times"] = fault.times.into();
    }
    for (key, time) in [("sync", of("sync").map(|f| f.sync)), ("age", of("age").map(|f| f.age))] {
        if let Some(time) = time.filter(|time| *time > 0) {
            table[key] = write_duration(time).into();
        }
    }
    if let Some(from) = of("from").and_then(|fault| fault.from) {
        table["from"] = format!("n{from}").into();
    }
    if let Some(files) = of("files").and_then(|fault| fault.files.as_ref()) {
        table["files"] = files.text().into();
    }
}

/// The options that the file has.
struct Options {
    chance: Option<u32>,
    room: Option<u64>,
    count: Option<u32>,
    unnoticed: Option<bool>,
    times: Option<u32>,
    sync: Option<Nanos>,
    age: Option<Nanos>,
    from: Option<NodeId>,
    files: Option<PathPrefix>,
}

impl Options {
    /// A strike of this kind, with the options that belong to it.
    fn fault(&self, kind: DiskFaultKind) -> DiskFaultOptions {
        let usual = DiskFaultOptions::of(kind);
        let pick = |key| belongs(key, kind);
        DiskFaultOptions {
            kind,
            chance: self.chance.filter(|_| pick("chance")).unwrap_or(usual.chance),
            room: self.room.filter(|_| pick("room")).unwrap_or(usual.room),
            count: self.count.filter(|_| pick("count")).unwrap_or(usual.count),
            unnoticed: self.unnoticed.filter(|_| pick("unnoticed")).unwrap_or(usual.unnoticed),
            times: match self.sync {
                Some(_) if kind == DiskFaultKind::Slow => self.times.unwrap_or(1),
                _ => self.times.filter(|_| pick("times")).unwrap_or(usual.times),
            },
            sync: self.sync.filter(|_| pick("sync")).unwrap_or(usual.sync),
            age: self.age.filter(|_| pick("age")).unwrap_or(usual.age),
            from: self.from.filter(|_| pick("from")),
            files: self.files.clone().filter(|_| pick("files")),
        }
    }
}

fn options(reader: &mut Reader, table: Table<'_>, kinds: &[DiskFaultKind]) -> Options {
    for key in OPTIONS {
        let fits = kinds.iter().any(|&kind| belongs(key, kind));
        if let (Some(span), false) = (table.key_span(key), fits) {
            let owners = DiskFaultKind::ALL.into_iter().filter(|&kind| belongs(key, kind));
            let names: Vec<&str> = owners.map(DiskFaultKind::name).collect();
            let message = format!("`{key}` does not belong to this fault");
            reader.problem("S014", message, span, format!("only to {}", names.join(", ")));
        }
    }
    let read = Options {
        chance: reader.optional(table, "chance", Reader::ppm),
        room: reader.optional(table, "room", |r, n| r.int(n, 0..=1 << 40)),
        count: reader.optional(table, "count", |r, n| r.int32(n, 1..=1_000)),
        unnoticed: reader.optional(table, "unnoticed", Reader::flag),
        times: reader.optional(table, "times", |r, n| r.int32(n, 2..=1_000_000)),
        sync: reader.optional(table, "sync", |r, n| r.duration_from(n, 1)),
        age: reader.optional(table, "age", |r, n| r.duration_from(n, 1)),
        from: reader.optional(table, "from", Reader::node_id),
        files: reader
            .optional(table, "files", |r, n| r.nonempty(n).map(|text| PathPrefix::new(&text))),
    };
    let is_given = |key| table.get(key).is_some();
    if kinds.contains(&DiskFaultKind::Restore) && !is_given("age") && !is_given("from") {
        let message = "a node gets the files back that it has".to_owned();
        reader.problem("S014", message, table.span(), "needs `age` or `from`, too");
    }
    read
}

/// Whether a key means something for a kind of fault.
fn belongs(key: &str, kind: DiskFaultKind) -> bool {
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
