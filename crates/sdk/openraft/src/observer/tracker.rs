//! Derives Raft events from the calls that openraft makes to an application's storage.
//!
//! This file doesn't depend on openraft, and serves all of its versions. It uses Squall's log indexes,
//! which start at 1, and so are one higher than openraft's.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::{self, Display};
use std::fs::File;
use std::hash::{Hash, Hasher};
use std::io::Write as _;
use std::sync::{Arc, Mutex, PoisonError};

/// A term, with node IDs of type `N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term<N> {
    pub(crate) number: u64,
    /// The candidate or leader, if several may share a number. That is openraft's default.
    pub(crate) node: Option<N>,
}

impl<N> Term<N> {
    /// The term of a node that has never voted, and of the entry that founds a cluster.
    pub(crate) const ZERO: Self = Term { number: 0, node: None };

    pub(crate) fn new(number: u64, node: Option<N>) -> Self {
        Term { number, node: node.filter(|_| number > 0) }
    }
}

impl<N: Display> Display for Term<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.node {
            Some(node) => write!(f, "{} of node {node}", self.number),
            None => write!(f, "{}", self.number),
        }
    }
}

/// The term and index of a log entry. Positions are ordered as openraft's log IDs are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position<N> {
    pub(crate) term: Term<N>,
    pub(crate) index: u64,
}

impl<N> Position<N> {
    /// The position before the first entry.
    pub(crate) const START: Self = Position { term: Term::ZERO, index: 0 };
}

/// An openraft vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot<N> {
    pub(crate) term: Term<N>,
    pub(crate) candidate: Option<N>,
    /// Whether a quorum has granted the vote, making the candidate the leader.
    pub(crate) is_committed: bool,
}

impl<N> Ballot<N> {
    /// The ballot of a node that has never voted.
    pub(crate) const NONE: Self = Ballot { term: Term::ZERO, candidate: None, is_committed: false };

    pub(crate) fn new(term: Term<N>, candidate: Option<N>, is_committed: bool) -> Self {
        if term.number == 0 { Self::NONE } else { Ballot { term, candidate, is_committed } }
    }

    /// Returns the candidate to report as durable.
    ///
    /// If a term has only one leader, openraft overwrites a node's vote with the winner of the
    /// election. That would look like a second vote in the same term, so there is none to report.
    pub(crate) fn durable_vote(&self) -> Option<&N> {
        self.term.node.as_ref()
    }
}

/// The members of a configuration.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Members<N> {
    pub(crate) voters: Vec<N>,
    /// The previous voters, during joint consensus.
    pub(crate) outgoing: Vec<N>,
    pub(crate) learners: Vec<N>,
}

impl<N: Clone + Ord> Members<N> {
    /// Creates the members from openraft's sets of voters, in which the outgoing ones come first, and
    /// from the IDs of all `nodes`.
    pub(crate) fn new(sets: &[BTreeSet<N>], nodes: impl Iterator<Item = N>) -> Self {
        let learners = nodes.filter(|id| !sets.iter().any(|set| set.contains(id))).collect();
        let mut sets = sets.iter().rev().map(|set| set.iter().cloned().collect());
        let voters = sets.next().unwrap_or_default();
        let outgoing = sets.next().unwrap_or_default();
        Members { voters, outgoing, learners }
    }

    fn all(&self) -> impl Iterator<Item = &N> {
        self.voters.iter().chain(&self.outgoing).chain(&self.learners)
    }
}

/// A configuration, and the index of its entry. The index is 0 if the node has no configuration.
#[derive(Clone, Debug)]
pub(crate) struct Config<N> {
    pub(crate) index: u64,
    pub(crate) members: Members<N>,
}

/// A log entry without its command.
#[derive(Clone, Debug)]
pub(crate) struct Entry<N> {
    pub(crate) position: Position<N>,
    pub(crate) digest: u64,
    /// The new members, if the entry changes them.
    pub(crate) members: Option<Members<N>>,
}

/// The state that a state machine reports after recovering or installing a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct MachineState<N> {
    pub(crate) applied: Position<N>,
    pub(crate) config: Config<N>,
    pub(crate) contents: Contents,
}

/// The application's description of its state machine. It is empty if the state is unknown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) digest: Option<u64>,
    /// JSON of the shape table, row key, row.
    pub(crate) tables: Option<String>,
}

impl From<Option<u64>> for Contents {
    fn from(digest: Option<u64>) -> Self {
        Contents { digest, tables: None }
    }
}

/// The state that a node recovers from storage at startup.
pub(crate) struct Recovered<N> {
    pub(crate) ballot: Ballot<N>,
    pub(crate) commit: u64,
    pub(crate) purged: Position<N>,
    pub(crate) entries: Vec<Entry<N>>,
    pub(crate) machine: MachineState<N>,
}

impl<N: Ord + Display> Recovered<N> {
    /// Checks for contradictions that openraft doesn't detect at startup, and that would otherwise
    /// surface much later. The error names the storage method at fault.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let positions = || self.entries.iter().map(|entry| &entry.position);
        let mut pairs = std::iter::once(&self.purged).chain(positions()).zip(positions());
        if let Some((before, entry)) = pairs.find(|(before, entry)| entry.term < before.term) {
            return Err(format!(
                "`try_get_log_entries` returned entry {} (term {}) after entry {} (term {}); check \
                 that `truncate` also removes entries from the disk",
                entry.index, entry.term, before.index, before.term
            ));
        }

        self.validate_membership()
    }

    /// Checks that the state machine has restored the latest membership that it has applied.
    fn validate_membership(&self) -> Result<(), String> {
        let Position { term, index: applied } = &self.machine.applied;
        let config = self.machine.config.index;

        // If the node crashed while installing a snapshot, its log may still hold entries that
        // conflict with the snapshot. The log is known to match only up to an entry from the same
        // term as the applied one.
        let last_match = self.entries.iter().rposition(|entry| entry.position.term == *term);
        let matching = &self.entries[..last_match.map_or(0, |offset| offset + 1)];
        let in_log = matching.iter().filter(|entry| entry.members.is_some());

        // The first entry of every log is a membership, even if it has been purged.
        let indexes = std::iter::once(1).chain(in_log.map(|entry| entry.position.index));
        match indexes.take_while(|index| index <= applied).last() {
            Some(latest) if latest > config => Err(format!(
                "`applied_state` returned entry {applied} as applied, but {}; the state machine \
                 must restore its membership along with its data",
                match config {
                    0 => "no membership".to_owned(),
                    _ => format!("the membership of entry {config}, which entry {latest} replaced"),
                }
            )),
            _ => Ok(()),
        }
    }
}

/// Checks the index that was `found` in the current snapshot, or 0 if there was none. It must reach the
/// `newest` snapshot from before the call, because openraft may have purged the log up to there.
pub(crate) fn validate_snapshot(found: u64, newest: u64) -> Result<(), String> {
    if found >= newest {
        return Ok(());
    }
    Err(format!(
        "`get_current_snapshot` returned the last index {:?}, although `build_snapshot` or \
         `install_snapshot` had completed a snapshot up to index {}",
        found.checked_sub(1),
        newest - 1
    ))
}

/// The role that follows from a node's vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Follower,
    Candidate,
    Leader,
}

/// A step of a node. The page "Raft events" in Squall's book describes the fields.
pub(crate) enum Event<'a, N> {
    Recovered { id: &'a N, state: &'a Recovered<N> },
    Role { role: Role, term: &'a Term<N>, leader: Option<&'a N>, is_resumed: bool },
    Vote { term: &'a Term<N>, candidate: &'a N },
    Append { entry: &'a Entry<N>, is_blank: bool },
    Truncate { from: u64 },
    Persisted { ballot: &'a Ballot<N>, last_index: u64 },
    Commit { index: u64 },
    Apply { position: &'a Position<N>, contents: &'a Contents },
    Conf(&'a Config<N>),
    SnapshotTaken(&'a Position<N>),
    SnapshotInstalled(&'a MachineState<N>),
    Compact { first_index: u64 },
}

/// The destination of a tracker's events.
pub(crate) trait Sink<N> {
    /// Receives the next event.
    fn report(&mut self, event: Event<'_, N>);
}

/// A node's Raft state, as inferred from openraft's storage calls. Each change goes to the sink `S`.
pub(crate) struct Tracker<N, S> {
    pub(crate) sink: S,
    pub(crate) id: N,
    pub(crate) ballot: Ballot<N>,
    /// The most recent vote that is known to be durable.
    saved_ballot: Ballot<N>,
    /// Whether this node won the election for `ballot`, but then stepped down because it was
    /// restarted or removed from the cluster.
    has_stepped_down: bool,
    /// The position just before the first of the `entries`.
    pub(crate) base: Position<N>,
    entries: VecDeque<Entry<N>>,
    /// The index up to which the log is durable.
    durable: u64,
    /// The last log index of each unflushed append, keyed by the append's sequence number.
    flushes: BTreeMap<u64, u64>,
    appends: u64,
    pub(crate) commit: u64,
    pub(crate) machine: MachineState<N>,
    /// The highest log index that has been passed to the state machine. Until the applied index
    /// catches up, the state machine may be at any index between the two.
    pub(crate) applying: u64,
    /// The latest configuration, which openraft uses even if it is uncommitted.
    pub(crate) config: Config<N>,
    /// The highest index that has been reported as recovered or as part of a snapshot.
    snapshot: u64,
    /// A snapshot that includes entries which have not been reported as applied yet.
    early_snapshot: Option<Position<N>>,
    /// A purge that relies on `early_snapshot`, and so must be reported after it.
    early_purge: Option<Position<N>>,
    /// The highest index of the snapshots that this process has built or installed, or 0.
    pub(crate) newest_snapshot: u64,
    /// Whether a snapshot has been built or installed since the current one was last read back.
    pub(crate) has_unread_snapshot: bool,
}

impl<N: Clone + Ord, S: Sink<N>> Tracker<N, S> {
    /// Creates a tracker for the node `id`, and reports its recovered `state`, except for its role.
    /// `resumes_term` says whether a leader continues to lead after a restart.
    pub(crate) fn new(id: N, mut state: Recovered<N>, resumes_term: bool, mut sink: S) -> Self {
        // The state machine may be ahead of the log, for example if the node crashed after it installed
        // a snapshot. openraft then purges the whole log.
        let applied = state.machine.applied.index;
        let last = state.entries.last().map_or(&state.purged, |entry| &entry.position);
        if state.machine.applied > *last {
            state.purged = state.machine.applied.clone();
            state.entries.clear();
        }
        state.commit = state.commit.max(applied);
        sink.report(Event::Recovered { id: &id, state: &state });

        let mut tracker = Tracker {
            sink,
            id,
            saved_ballot: state.ballot.clone(),
            ballot: state.ballot,
            has_stepped_down: false,
            base: state.purged,
            entries: state.entries.into(),
            durable: 0,
            flushes: BTreeMap::new(),
            appends: 0,
            commit: state.commit,
            config: state.machine.config.clone(),
            machine: state.machine,
            applying: applied,
            snapshot: applied,
            early_snapshot: None,
            early_purge: None,
            newest_snapshot: 0,
            has_unread_snapshot: false,
        };
        tracker.report_log();

        // openraft acknowledges recovered entries without flushing them again.
        tracker.durable = tracker.last_index();
        tracker.has_stepped_down =
            tracker.role() == Role::Leader && (!resumes_term || tracker.is_removed());
        tracker
    }

    pub(crate) fn role(&self) -> Role {
        let is_own = self.ballot.candidate.as_ref() == Some(&self.id) && !self.has_stepped_down;
        match (is_own, self.ballot.is_committed) {
            (true, true) => Role::Leader,
            (true, false) => Role::Candidate,
            (false, _) => Role::Follower,
        }
    }

    pub(crate) fn leader(&self) -> Option<&N> {
        let is_known = self.ballot.is_committed && !self.has_stepped_down;
        self.ballot.candidate.as_ref().filter(|_| is_known)
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.entries.back().map_or(self.base.index, |entry| entry.position.index)
    }

    pub(crate) fn entries_after(&self, index: u64) -> impl Iterator<Item = &Entry<N>> {
        self.entries.range(self.count_up_to(index)..)
    }

    /// Returns whether this node knows that a configuration without it has been committed.
    fn is_removed(&self) -> bool {
        self.config.index <= self.commit && !self.config.members.all().any(|id| *id == self.id)
    }

    /// Returns the number of entries up to and including `index`.
    fn count_up_to(&self, index: u64) -> usize {
        self.entries.partition_point(|entry| entry.position.index <= index)
    }

    fn unapplied_configs(&self) -> impl Iterator<Item = Config<N>> + '_ {
        self.entries_after(self.machine.applied.index).filter_map(|entry| {
            Some(Config { index: entry.position.index, members: entry.members.clone()? })
        })
    }

    /// Records a vote that is about to be saved.
    pub(crate) fn vote(&mut self, ballot: Ballot<N>) {
        if ballot == self.ballot {
            return;
        }

        if let (Some(candidate), false) = (&ballot.candidate, ballot.is_committed) {
            self.sink.report(Event::Vote { term: &ballot.term, candidate });
        }
        self.ballot = ballot;
        self.has_stepped_down = false;
        self.report_role(false);
    }

    /// Records that the latest vote has been saved.
    pub(crate) fn vote_saved(&mut self) {
        self.saved_ballot = self.ballot.clone();
        self.report_persisted();
    }

    /// Records that this node has stepped down, even though its vote is unchanged.
    pub(crate) fn step_down(&mut self) {
        if self.role() != Role::Follower {
            self.has_stepped_down = true;
            self.report_role(false);
        }
    }

    /// Records that entries are about to be appended to the log. Returns a sequence number to pass
    /// to [`Tracker::flushed`] once they are durable.
    pub(crate) fn append(&mut self, entries: impl Iterator<Item = Entry<N>>) -> u64 {
        for entry in entries {
            let index = entry.position.index;
            let members = entry.members.clone();
            self.entries.push_back(entry);
            self.report_entry(self.entries.len() - 1);
            if let Some(members) = members {
                self.report_config(Config { index, members });
            }
        }

        self.appends += 1;
        self.flushes.insert(self.appends, self.last_index());
        self.appends
    }

    /// Records that the append with the given sequence number has become durable.
    pub(crate) fn flushed(&mut self, number: u64) {
        self.durable = self.durable.max(self.flushes.remove(&number).unwrap_or(0));
        self.report_persisted();
    }

    /// Records that the entries after index `last` are about to be removed.
    pub(crate) fn truncate_after(&mut self, last: u64) {
        if last >= self.last_index() {
            return;
        }

        self.sink.report(Event::Truncate { from: last + 1 });
        self.entries.truncate(self.count_up_to(last));

        // Neither an earlier flush nor one in flight makes the replacement entries durable.
        self.durable = self.durable.min(last);
        self.flushes.values_mut().for_each(|index| *index = last.min(*index));

        self.report_configs();
    }

    /// Records that the entries up to and including `last` are about to be removed.
    pub(crate) fn purge(&mut self, last: Position<N>) {
        if last.index > self.snapshot && self.has_snapshot_of(last.index) {
            self.early_purge = Some(last);
        } else if last.index > self.base.index {
            self.sink.report(Event::Compact { first_index: last.index + 1 });
            self.discard_up_to(last);
        }
    }

    /// Returns whether a completed snapshot includes the entry at `index`, even if that is not reported yet.
    pub(crate) fn has_snapshot_of(&self, index: u64) -> bool {
        let early = self.early_snapshot.as_ref().map_or(0, |last| last.index);
        index <= self.snapshot.max(early)
    }

    fn discard_up_to(&mut self, last: Position<N>) {
        self.entries.drain(..self.count_up_to(last.index));
        self.base = last;
    }

    /// Records a commit index that openraft has passed to the log storage.
    pub(crate) fn commit(&mut self, index: u64) {
        if index > self.commit {
            self.commit = index;
            self.sink.report(Event::Commit { index });
        }
    }

    /// Records that the state machine is about to apply entries, or a snapshot, up to `index`.
    pub(crate) fn begin_apply(&mut self, index: u64) {
        self.applying = index;
    }

    /// Records that the state machine has applied a batch of entries, and has these `contents` after
    /// the last one.
    pub(crate) fn applied(&mut self, batch: &[Position<N>], contents: Contents) {
        let Some((last, others)) = batch.split_last() else { return };
        for position in others {
            self.sink.report(Event::Apply { position, contents: &Contents::default() });
        }
        self.sink.report(Event::Apply { position: last, contents: &contents });

        let configs = self.unapplied_configs().take_while(|config| config.index <= last.index);
        if let Some(config) = configs.last() {
            self.machine.config = config;
        }
        self.machine.applied = last.clone();
        self.machine.contents = contents;
        self.report_early_snapshot();
    }

    /// Records that the state machine has built a snapshot.
    pub(crate) fn snapshot_taken(&mut self, last: Position<N>) {
        self.add_snapshot(last.index);
        self.report_snapshot(last);
    }

    fn add_snapshot(&mut self, index: u64) {
        self.newest_snapshot = self.newest_snapshot.max(index);
        self.has_unread_snapshot = true;
    }

    fn report_snapshot(&mut self, last: Position<N>) {
        // The builder runs in another task, and may have seen a batch that is still being applied.
        if self.machine.applied.index < last.index && last.index <= self.applying {
            self.early_snapshot = Some(last);
        } else if last.index > 0 {
            self.snapshot = self.snapshot.max(last.index);
            self.sink.report(Event::SnapshotTaken(&last));
        }
    }

    /// Records that the state machine has installed a snapshot from the leader.
    pub(crate) fn snapshot_installed(&mut self, machine: MachineState<N>) {
        self.sink.report(Event::SnapshotInstalled(&machine));
        let index = machine.applied.index;
        self.discard_up_to(machine.applied.clone());
        self.machine = machine;
        self.snapshot = index;
        self.add_snapshot(index);
        self.commit = self.commit.max(index);
        self.durable = self.durable.max(index);

        // Unlike the checks' model, openraft keeps the entries after the snapshot.
        self.report_log();
        self.report_persisted();
        self.report_early_snapshot();
    }

    fn report_early_snapshot(&mut self) {
        if let Some(last) = self.early_snapshot.take() {
            self.report_snapshot(last);
        }
        if let Some(last) = self.early_purge.take() {
            self.purge(last);
        }
    }

    fn report_role(&mut self, is_resumed: bool) {
        let role = self.role();
        let leader = self.leader().cloned();
        let term = &self.ballot.term;
        self.sink.report(Event::Role { role, term, leader: leader.as_ref(), is_resumed });
    }

    fn report_log(&mut self) {
        (0..self.entries.len()).for_each(|offset| self.report_entry(offset));
        self.report_configs();
    }

    fn report_entry(&mut self, offset: usize) {
        // Each leader begins with a blank entry. Not every type of entry can tell whether it is one.
        let entry = &self.entries[offset];
        let previous = if offset == 0 { &self.base } else { &self.entries[offset - 1].position };
        self.sink.report(Event::Append { entry, is_blank: entry.position.term != previous.term });
    }

    fn report_persisted(&mut self) {
        self.sink.report(Event::Persisted { ballot: &self.saved_ballot, last_index: self.durable });
    }

    /// Reports the last applied configuration, followed by any unapplied ones in the log.
    fn report_configs(&mut self) {
        let unapplied: Vec<_> = self.unapplied_configs().collect();
        self.report_config(self.machine.config.clone());
        unapplied.into_iter().for_each(|config| self.report_config(config));
    }

    fn report_config(&mut self, config: Config<N>) {
        if config.index > 0 {
            self.sink.report(Event::Conf(&config));
        }
        self.config = config;
    }
}

/// A shared tracker inside a real server. It does nothing unless its node is observed.
#[derive(Clone)]
pub(crate) struct Reporter<N>(Option<Arc<Mutex<Tracker<N, EventFile>>>>);

impl<N: Clone + Ord + Hash + Display> Reporter<N> {
    pub(crate) const INACTIVE: Self = Reporter(None);

    /// Reports a node's recovery to `file`. The other arguments are those of [`Tracker::new`].
    pub(crate) fn start(id: N, state: Recovered<N>, resumes_term: bool, file: EventFile) -> Self {
        let validity = state.validate();
        let mut tracker = Tracker::new(id, state, resumes_term, file);
        tracker.report_role(tracker.role() == Role::Leader);
        tracker.sink.flush();

        let reporter = Reporter(Some(Arc::new(Mutex::new(tracker))));
        reporter.assert("storage-contract", validity);
        reporter
    }

    pub(crate) fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Runs a step of the tracker. Its events leave under the lock, so that they stay in order.
    pub(crate) fn track<T>(&self, step: impl FnOnce(&mut Tracker<N, EventFile>) -> T) -> Option<T> {
        let mut tracker = self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner);
        let result = step(&mut tracker);
        tracker.sink.flush();
        Some(result)
    }

    /// Reports a commit index. A leader that has thereby removed itself steps down, which causes no
    /// call to the storage.
    pub(crate) fn commit(&self, index: u64) {
        self.track(|tracker| {
            tracker.commit(index);
            if tracker.role() == Role::Leader && tracker.is_removed() {
                tracker.step_down();
            }
        });
    }

    /// Does the same as [`commit`](Self::commit), for a commit that may have been decided long ago.
    ///
    /// openraft 0.10 can postpone `save_committed` across an election. A new leader would then seem to
    /// commit an earlier term's entry by itself, which is unsafe (Raft §5.4.2). Such a commit and its
    /// consequences are therefore held back, until the leader commits its own entry or steps down.
    pub(crate) fn commit_late(&self, index: u64) {
        self.track(|tracker| {
            let entry = tracker.entries_after(index.saturating_sub(1)).next();
            let is_inherited =
                entry.is_some_and(|entry| entry.position.term != tracker.ballot.term);
            if is_inherited && tracker.role() == Role::Leader {
                tracker.sink.held.get_or_insert_with(String::new);
            } else {
                tracker.sink.release();
            }
        });
        self.commit(index);
    }

    /// Fails the run with the assertion `name` if `validity` is an error.
    pub(crate) fn assert(&self, name: &str, validity: Result<(), String>) {
        if let Err(problem) = validity {
            let fields = format!(r#""name":"{name}","message":{}"#, quoted(problem));
            self.track(|tracker| tracker.sink.lines += &line("assertion", &fields));
        }
    }

    /// Reports a purge, unless the snapshot that replaces the entries is still on its way.
    ///
    /// openraft 0.9 purges a follower's log while it installs the leader's snapshot. That only does
    /// harm if the node stops in between, and Squall then finds the gap in the recovered state.
    pub(crate) fn purge(&self, last: Position<N>) {
        self.track(|tracker| {
            if tracker.has_snapshot_of(last.index) {
                tracker.purge(last);
            }
        });
    }
}

/// Returns the number of entries between two snapshots, if Squall has chosen one for this run.
pub(crate) fn snapshot_entries() -> Option<u64> {
    std::env::var_os("SQUALL_RAFT_EVENTS")?;
    let text = std::env::var("SQUALL_SNAPSHOT_ENTRIES").ok().filter(|text| !text.is_empty())?;
    let entries = text.parse().ok().filter(|entries| *entries > 0);
    if entries.is_none() {
        report_mistake(&format!("SQUALL_SNAPSHOT_ENTRIES is `{text}`, but must be above 0"));
    }
    entries
}

/// Tells Squall that the events of this server can't be used.
pub(crate) fn report_mistake(problem: &str) {
    if let Some(mut file) = EventFile::open(None) {
        file.lines = line("error", &format!(r#""message":{}"#, quoted(problem)));
        file.flush();
    }
}

/// The file that `$SQUALL_RAFT_EVENTS` names, which takes one line of JSON for each event.
pub(crate) struct EventFile {
    file: File,
    /// The events of the current step, which share one write.
    lines: String,
    /// The events that [`Reporter::commit_late`] is holding back, if it is.
    held: Option<String>,
    /// Whether the node has been in a term that includes its candidate.
    orders_ids: bool,
    /// Whether the sort keys of some members have had another order than their IDs.
    has_wrong_keys: bool,
}

impl EventFile {
    pub(crate) fn new(file: File) -> Self {
        let lines = String::new();
        EventFile { file, lines, held: None, orders_ids: false, has_wrong_keys: false }
    }

    /// Opens the file, unless the server runs outside Squall or another `group` is observed.
    pub(crate) fn open(group: Option<&str>) -> Option<Self> {
        let path = std::env::var_os("SQUALL_RAFT_EVENTS")?;
        let chosen = std::env::var_os("SQUALL_RAFT_GROUP").unwrap_or_default();
        if group.is_some_and(|group| !chosen.is_empty() && chosen != group) {
            return None;
        }

        let file = File::options().append(true).open(path);
        Some(EventFile::new(file.expect("cannot open $SQUALL_RAFT_EVENTS")))
    }

    /// Checks that the sort keys have the order of the IDs, before any term depends on that.
    fn check_sort_keys<N: Clone + Ord + Hash>(&mut self, event: &Event<'_, N>) {
        match event {
            Event::Conf(config) => {
                let ids: BTreeSet<_> = config.members.all().collect();
                let keys: Vec<_> = ids.into_iter().map(sort_key).collect();
                self.has_wrong_keys |= keys.windows(2).any(|pair| pair[0] >= pair[1]);
            }
            Event::Vote { term, .. } | Event::Role { term, .. } => {
                self.orders_ids |= term.node.is_some();
            }
            _ => {}
        }

        if self.orders_ids && self.has_wrong_keys {
            report_mistake("change `sort_key` in the observer to match the order of the node IDs");
        }
    }

    /// Adds a line to the node's log in the trace. Unlike stderr, that also works in process.
    pub(crate) fn log(&mut self, text: impl Display) {
        let message = quoted(format!("squall observer: {text}"));
        self.lines += &line("log", &format!(r#""message":{message}"#));
    }

    /// Stops holding events back.
    fn release(&mut self) {
        self.lines.extend(self.held.take());
    }

    fn flush(&mut self) {
        self.file.write_all(self.lines.as_bytes()).expect("Squall accepts every event");
        self.lines.clear();
    }
}

impl<N: Clone + Ord + Hash + Display> Sink<N> for EventFile {
    fn report(&mut self, event: Event<'_, N>) {
        self.check_sort_keys(&event);
        let (kind, fields) = to_json(event);
        let line = line("raft", &format!(r#""{kind}":{{{fields}}}"#));
        match (&mut self.held, kind) {
            (Some(held), "commit" | "apply" | "snapshot_taken" | "compact") => *held += &line,
            _ => self.lines += &line,
        }
        if kind == "role" {
            self.release();
        }
    }
}

fn line(kind: &str, fields: &str) -> String {
    format!("{{\"{kind}\":{{{fields}}}}}\n")
}

/// Returns the kind of an event, and its fields as JSON.
fn to_json<N: Hash + Display>(event: Event<'_, N>) -> (&'static str, String) {
    match event {
        Event::Recovered { id, state } => ("recovered", recovered_fields(id, state)),
        Event::Role { role, term, leader, is_resumed } => {
            let role = format!("{role:?}").to_lowercase();
            let term = term_json(term);
            let leader = or_null(leader.map(quoted));
            let resumed = if is_resumed { r#","resumed":true"# } else { "" };
            ("role", format!(r#""role":"{role}","term":{term},"leader":{leader}{resumed}"#))
        }
        Event::Vote { term, candidate } => {
            ("vote", format!(r#""term":{},"candidate":{}"#, term_json(term), quoted(candidate)))
        }
        Event::Append { entry, is_blank } => {
            let kind = match (&entry.members, is_blank) {
                (Some(_), _) => "conf",
                (None, true) => "empty",
                (None, false) => "command",
            };
            let fields = position_fields(&entry.position, &Some(entry.digest).into());
            ("append", format!(r#"{fields},"kind":"{kind}""#))
        }
        Event::Truncate { from } => ("truncate", format!(r#""from":{from}"#)),
        // openraft doesn't require the commit index to be durable.
        Event::Persisted { ballot, last_index } => {
            let vote = ballot_fields(ballot);
            ("persisted", format!(r#"{vote},"commit":0,"last_index":{last_index}"#))
        }
        Event::Commit { index } => ("commit", format!(r#""index":{index}"#)),
        Event::Apply { position, contents } => ("apply", position_fields(position, contents)),
        Event::Conf(Config { index, members }) => {
            let list = |ids: &[N]| ids.iter().map(quoted).collect::<Vec<_>>().join(",");
            let voters = list(&members.voters);
            let outgoing = list(&members.outgoing);
            let learners = list(&members.learners);
            let all =
                format!(r#""voters":[{voters}],"outgoing":[{outgoing}],"learners":[{learners}]"#);
            ("conf", format!(r#""index":{index},{all}"#))
        }
        Event::SnapshotTaken(last) => {
            ("snapshot_taken", position_fields(last, &Contents::default()))
        }
        Event::SnapshotInstalled(machine) => {
            ("snapshot_installed", position_fields(&machine.applied, &machine.contents))
        }
        Event::Compact { first_index } => ("compact", format!(r#""first_index":{first_index}"#)),
    }
}

fn recovered_fields<N: Hash + Display>(id: &N, state: &Recovered<N>) -> String {
    let Recovered { ballot, commit, purged, machine, .. } = state;
    let applied = machine.applied.index;
    let contents = if applied > 0 { &machine.contents } else { &Contents::default() };
    let contents = contents_fields("snapshot_digest", contents);

    let node = format!(r#""id":{},"sort_key":"{}""#, quoted(id), sort_key(id));
    let vote = ballot_fields(ballot);
    let log =
        format!(r#""first_index":{},"base_term":{}"#, purged.index + 1, term_json(&purged.term));
    let machine = format!(r#""snapshot_index":{applied},{contents}"#);
    format!(r#"{node},{vote},"commit":{commit},{log},{machine}"#)
}

fn ballot_fields<N: Display>(ballot: &Ballot<N>) -> String {
    let vote = or_null(ballot.durable_vote().map(quoted));
    format!(r#""term":{},"vote":{vote}"#, term_json(&ballot.term))
}

fn position_fields<N: Display>(
    Position { term, index }: &Position<N>,
    contents: &Contents,
) -> String {
    format!(r#""index":{index},"term":{},{}"#, term_json(term), contents_fields("digest", contents))
}

/// Formats the digest under `digest_key`, and any tables on the same line.
fn contents_fields(digest_key: &str, contents: &Contents) -> String {
    let digest = format!(r#""{digest_key}":{}"#, or_null(contents.digest));
    match &contents.tables {
        Some(tables) => format!(r#"{digest},"state":{}"#, tables.replace('\n', " ")),
        None => digest,
    }
}

fn term_json<N: Display>(term: &Term<N>) -> String {
    match &term.node {
        Some(node) => format!("[{},{}]", term.number, quoted(node)),
        None => term.number.to_string(),
    }
}

fn quoted(text: impl Display) -> String {
    let text = text.to_string().replace('\\', r"\\").replace('"', r#"\""#);
    format!(r#""{}""#, text.replace(char::is_control, " "))
}

fn or_null(value: Option<impl Display>) -> String {
    value.map_or("null".to_owned(), |value| value.to_string())
}

/// Returns a text that sorts among those of other node IDs as `id` does among the IDs.
///
/// The text of the ID itself would not: "10" sorts before "9". But `Hash` visits the same fields as a
/// derived `Ord` does, in the same order, so the key lists those in hexadecimal. This suits unsigned
/// integers, strings, UUIDs and any struct of them. If your IDs have another order, change this function.
pub(crate) fn sort_key(id: &impl Hash) -> String {
    struct Fields(String);

    impl Hasher for Fields {
        fn write(&mut self, bytes: &[u8]) {
            self.0.extend(bytes.iter().map(|byte| format!("{byte:02x}")));
            // This sorts before any digit, so that a string precedes its extensions.
            self.0.push('.');
        }

        fn write_u16(&mut self, number: u16) {
            self.write(&number.to_be_bytes());
        }

        fn write_u32(&mut self, number: u32) {
            self.write(&number.to_be_bytes());
        }

        fn write_u64(&mut self, number: u64) {
            self.write(&number.to_be_bytes());
        }

        fn write_u128(&mut self, number: u128) {
            self.write(&number.to_be_bytes());
        }

        fn write_usize(&mut self, number: usize) {
            self.write(&number.to_be_bytes());
        }

        fn finish(&self) -> u64 {
            digest(&self.0)
        }
    }

    let mut fields = Fields(String::new());
    id.hash(&mut fields);
    fields.0
}

/// Returns a hash of `value` that is the same in every process.
pub fn digest(value: &(impl Hash + ?Sized)) -> u64 {
    /// The 64-bit FNV-1a hash. The one in `std` may differ between two releases of a server.
    struct Fnv(u64);

    impl Hasher for Fnv {
        fn write(&mut self, bytes: &[u8]) {
            for byte in bytes {
                self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            }
        }

        fn finish(&self) -> u64 {
            self.0
        }
    }

    let mut hasher = Fnv(0xcbf2_9ce4_8422_2325);
    value.hash(&mut hasher);
    hasher.finish()
}
