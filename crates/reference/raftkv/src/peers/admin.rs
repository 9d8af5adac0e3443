//! The wire encoding of administrative requests and their replies, which followers forward to and
//! from the leader.

use squall_system::{
    AdminRequest, ConfChange, ConfTransition, NodeId, NodeSet, ReadPath, Refusal, Reply, Response,
};

const TRANSFER: u8 = 1;
const RECONFIGURE: u8 = 2;

const OK: u8 = 0;
const FAILED: u8 = 1;
const UNKNOWN: u8 = 2;

/// The possible refusals of an administrative request, indexed by their wire code.
const REFUSALS: [Refusal; 8] = [
    Refusal::NotLeader { hint: 0 },
    Refusal::Dropped,
    Refusal::Overloaded,
    Refusal::ChangePending,
    Refusal::InvalidChange,
    Refusal::TransferFailed,
    Refusal::Stopping,
    Refusal::Unsupported,
];

pub(super) fn encode(admin: &AdminRequest, out: &mut Vec<u8>) {
    match admin {
        AdminRequest::Transfer { to } => out.extend_from_slice(&[TRANSFER, node_byte(*to)]),
        AdminRequest::Reconfigure { changes, transition } => {
            out.extend_from_slice(&[RECONFIGURE, u8::from(*transition == ConfTransition::Joint)]);
            for change in changes {
                let kind = match change {
                    ConfChange::AddVoter(_) => 0,
                    ConfChange::AddLearner(_) => 1,
                    ConfChange::Remove(_) => 2,
                };
                out.extend_from_slice(&[kind, node_byte(change.node())]);
            }
        }
    }
}

/// Encodes a node ID, which is at most 63, as one byte.
fn node_byte(id: NodeId) -> u8 {
    u8::try_from(id).expect("node ids are at most 63")
}

pub(super) fn decode(bytes: &[u8]) -> Option<AdminRequest> {
    match *bytes {
        [TRANSFER, to] => Some(AdminRequest::Transfer { to: node(to)? }),
        [RECONFIGURE, transition, ref changes @ ..] => {
            let transition = match transition {
                0 => ConfTransition::Auto,
                1 => ConfTransition::Joint,
                _ => return None,
            };
            let (pairs, []) = changes.as_chunks::<2>() else { return None };
            let change = |&[kind, id]: &[u8; 2]| match kind {
                0 => node(id).map(ConfChange::AddVoter),
                1 => node(id).map(ConfChange::AddLearner),
                2 => node(id).map(ConfChange::Remove),
                _ => None,
            };
            let changes = pairs.iter().map(change).collect::<Option<Vec<_>>>()?;
            Some(AdminRequest::Reconfigure { changes, transition })
        }
        _ => None,
    }
}

fn node(id: u8) -> Option<NodeId> {
    let id = NodeId::from(id);
    (1..=NodeSet::MAX).contains(&id).then_some(id)
}

pub(super) fn encode_reply(reply: &Reply, out: &mut Vec<u8>) {
    match reply {
        Reply::Ok { index, .. } => {
            out.push(OK);
            out.extend_from_slice(&index.to_le_bytes());
        }
        Reply::Failed(refusal) => {
            let hint = if let Refusal::NotLeader { hint } = refusal { node_byte(*hint) } else { 0 };
            let same = |known: &Refusal| known.name() == refusal.name();
            match REFUSALS.iter().position(same) {
                Some(number) => out.extend_from_slice(&[FAILED, number as u8, hint]),
                // This refusal has no wire code. Reporting an unknown outcome is always safe.
                None => out.push(UNKNOWN),
            }
        }
        Reply::Unknown(_) => out.push(UNKNOWN),
    }
}

pub(super) fn decode_reply(bytes: &[u8]) -> Option<Reply> {
    match *bytes {
        [OK, ref index @ ..] => {
            let index = u64::from_le_bytes(index.try_into().ok()?);
            Some(Reply::Ok { response: Response::Changed, index, path: ReadPath::Log })
        }
        [FAILED, number, hint] => Some(Reply::Failed(match REFUSALS.get(usize::from(number))? {
            Refusal::NotLeader { .. } => Refusal::NotLeader { hint: NodeId::from(hint) },
            refusal => *refusal,
        })),
        [UNKNOWN] => {
            Some(Reply::Unknown("the leader does not know whether the request took effect"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_requests_round_trip() {
        let changes =
            vec![ConfChange::AddVoter(4), ConfChange::AddLearner(63), ConfChange::Remove(1)];
        for admin in [
            AdminRequest::Transfer { to: 63 },
            AdminRequest::Reconfigure {
                changes: changes.clone(),
                transition: ConfTransition::Auto,
            },
            AdminRequest::Reconfigure { changes, transition: ConfTransition::Joint },
        ] {
            let mut bytes = Vec::new();
            encode(&admin, &mut bytes);
            assert_eq!(decode(&bytes), Some(admin));
            assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(decode(&[TRANSFER, 64]), None);
        assert_eq!(decode(&[TRANSFER, 0]), None);
    }

    #[test]
    fn admin_replies_round_trip() {
        let ok = Reply::Ok { response: Response::Changed, index: 9, path: ReadPath::Log };
        let failed = Reply::Failed(Refusal::NotLeader { hint: 2 });
        let pending = Reply::Failed(Refusal::ChangePending);
        for reply in [
            ok,
            failed,
            pending,
            Reply::Unknown("the leader does not know whether the request took effect"),
        ] {
            let mut bytes = Vec::new();
            encode_reply(&reply, &mut bytes);
            assert_eq!(decode_reply(&bytes), Some(reply));
        }
        assert_eq!(decode_reply(&[]), None);
    }
}
