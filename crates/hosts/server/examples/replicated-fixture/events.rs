//! The Raft events of the fixture, as the book's page "Raft events" describes them.
//!
//! The first entry of the fixture's log holds the initial members, and no leader has appended it.
//! The events treat it as the configuration at index 0, so each of their indexes is one less than
//! the position in [`Storage::log`].

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;

use crate::{Id, Role, Storage, digest_of, habits, own_number};

/// Writes the events of one Raft node, and leaves out those that would repeat its state.
pub(crate) struct Reporter {
    /// The destination of the events. Outside Squall, there is none.
    file: Option<File>,
    role: Option<(Role, usize)>,
    configuration: Option<(usize, BTreeSet<Id>)>,
    commit: usize,
}

impl Reporter {
    /// Reports the state that a node has recovered. Its role must follow.
    pub(crate) fn start(storage: &Storage) -> Self {
        let path = std::env::var_os("SQUALL_RAFT_EVENTS");
        let file = path.map(|path| File::options().append(true).open(path).unwrap());
        let mut reporter = Reporter { file, role: None, configuration: None, commit: 1 };

        let term = storage.term;
        let vote = id_of(storage.vote);
        let id = stated_id().map(|id| format!(r#""id":{id},"#)).unwrap_or_default();
        let empty = r#""commit":0,"first_index":1,"base_term":0,"snapshot_index":0"#;
        reporter.report("recovered", &format!(r#"{id}"term":{term},"vote":{vote},{empty}"#));

        for position in 1..storage.log.len() {
            reporter.entry(storage, position);
        }
        reporter.configuration(storage);
        reporter
    }

    pub(crate) fn role(&mut self, role: Role, term: usize) {
        if self.role.replace((role, term)) == Some((role, term)) {
            return;
        }

        let name = match role {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        self.report("role", &format!(r#""role":"{name}","term":{term},"leader":0"#));
    }

    /// Reports that a leader continues in its term after a restart.
    pub(crate) fn resumed(&mut self, term: usize) {
        self.role = Some((Role::Leader, term));
        self.report("role", &format!(r#""role":"leader","term":{term},"leader":0,"resumed":true"#));
    }

    pub(crate) fn vote(&mut self, term: usize, candidate: Id) {
        let candidate = id_of(candidate);
        self.report("vote", &format!(r#""term":{term},"candidate":{candidate}"#));
    }

    /// Reports that the entries from `position` on are about to be replaced.
    pub(crate) fn truncate(&mut self, position: usize) {
        self.report("truncate", &format!(r#""from":{}"#, position - 1));
    }

    /// Reports the entry that has just been added to the log, and any change of the members.
    pub(crate) fn append(&mut self, storage: &Storage) {
        self.entry(storage, storage.last_index());
        self.configuration(storage);
    }

    pub(crate) fn persisted(&mut self, storage: &Storage) {
        let term = storage.term;
        let vote = id_of(storage.vote);
        let last_index = storage.last_index().saturating_sub(1);
        let fields = format!(r#""term":{term},"vote":{vote},"commit":0,"last_index":{last_index}"#);
        self.report("persisted", &fields);
    }

    pub(crate) fn commit(&mut self, position: usize) {
        if position > self.commit {
            self.commit = position;
            self.report("commit", &format!(r#""index":{}"#, position - 1));
        }
    }

    pub(crate) fn apply(&mut self, position: usize, digest: u64) {
        if position > 1 {
            self.report("apply", &format!(r#""index":{},"digest":{digest}"#, position - 1));
        }
    }

    fn entry(&mut self, storage: &Storage, position: usize) {
        let index = position - 1;
        if index == 0 {
            return;
        }

        let entry = &storage.log[position];
        let kind = match entry.command.split(' ').next() {
            Some("NOOP") => "empty",
            Some("MEMBERS") => "conf",
            _ => "command",
        };
        let term = entry.term;
        let digest = digest_of(&entry.command);
        let fields = format!(r#""index":{index},"term":{term},"kind":"{kind}","digest":{digest}"#);
        self.report("append", &fields);
    }

    fn configuration(&mut self, storage: &Storage) {
        let latest = storage.configurations().next();
        if let Some((position, members)) = &latest
            && latest != self.configuration
        {
            let voters = Vec::from_iter(members.iter().copied().map(id_of));
            self.report("conf", &format!(r#""index":{},"voters":{voters:?}"#, position - 1));
        }
        self.configuration = latest;
    }

    fn report(&mut self, kind: &str, fields: &str) {
        if let Some(file) = &mut self.file {
            let line = format!("{{\"raft\":{{\"{kind}\":{{{fields}}}}}}}\n");
            file.write_all(line.as_bytes()).unwrap();
        }
    }
}

/// Returns the ID by which the events name a node. 0 always stands for nobody.
fn id_of(node: Id) -> usize {
    if habits::OWN_IDS.is_on() { node * 100 } else { node }
}

/// Returns the ID that this node states when it recovers, if the server has its own.
fn stated_id() -> Option<usize> {
    let generation = usize::from(habits::has_started_afresh());
    habits::OWN_IDS.is_on().then(|| id_of(own_number()) + generation)
}
