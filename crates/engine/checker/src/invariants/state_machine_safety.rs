//! State machine safety: no two nodes apply different entries at the same index (Raft §5.4.3).
//!
//! [`super::snapshot_prefix`] makes the same comparison for snapshots, and [`super::apply_order`]
//! checks the order of applied entries.

use crate::state_digests::Mismatch;
use crate::violation_log::ViolationLog;
use squall_system::RaftTerm;

invariant! {
    /// all nodes apply the same entry at each index (Raft §5.4.3)
    StateMachineSafety needs Apply, StatesCompared {
        /// two nodes applied different entries, or reached different states, at one index
        ApplyMismatch = "apply-mismatch" from [APPLY],
    }
}

/// Reports that two nodes applied the entry at the same index and ended up in different states.
pub(crate) fn report(mismatch: &Mismatch, violations: &mut ViolationLog) {
    let Mismatch { index, old, new } = mismatch;
    let what = if let Some((old_term, new_term)) = mismatch.different_terms() {
        format!(
            "n{} applied an entry from term {old_term}, and n{} an entry from term {new_term}",
            old.node,
            new.node,
            old_term = RaftTerm(old_term),
            new_term = RaftTerm(new_term)
        )
    } else if old.node == new.node {
        format!("n{} applied the same entry again and reached a different state", new.node)
    } else {
        format!(
            "n{} and n{} have different states after applying the same entry",
            old.node, new.node
        )
    };

    violations.report(
        Kind::ApplyMismatch,
        &mismatch.evidence(),
        format!("nodes diverged at index {index}: {what}"),
    );
}
