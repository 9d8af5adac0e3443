//! The response of `/v1/status`.

use squall_system::{NodeId, NodeSet};

/// A server's response to `/v1/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServerStatus {
    pub(crate) id: NodeId,
    pub(crate) is_leader: bool,
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    /// The digest of the state at index `applied`.
    pub(crate) digest: u64,
    pub(crate) voters: NodeSet,
    pub(crate) learners: NodeSet,
    /// Whether the server knows the disk id of every member.
    pub(crate) knows_disks: bool,
}

impl ServerStatus {
    pub(super) fn parse(id: NodeId, status: &serde_json::Value) -> Option<ServerStatus> {
        let members = status["members"].as_array()?;
        let with_vote = |vote| -> NodeSet {
            let matching = members.iter().filter(|member| member["voter"].as_bool() == Some(vote));
            matching.filter_map(|member| member["id"].as_u64()).collect()
        };
        Some(ServerStatus {
            id,
            is_leader: status["role"].as_str()? == "leader",
            term: status["term"].as_u64()?,
            commit: status["commit"].as_u64()?,
            applied: status["applied"].as_u64()?,
            digest: u64::from_str_radix(status["digest"].as_str()?, 16).ok()?,
            voters: with_vote(true),
            learners: with_vote(false),
            knows_disks: members.iter().all(|member| member["disk"].is_string()),
        })
    }
}
