//! Tests the synchronous disk API with a small log-structured store, which must neither lose nor
//! invent data under any disk fault or crash.

use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::{DiskFaultKind, Scenario};
use squall_system::{
    BootContext, Capabilities, Contract, DecodeError, Digest, DiskError, DiskHandle, Effects, Halt,
    HaltReason, Input, Key, LinkContract, Nanos, NodeStatus, Op, Output, RaftEvent, ReadPath,
    Refusal, Reply, Request, Response, RestartContract, Role, System, Value,
};
use squall_trace::{Event, EventKind, Verdict};

const LOG: &str = "data/log";
/// The temporary file to which the log is rewritten on startup.
const NEXT: &str = "data/next";
/// The size of a record header: a checksum, the key length and the value length.
const HEAD: usize = 16;
/// The value length that marks a deletion.
const ABSENT: u32 = u32::MAX;

/// An append-only log with an in-memory index of each key's latest record.
struct Log {
    disk: DiskHandle,
    places: BTreeMap<Key, (u64, usize)>,
    len: u64,
}

impl Log {
    /// Opens the store by copying all valid records into a new log. This drops a torn tail, and
    /// avoids relying on data that a failed sync may have discarded.
    fn open(disk: DiskHandle, has_prior_state: bool) -> Result<Self, Halt> {
        let old = disk.read(LOG).map_err(disk_failed)?;
        if old.is_none() && has_prior_state {
            return Err(corrupt("the log is gone"));
        }
        let mut store = BTreeMap::new();
        let mut rest = &old.unwrap_or_default()[..];
        while let Some((key, value, after)) = record(rest) {
            store.insert(key, value);
            rest = after;
        }
        // An unsynced last record may be torn, but a valid record after it indicates corruption.
        if (1..rest.len()).any(|from| record(&rest[from..]).is_some()) {
            return Err(corrupt("a record is damaged"));
        }
        let mut log = Log { disk, places: BTreeMap::new(), len: 0 };
        log.renew(store).map_err(disk_failed)?;
        Ok(log)
    }

    fn get(&self, key: &Key) -> Result<Option<Value>, LogError> {
        let Some(&(at, len)) = self.places.get(key) else { return Ok(None) };
        let mut bytes = vec![0; len];
        match self.disk.read_at(LOG, at, &mut bytes) {
            Ok(read) => assert_eq!(read, Some(len), "the log was truncated unexpectedly"),
            Err(_) => return Err(LogError::Refused),
        }
        match record(&bytes) {
            Some((found, value, _)) if found == *key => Ok(value),
            _ => Err(LogError::Broken(corrupt("a value is damaged"))),
        }
    }

    fn set(&mut self, key: &Key, value: Option<&Value>) -> Result<(), LogError> {
        let bytes = encoded(key, value);
        if self.disk.append(LOG, &bytes).is_err() {
            // Truncate the partial record, so that the write definitely had no effect.
            let undone = self.disk.truncate(LOG, self.len);
            return Err(
                undone.map_or_else(|e| LogError::Broken(disk_failed(e)), |()| LogError::Refused)
            );
        }
        self.disk.sync(LOG).map_err(|error| LogError::Broken(disk_failed(error)))?;
        self.places.insert(key.clone(), (self.len, bytes.len()));
        self.len += bytes.len() as u64;
        Ok(())
    }

    fn renew(&mut self, store: BTreeMap<Key, Option<Value>>) -> Result<(), DiskError> {
        self.disk.remove(NEXT)?;
        self.disk.append(NEXT, &[])?;
        for (key, value) in store {
            let bytes = encoded(&key, value.as_ref());
            self.disk.append(NEXT, &bytes)?;
            self.places.insert(key, (self.len, bytes.len()));
            self.len += bytes.len() as u64;
        }
        self.disk.sync(NEXT)?;
        self.disk.rename(NEXT, LOG)?;
        self.disk.sync_dir("data")
    }
}

fn encoded(key: &Key, value: Option<&Value>) -> Vec<u8> {
    let len = value.map_or(ABSENT, |value| value.len() as u32);
    let mut bytes = vec![0; 8];
    bytes.extend((key.len() as u32).to_le_bytes());
    bytes.extend(len.to_le_bytes());
    bytes.extend([&key[..], value.map_or(&[], |value| value)].concat());
    let hash = Digest::new().add_bytes(&bytes[8..]).finish();
    bytes[..8].copy_from_slice(&hash.to_le_bytes());
    bytes
}

/// Decodes the first record and returns it with the remaining bytes. Returns `None` if it is
/// incomplete or corrupt.
fn record(bytes: &[u8]) -> Option<(Key, Option<Value>, &[u8])> {
    let (head, rest) = bytes.split_at_checked(HEAD)?;
    let number = |at: usize| {
        u32::from_le_bytes(head[at..at + 4].try_into().expect("the slice has four bytes"))
    };
    let key_len = number(8) as usize;
    let value_len = number(12);
    let value_bytes = if value_len == ABSENT { 0 } else { value_len as usize };
    let (key, rest) = rest.split_at_checked(key_len)?;
    let (value, rest) = rest.split_at_checked(value_bytes)?;
    let content = &bytes[8..HEAD + key_len + value_bytes];
    let is_whole = head[..8] == Digest::new().add_bytes(content).finish().to_le_bytes();
    let value = (value_len != ABSENT).then(|| Value::copy_from_slice(value));
    is_whole.then(|| (Key::copy_from_slice(key), value, rest))
}

/// An error from the log.
#[derive(Debug)]
enum LogError {
    /// The operation had no effect, and the log is still usable.
    Refused,
    /// The outcome is unknown, and the log must be reopened.
    Broken(Halt),
}

/// Returns the exit reason for an I/O error, after which the node is restarted.
fn disk_failed(detail: impl ToString) -> Halt {
    Halt { reason: HaltReason::DiskFailed, detail: detail.to_string() }
}

/// Returns the exit reason for unrecoverable corruption.
fn corrupt(detail: impl ToString) -> Halt {
    Halt { reason: HaltReason::Corrupt, detail: detail.to_string() }
}

/// A single-node system that serves requests from a [`Log`].
struct Store {
    log: Log,
    term: u64,
}

impl Store {
    fn apply(&mut self, op: &Op) -> Result<Output, LogError> {
        let held = self.log.get(op.key())?;
        let (value, output) = op.apply(held.as_ref());
        if value != held {
            self.log.set(op.key(), value.as_ref())?;
        }
        Ok(output)
    }
}

impl System for Store {
    type Config = ();
    type Message = ();

    fn contract((): &()) -> Contract {
        Contract {
            link: LinkContract::DATAGRAMS,
            restart: RestartContract::Durable,
            capabilities: Capabilities {
                delete: true,
                cas: true,
                append: true,
                always_replies: true,
                ..Capabilities::NONE
            },
            ..Contract::MINIMAL
        }
    }

    fn boot((): &(), boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        let term = boot.incarnation + 1;
        let log = Log::open(effects.disk(), boot.has_prior_state)?;
        effects.emit(RaftEvent::Role { role: Role::Leader, term, leader: boot.id });
        Ok(Store { log, term })
    }

    fn handle(&mut self, _: Nanos, input: Input<()>, effects: &Effects<()>) {
        let Input::Request { id, request } = input else { return };
        let Request::Op { op, .. } = request else {
            return effects.reply(id, Reply::Failed(Refusal::Unsupported));
        };
        match self.apply(&op) {
            Ok(output) => {
                let response = Response::Output(output);
                effects.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Local });
            }
            Err(LogError::Refused) => effects.reply(id, Reply::Failed(Refusal::Dropped)),
            Err(LogError::Broken(halt)) => effects.halt(halt),
        }
    }

    fn status(&self) -> NodeStatus {
        let voters = [1].into_iter().collect();
        NodeStatus {
            role: Some(Role::Leader),
            term: Some(self.term),
            leader: Some(1),
            voters,
            ..NodeStatus::default()
        }
    }

    fn encode((): &(), _: &mut Vec<u8>) {}

    fn decode(_: &[u8]) -> Result<(), DecodeError> {
        Ok(())
    }
}

/// Returns a single-node scenario with one kind of disk fault and frequent crashes, most of them
/// during I/O operations.
fn scenario(kind: DiskFaultKind) -> Scenario {
    let text = format!(
        r#"
        name = "shelf"
        about = "One node, one kind of fault of its disk."
        cluster = {{ nodes = 1, clients = 4 }}
        workload = {{ keys = 4, value-bytes = 700, sessions = false }}
        limits = {{ duration = "5s" }}
        allow = {{ data-loss = 1 }}
        swarm = [
          {{ crash = {{ on = 1, every = "400ms", for = ["10ms", "100ms"], how = ["power", "kill"], at-effect = 0.9, of = ["write", "sync", "name", "send"] }} }},
          {{ disk = {{ on = 1, every = "1s", for = ["50ms", "500ms"], what = "{}" }} }},
        ]
        "#,
        kind.name()
    );
    squall_scenario::parse_scenario("shelf.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)))
}

#[test]
fn log_store_survives_every_disk_fault() {
    let seeds = crate::scaled(15);
    // No store can survive being rolled back to a backup.
    for kind in DiskFaultKind::ALL.into_iter().filter(|kind| *kind != DiskFaultKind::Restore) {
        let name = kind.name();
        let mut injected = 0;
        let mut answered = 0;
        let mut crashed = BTreeSet::new();
        for seed in 0..seeds {
            let plan = squall_simulator::build_plan(&scenario(kind), seed);
            let mut observer = |event: &Event| match &event.kind {
                EventKind::DiskFault { what, .. } if what.name() == name => injected += 1,
                EventKind::Crash { during: Some(effect), .. } => {
                    crashed.insert(effect.name());
                }
                _ => {}
            };
            let report = squall_simulator::simulate::<Store>(&plan, &(), &mut observer);
            assert_eq!(report.verdict, Verdict::Pass, "{name}, seed {seed}");
            answered += report.counters.ok;
        }
        assert!(injected > 0, "{name} never took effect");
        assert!(answered > 100 * seeds, "{name}: {answered} responses");
        assert!(crashed.contains("sync"), "{name}: crashes in {crashed:?}");
    }
}
