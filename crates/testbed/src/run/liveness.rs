//! What is demanded of a cluster during the storm. If it is not done, the message says what each node
//! waited for.

use system::{Nanos, NodeId, NodeSet, Role, System, Table, TableBound, View};
use trace::FaultId;

use crate::finding::Finding;
use crate::plan;
use crate::signatures::Liveness;
use crate::world::{Due, World};

/// How often the liveness of the cluster is checked.
const CHECK_EVERY: Nanos = 50_000_000;

impl<S: System> World<'_, S> {
    /// Checks which nodes could decide, and whether they did.
    pub(crate) fn check_liveness(&mut self) {
        if !self.stage.is_storm() {
            return;
        }
        self.watch_links();
        self.watch_nodes();
        let now = self.now();
        let watch = &self.recorder.watch;
        if let Some((quorum, bound)) = watch.due_quorum(now, |id| self.slots.view(id)) {
            self.recorder.counters.demands += 1;
            if let Some(mut finding) = self.missing(quorum, bound) {
                finding.message = self.stuck(&finding.message, quorum, bound);
                return self.not_live(finding.of_nodes(quorum.iter()));
            }
        }
        if let Some(finding) = self.overfull() {
            return self.not_live(finding);
        }
        self.queue.push(now + CHECK_EVERY, Due::Watch);
    }

    /// What this quorum could have done within the bound, and did not.
    fn missing(&self, quorum: NodeSet, bound: Nanos) -> Option<Finding> {
        let (now, watch) = (self.queue.now(), &self.recorder.watch);
        if !watch.has_answered(now, bound) {
            let finding = Finding::new(Liveness::NoProgress, "no client got an answer".to_owned());
            return Some(finding.since(watch.answered.still));
        }
        watch.demand.unmet(now, bound).or_else(|| self.overdue_change(quorum, bound))
    }

    /// Updates how far each node is.
    pub(crate) fn watch_nodes(&mut self) {
        let (now, events) = (self.queue.now(), self.recorder.events());
        self.recorder.watch.check_answers(now, events);
        for slot in self.slots.iter() {
            if let Some(program) = &slot.program {
                self.recorder.watch.check_node(now, events, slot.id, &program.view());
            }
        }
    }

    /// Updates which nodes hear each other.
    pub(crate) fn watch_links(&mut self) {
        if self.stage.is_storm() {
            let is_cut = |from, to| self.network.is_cut(from, to).is_some();
            let view = |id| self.slots.view(id);
            self.recorder.watch.check_links(self.queue.now(), self.slots.len(), is_cut, view);
        }
    }

    /// A fault has begun or ended.
    pub(crate) fn watch_fault(&mut self, number: FaultId) {
        if self.scope.rules_out(number).is_some() {
            return;
        }
        let fault = plan::fault(self.plan, number);
        let ends = (fault.at + fault.lasts).max(self.queue.now());
        self.recorder.watch.disturb(ends, !Self::disturbs(&fault.fault));
        self.watch_links();
    }

    /// A node that keeps more of something than it declares.
    fn overfull(&self) -> Option<Finding> {
        self.slots.iter().find_map(|slot| {
            let tables = slot.program.as_ref()?.tables();
            let most = |table: &Table| match table.most {
                TableBound::Size(most) => most,
                TableBound::Requests => slot.unanswered.len() as u64,
            };
            let table = tables.into_iter().find(|table| table.size > most(table))?;
            let why = match table.most {
                TableBound::Size(most) => format!("it declares at most {most}"),
                TableBound::Requests => {
                    format!("only {} requests wait for its answer", slot.unanswered.len())
                }
            };
            let message = format!("n{} keeps {} {}, and {why}", slot.id, table.size, table.name);
            let since = self.recorder.watch.node(slot.id).commit.still;
            Some(Finding::new(Liveness::Backlog, message).since(since).of_nodes([slot.id]))
        })
    }

    /// What did not happen, and since when each node waits for what.
    fn stuck(&self, what: &str, quorum: NodeSet, bound: Nanos) -> String {
        let waits = self.slots.iter().filter_map(|slot| {
            let view = slot.program.as_ref()?.view();
            let since = self.recorder.watch.node(slot.id).commit.at;
            Some(format!("n{} {}", slot.id, waiting(slot.id, &view, since)))
        });
        let waits: Vec<String> = waits.collect();
        let bound = trace::text::time(bound);
        format!(
            "{what} for {bound}, in which {quorum} were up and heard each other: {}",
            waits.join("; ")
        )
    }
}

/// What a node waits for, by its own view. Its commit index has not changed since then.
fn waiting(id: NodeId, view: &View, since: Nanos) -> String {
    let View { term, commit, last_index, leader, .. } = view;
    let since = trace::text::time(since);
    let log = format!("has committed {commit} of {last_index}, no more since {since}");
    match view.role {
        Role::Leader => format!("leads term {term} and {log}"),
        Role::Candidate => format!("asks for votes in term {term} and {log}"),
        Role::PreCandidate => format!("asks whether it could win after term {term} and {log}"),
        Role::Follower | Role::Learner if *leader == 0 || *leader == id => {
            format!("waits for a leader in term {term} and {log}")
        }
        Role::Follower | Role::Learner => format!("follows n{leader} in term {term} and {log}"),
    }
}
