//! Startup.

use raft::RawNode;
use slog::{Discard, Logger, o};
use squall_system::{Boot, Halt, HaltReason, NodeSet, Note, Start};

use crate::asked_reads::AskedReads;
use crate::conf::Conf;
use crate::config::Config;
use crate::deliveries::Deliveries;
use crate::election_timeout::ElectionTimeout;
use crate::format;
use crate::lease::Lease;
use crate::message;
use crate::notes::Reported;
use crate::pieces::InPieces;
use crate::proposals::Proposals;
use crate::raft_node::{Lifecycle, RaftNode, TICK};
use crate::reads::Reads;
use crate::store::{Effects, Recovered, SnapshotFile, Store};
use crate::unsaved::Unsaved;
use squall_kit::machine::Machine;
use squall_kit::state_machine::Factory;

/// Starts a node from its files and applies all entries known to be committed. Corresponds to
/// `replayWAL`, `loadSnapshot` and `startRaft` in etcd's raftexample.
pub(crate) fn boot(
    config: &Config,
    custom: Option<Factory>,
    boot: Boot,
    effects: &Effects,
) -> Result<RaftNode, Halt> {
    let (mut store, mut recovered) = Store::open(config, effects)?;
    if boot.has_lived && recovered.is_blank {
        let detail = "the files of an earlier life are gone".to_owned();
        return Err(Halt { reason: HaltReason::Corrupt, detail });
    }
    assert!((1..=NodeSet::MAX).contains(&boot.id), "a node with the id {}", boot.id);
    assert!(recovered.is_new || !recovered.is_blank, "without a log, the files hold promises");
    if let (true, Start::Found { voters, learners }) = (recovered.is_new, boot.start) {
        let members = voters.union(learners);
        assert!(members.contains(boot.id), "n{} is not among the founders {members}", boot.id);
        store.found(Conf::founding(voters, learners).state);
    }
    let mut machine = Machine::with(custom, config.sessions_max);
    let kept = config.semantics.restore_last.then(|| recovered.snapshot.clone());
    let (conf_index, applied) = restore(&mut machine, &mut recovered.snapshot)?;
    let conf = Conf::new(conf_index, store.conf_state().clone());
    note_recovered(&store, &recovered, &machine, applied, effects)?;

    let reported = Reported {
        role: (squall_system::Role::Follower, u64::MAX, 0),
        vote: (store.hard_state().term, store.hard_state().vote),
        commit: store.hard_state().commit,
        last_index: store.last_index(),
    };
    let logger = Logger::root(Discard, o!());
    let raw = RawNode::new(&config.raft(boot.id, applied), store, &logger)
        .map_err(|error| Halt { reason: HaltReason::Library, detail: error.to_string() })?;
    let mut random = boot.random;
    let nonce = random.next_u64();
    let election_timeout = ElectionTimeout::new(random, config.election_ticks);
    if !conf.is_empty() {
        effects.note(conf.note());
    }
    let mut node = RaftNode {
        id: boot.id,
        config: *config,
        raw,
        machine,
        // Snapshots don't record past members, so assume that any known configuration had us.
        was_member: !conf.is_empty(),
        conf,
        election_timeout,
        ticks: 0,
        applied,
        applied_bytes: 0,
        waiting: Vec::new(),
        reported,
        proposals: Proposals::new(boot.id, nonce),
        reads: Reads::new(boot.id, nonce),
        asked_reads: AskedReads::default(),
        lease: Lease::new(config),
        leader_heard: 0,
        transfer: None,
        joint: None,
        joint_deadline: 0,
        deliveries: Deliveries::default(),
        lifecycle: Lifecycle::Member,
        unsaved: Unsaved::default(),
        pieces: InPieces::default(),
        unreachable: NodeSet::EMPTY,
    };
    effects.set_timer(TICK, config.tick, true);
    node.drain(boot.now, effects);
    node.force_members();
    if let Some(mut snapshot) = kept {
        restore(&mut node.machine, &mut snapshot)?;
    }
    Ok(node)
}

/// Restores `machine` from the snapshot, if there is one, consuming its data. Returns the index of
/// its configuration entry and the snapshot index.
fn restore(machine: &mut Machine, snapshot: &mut Option<SnapshotFile>) -> Result<(u64, u64), Halt> {
    let Some(snapshot) = snapshot else {
        return Ok((0, 0));
    };
    let state = format::read(&std::mem::take(&mut snapshot.data));
    match state.and_then(|state| machine.restore_owned(state.into())) {
        Some(conf_index) => Ok((conf_index, snapshot.index)),
        None => Err(Halt {
            reason: HaltReason::Corrupt,
            detail: format!("snapshot {} holds no state", snapshot.index),
        }),
    }
}

/// Reports the recovered state. Fails if the commit index is below the snapshot or past the end of
/// the log.
fn note_recovered(
    store: &Store,
    recovered: &Recovered,
    machine: &Machine,
    applied: u64,
    effects: &Effects,
) -> Result<(), Halt> {
    if recovered.cut_bytes > 0 {
        effects.note(Note::TailCut { bytes: recovered.cut_bytes });
    }
    let [first_index, last_index] = [store.first_index(), store.last_index()];
    let hard_state = store.hard_state();
    if hard_state.commit < applied || hard_state.commit > last_index {
        let detail = format!(
            "commit {} is not in {applied}..={last_index}, the snapshot and the end of the log",
            hard_state.commit
        );
        return Err(Halt { reason: HaltReason::Inconsistent, detail });
    }
    effects.note(Note::Recovered {
        term: hard_state.term,
        vote: hard_state.vote,
        commit: hard_state.commit,
        first_index,
        base_term: store.term(first_index - 1).unwrap_or(0),
        snapshot_index: applied,
        snapshot_digest: if recovered.snapshot.is_some() { machine.digest() } else { 0 },
    });
    for entry in (first_index..=last_index).filter_map(|index| store.entry(index)) {
        effects.note(message::appended(entry));
    }
    Ok(())
}
