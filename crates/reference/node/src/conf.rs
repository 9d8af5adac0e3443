//! Cluster configurations and the validation of membership changes (*Raft §6, thesis §4*).

use bytes::Bytes;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};
use raft::{Raft, Storage};
use squall_system::{ConfChange, ConfTransition, NodeId, NodeSet, RaftEvent, Refusal};

use crate::store::sort_members;
use squall_kit::ClusterConfig;
use squall_kit::codec::{Reader, put_varint};
use squall_kit::command::ProposalId;

/// A cluster membership, both as the Raft library's `ConfState` and as sets of node IDs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberConfiguration {
    /// The index of the entry that introduced this configuration, or 0 for the initial one.
    pub(crate) index: u64,
    /// The library's representation, with sorted member lists.
    pub(crate) state: ConfState,
    pub(crate) voters: NodeSet,
    /// The previous voters during joint consensus; empty otherwise.
    pub(crate) outgoing: NodeSet,
    pub(crate) learners: NodeSet,
}

impl MemberConfiguration {
    /// Creates the configuration introduced by the entry at `index`.
    pub(crate) fn new(index: u64, state: ConfState) -> Self {
        let state = sort_members(state);
        let set = |ids: &[u64]| ids.iter().copied().collect::<NodeSet>();
        let voters = set(&state.voters);
        let outgoing = set(&state.voters_outgoing);
        let learners = set(&state.learners);

        let named = state.voters.len();
        let found = voters.len();
        assert!(
            named == found,
            "entry {index} lists {named} voters, but only {found} are distinct"
        );

        MemberConfiguration { index, state, voters, outgoing, learners }
    }

    /// Creates the initial configuration of a new cluster.
    pub(crate) fn initial(voters: NodeSet, learners: NodeSet) -> Self {
        assert!(!voters.is_empty(), "the initial configuration has no voters");
        let both = voters.intersection(learners);
        assert!(both.is_empty(), "{both} are both initial voters and initial learners");

        let voters = voters.iter().collect();
        let learners = learners.iter().collect();
        MemberConfiguration::new(0, ConfState { voters, learners, ..ConfState::default() })
    }

    /// Asserts that this configuration is a valid successor of `old` (*thesis §4.3*).
    pub(crate) fn assert_follows(&self, old: &MemberConfiguration) {
        let MemberConfiguration { index, voters, learners, outgoing, .. } = *self;
        assert!(!voters.is_empty(), "entry {index} removes every voter");
        let both = voters.union(outgoing).intersection(learners);
        assert!(both.is_empty(), "entry {index} makes {both} both voters and learners");

        // A joining node that replays the log from the start may not know the previous
        // configuration.
        if old.is_empty() {
            return;
        }

        let was = old.voters;
        let joint = self.is_joint();
        assert!(
            !joint || outgoing == was,
            "entry {index} has outgoing voters {outgoing}, but the previous voters were {was}"
        );
        assert!(
            !joint || !old.is_joint(),
            "entry {index} enters a joint configuration from another one"
        );

        let is_kept = !old.is_joint() || voters == was;
        assert!(
            is_kept,
            "leaving the joint configuration changed the voters to {voters} from {was}"
        );
    }

    /// Returns whether there are no voters, as on a joining node that hasn't learned a
    /// configuration yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    pub(crate) fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.voters.contains(id) || self.outgoing.contains(id)
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.learners.contains(id)
    }

    pub(crate) fn to_event(&self) -> RaftEvent {
        let MemberConfiguration { index, voters, outgoing, learners, .. } = *self;
        RaftEvent::Conf { index: Some(index), voters, outgoing, learners }
    }

    /// Validates a membership change: each step must have an effect, no node may appear twice, and
    /// at least one voter must remain.
    pub(crate) fn validate_changes(&self, changes: &[ConfChange]) -> Result<(), Refusal> {
        let mut named = NodeSet::EMPTY;
        for change in changes {
            let id = change.node();
            if !(1..=NodeSet::MAX).contains(&id) || named.contains(id) {
                return Err(Refusal::InvalidChange);
            }
            named.insert(id);
        }

        if changes.is_empty() {
            return Err(Refusal::InvalidChange);
        }

        let MemberConfiguration { voters, outgoing, learners, .. } = *self;
        ClusterConfig { voters, outgoing, learners }.with_changes(changes).map(drop)
    }
}

/// Converts membership changes to the Raft library's type. If they require a joint configuration,
/// the library will leave it automatically.
pub(crate) fn conf_change(changes: &[ConfChange], transition: ConfTransition) -> ConfChangeV2 {
    assert!(
        !changes.is_empty(),
        "the list of changes is empty, which the library would treat as leaving a joint \
         configuration"
    );
    let mut result = ConfChangeV2::default();
    result.set_transition(match transition {
        ConfTransition::Auto => ConfChangeTransition::Auto,
        ConfTransition::Joint => ConfChangeTransition::Implicit,
    });

    for change in changes {
        result.changes.push(match *change {
            ConfChange::AddVoter(id) => single(ConfChangeType::AddNode, id),
            ConfChange::AddLearner(id) => single(ConfChangeType::AddLearnerNode, id),
            ConfChange::Remove(id) => single(ConfChangeType::RemoveNode, id),
        });
    }
    result
}

fn single(kind: ConfChangeType, id: NodeId) -> ConfChangeSingle {
    ConfChangeSingle { change_type: kind, node_id: id, ..ConfChangeSingle::default() }
}

/// The context attached to a membership change entry.
///
/// It includes the configuration before the change, because the initial configuration is not in any
/// log entry. Without it, a joining node that replays the log from the start would conclude that it
/// is the only member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChangeContext {
    pub(crate) id: ProposalId,
    /// The voters before the change.
    pub(crate) voters: NodeSet,
    /// The learners before the change.
    pub(crate) learners: NodeSet,
}

impl ChangeContext {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        self.id.encode(&mut out);
        put_varint(&mut out, self.voters.bits());
        put_varint(&mut out, self.learners.bits());
        out
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(bytes.clone());
        let id = ProposalId::decode(&mut reader)?;
        let voters = NodeSet::from_bits(reader.read_u64()?);
        let learners = NodeSet::from_bits(reader.read_u64()?);
        Some(ChangeContext { id, voters, learners })
    }

    /// Returns the single-node changes that rebuild the previous configuration, starting from an
    /// empty one.
    fn steps(&self) -> impl Iterator<Item = ConfChangeV2> {
        let voters = self.voters.iter().map(ConfChange::AddVoter);
        let learners = self.learners.iter().map(ConfChange::AddLearner);
        voters.chain(learners).map(|step| conf_change(&[step], ConfTransition::Auto))
    }

    /// Rebuilds the previous configuration in `raft`, whose configuration must be empty.
    pub(crate) fn restore_members(&self, raft: &mut Raft<impl Storage>) {
        for step in self.steps() {
            let applied = raft.apply_conf_change(&step);
            applied.expect("adding members to an empty configuration is valid");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_rejects_no_op_changes_and_removing_all_voters() {
        let conf = MemberConfiguration::initial(NodeSet::first_n(2), [3].into_iter().collect());
        let good: [&[ConfChange]; 4] = [
            &[ConfChange::AddVoter(3)],
            &[ConfChange::AddLearner(2)],
            &[ConfChange::Remove(1), ConfChange::AddVoter(4)],
            &[ConfChange::Remove(1), ConfChange::Remove(2), ConfChange::AddVoter(3)],
        ];
        let bad: [&[ConfChange]; 7] = [
            &[],
            &[ConfChange::AddVoter(1)],
            &[ConfChange::AddLearner(3)],
            &[ConfChange::Remove(4)],
            &[ConfChange::AddVoter(0)],
            &[ConfChange::AddVoter(4), ConfChange::Remove(4)],
            &[ConfChange::Remove(1), ConfChange::AddLearner(2)],
        ];
        for changes in good {
            assert_eq!(conf.validate_changes(changes), Ok(()), "{changes:?}");
        }
        for changes in bad {
            assert_eq!(conf.validate_changes(changes), Err(Refusal::InvalidChange), "{changes:?}");
        }
    }

    #[test]
    fn change_context_round_trips() {
        let id = ProposalId { origin: 3, nonce: 99, counter: 4 };
        let learners = [63].into_iter().collect();
        let context = ChangeContext { id, voters: NodeSet::first_n(5), learners };
        assert_eq!(ChangeContext::decode(&context.encode().into()), Some(context));
        assert_eq!(context.steps().count(), 6);
    }
}
