//! The comparison of the cluster's members at the [end](super::ending) of a run, both among the replicas
//! and with the requests.
//!
//! The best evidence is the configurations that the nodes report as Raft events. A server without them may
//! still answer a request for the list of its members.

use squall_checker::liveness::LivenessNote;
use squall_checker::{Duty, MemberComparison};
use squall_system::NodeSet;
use squall_trace::{CheckId, Violation};

use super::ending::unfinished_work;
use super::waiting::Step;
use super::{Simulator, Stop};
use crate::operator::Job;
use crate::world::NOTHING_TO_CHECK;

const COMPARE_MEMBERS: &str = "compare the members";

/// The number of times that each voter is asked for the members, if none of them answers.
const QUESTIONS_PER_VOTER: usize = 2;

/// The state that the comparisons before and after the power failure share.
#[derive(Default)]
pub(super) struct Agreement {
    /// The highest index that a voter had applied before the last writes. The log up to it has every
    /// membership change that the run has requested.
    pub(super) index: Option<u64>,
    /// The members whose configurations were last compared.
    compared: NodeSet,
}

impl Simulator<'_> {
    /// Waits until the replicas that have applied the log have the members that were requested.
    ///
    /// This also waits for those that were compared before the power failure. A quorum is enough to serve
    /// the final reads, so a follower may still be replaying its log. But it need not ever finish, because
    /// an idle cluster may not apply its log again without a write. At the recovery deadline, the step
    /// therefore ends with a note instead of a violation.
    pub(super) fn compare_members(&mut self, agreement: &mut Agreement) -> Result<(), Stop> {
        let step = Step::of(CheckId::MemberAgreement, COMPARE_MEMBERS);
        let Some(index) = agreement.index else {
            self.skip(step, NOTHING_TO_CHECK);
            return Ok(());
        };
        if agreement.compared.is_empty()
            && self.compare_configurations(index) == MemberComparison::Impossible
        {
            return self.compare_listed_members(step);
        }

        let due_at = self.world.now().saturating_add(self.patience());
        if self.accept(self.compare_configurations(index)).is_some() {
            self.await_agreement(step, index)?;
        }

        // Wait for the members that have restarted since the previous comparison.
        let replaying =
            |run: &Self| run.uncomparable_members(index).intersection(agreement.compared);
        while !replaying(self).is_empty() && self.world.now() < due_at {
            self.await_agreement(step, index)?;
        }
        if !replaying(self).is_empty() {
            self.skip(step, "a node has not applied its log again");
        }

        let missing = self.uncomparable_members(index);
        if !missing.is_empty() {
            self.world.availability_mut().note(LivenessNote::MembersNotCompared(missing));
        }
        agreement.compared = self.owing(Duty::AgreeOnMembers).difference(missing);
        Ok(())
    }

    fn await_agreement(&mut self, step: Step<'_>, index: u64) -> Result<(), Stop> {
        self.wait(step, |run| {
            unfinished_work(run, &mut None)
                .or_else(|| run.accept(run.compare_configurations(index)))
        })
    }

    /// Asks the servers for their members until they list those that were requested.
    fn compare_listed_members(&mut self, step: Step<'_>) -> Result<(), Stop> {
        let has_changed =
            self.injector().has_requested_change() || self.world.checker().has_forced_membership();
        if !has_changed || self.cluster.operator.is_none() {
            self.skip(step, NOTHING_TO_CHECK);
            return Ok(());
        }

        // Wait for a first list. A server owes none, because the request is only a means to change the
        // members.
        let since = self.world.events();
        let compare = |run: &Self| {
            run.world.checker().compare_listed_members(since, run.owing(Duty::KeepRunning))
        };
        let mut questions = 0;
        while compare(self) == MemberComparison::Impossible {
            if questions == QUESTIONS_PER_VOTER * self.owing(Duty::AgreeOnMembers).len()
                || !self.ask_for_members(questions)
            {
                self.skip(step, "no node has listed its `members`");
                return Ok(());
            }
            questions += 1;

            let due_at = self.world.now().saturating_add(self.longest_election_timeout());
            while compare(self) == MemberComparison::Impossible && self.world.now() < due_at {
                self.settle(step)?;
            }
        }

        self.world.conclusions.tested_without_events.extend(step.check);

        // A list may be outdated, so keep asking while it is wrong.
        let mut asked_at = self.world.now();
        self.wait(step, |run| {
            if run.world.now() - asked_at >= run.longest_election_timeout() {
                asked_at = run.world.now();
                run.ask_for_members(questions);
                questions += 1;
            }
            unfinished_work(run, &mut None).or_else(|| run.accept(compare(run)))
        })
    }

    /// Sends the question with this `number` to the leader, or if that is unknown, to each voter in turn.
    /// Returns `false` if there is no request for that.
    fn ask_for_members(&mut self, number: usize) -> bool {
        let voters = self.owing(Duty::AgreeOnMembers).intersection(self.owing(Duty::BeReady));
        let in_turn = voters.iter().nth(number % voters.len().max(1));
        let asked = self.cluster.leader_of(voters).or(in_turn);
        asked.is_some_and(|node| self.cluster.assign(Job::ListMembers(node)))
    }

    /// Returns the violation in a `comparison`, or else records why it has none.
    fn accept(&mut self, comparison: MemberComparison) -> Option<Violation> {
        match comparison {
            MemberComparison::Different(violation) => return Some(*violation),
            MemberComparison::Exempt(applied)
                if !self.world.applied_exemptions().contains(&applied) =>
            {
                self.world.exempt(applied);
            }
            MemberComparison::Undecided => {
                let reason = "a late attempt may have undone a later change";
                let check = Some(CheckId::MemberAgreement);
                self.world.conclusions.skip(COMPARE_MEMBERS, check, reason);
            }
            MemberComparison::Exempt(_)
            | MemberComparison::Equal
            | MemberComparison::Impossible => {}
        }
        None
    }

    /// Compares the replicas' configurations with each other, and if they agree, with the requests.
    fn compare_configurations(&self, index: u64) -> MemberComparison {
        let checker = self.world.checker();
        let members = self.owing(Duty::AgreeOnMembers);

        // If the cluster has dropped a node without cause, that may have been isolated as a former member.
        let evicted = self.healing.evicted.intersection(self.intact_nodes());
        let staying = self.owing(Duty::KeepRunning).union(evicted);

        match checker.compare_members(members, index) {
            disagreement @ MemberComparison::Different(_) => disagreement,
            _ => checker.compare_with_requests(members, index, staying),
        }
    }

    /// Returns the members whose configuration at `index` is unknown, for example because they are behind.
    fn uncomparable_members(&self, index: u64) -> NodeSet {
        let members = self.owing(Duty::AgreeOnMembers);
        members.difference(self.world.checker().comparable_members(members, index))
    }
}
