//! The clauses with which a violation names the declaration that would make it legal.
//!
//! The violation may be a real bug, so each clause also says when the declaration is safe.

use squall_system::RaftVariation;

/// The clause for a server that reports a write as durable without a sync.
pub(crate) const SKIPS_SYNC: &str = "; declaring `skips-sync` allows this, which is safe if the \
                                     server may lose acknowledged writes and votes in a power failure, \
                                     which can give a term two leaders";

/// The clause for a server's stale read.
pub(crate) const STALE_READS: &str = "; declaring `stale-reads` allows this, which is safe if the \
                                      server documents that this read may be stale";

/// The clause for a row that is missing after a restart.
pub(crate) const ROWS_DROPPED_AT_START: &str = "; if each start drops such rows by design, leave them out \
                                                of the `digest`, or list this signature as a known \
                                                failure. The first also stops comparing those rows \
                                                between replicas, and the second accepts the loss of \
                                                any row of this table";

/// The clause for a commit by half of the voters that is unsafe, although the system declares those.
pub(crate) const HALF_QUORUM_DURING_CHANGE: &str = "; half of the voters are not enough here, because \
                                                    another configuration could elect a leader without them";

/// The clause for a change of members that may only concern learners.
pub(crate) const UNSEEN_CHANGE: &str = "; the events don't show whether the voters change. If an entry \
                                        only changes learners, report `conf` as soon as the node \
                                        adopts it, or else give that entry the kind `command`";

/// Returns the clause for a step that `variation` allows. It begins with a semicolon.
pub(crate) fn declare(variation: RaftVariation) -> String {
    use RaftVariation::*;
    let condition = match variation {
        EarlyVoteRequests => "a candidate only counts its own vote once that is durable",
        EarlyElections => "the node campaigns early by design, and no read relies on a lease",
        LateElections => "some other voter always campaigns",
        DisruptiveVotes => "no read relies on a lease",
        SelectiveVotes => "some candidate can always win",
        UncappedHeartbeats => "a follower only commits entries that match its leader's",
        RedundantSnapshots => "the follower keeps every entry that it has acknowledged",
        EarlyTransfers => "the successor still has to win an election",
        ExtendedLeases => "no other leader can be elected during a lease",
        DeferredSteps => "the node only handles its messages later, in another task",
        LateEvents => "the node has taken each step in time, and only reports it later",
        UnclassifiedMessages => "a message of kind `Other` has carried it",
        HalfQuorumCommits => {
            "elections and reads still need a majority, and so do commits from the start of a change of \
             members until no node can be elected by the previous voters"
        }
    };
    format!("; declaring `{}` allows this, which is safe if {condition}", variation.name())
}
