//! Tests that the kit's `Replica` passes a library's mistakes on to the checks.

use squall_kit::{RaftState, Replica, WalEntry};
use squall_system::{BootContext, Contract, Effects, EntryKind, Halt, Input, Role, System, Value};

/// A single leader with two entries, whose commit index takes the configured values in turn.
struct Node;

impl System for Node {
    type Config = [u64; 2];
    type Message = ();

    fn contract(_: &[u64; 2]) -> Contract {
        Replica::CONTRACT
    }

    fn boot(
        commits: &[u64; 2],
        mut boot: BootContext,
        effects: &Effects<()>,
    ) -> Result<Self, Halt> {
        let (mut replica, _) = Replica::open(&mut boot, effects)?;
        let leader = RaftState { role: Role::Leader, term: 1, vote: 1, leader: 1 };
        let entry = WalEntry { term: 1, kind: EntryKind::Empty, data: Value::new() };
        replica.persist_state(leader, 0, vec![entry; 2], effects);

        for &index in commits {
            replica.advance_commit(index, effects);
        }
        Ok(Node)
    }

    fn handle(&mut self, _: u64, _: Input<()>, _: &Effects<()>) {}
}

#[test]
fn commit_index_must_not_decrease() {
    let text = "about = 'A test.'\ncluster = { nodes = 1, clients = 0 }\n\
                limits = { duration = '100ms', final-power-failure = false }";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    let plan = squall_simulator::build_plan(&scenario, 1);

    for (commits, is_wrong) in [([1, 2], false), ([2, 2], false), ([2, 1], true)] {
        let verdict = squall_simulator::run_system::<Node>(&plan, &commits, &mut |_| {}).verdict;
        let mut checks = verdict.violations().iter().map(|found| found.signature.check_name());
        assert_eq!(checks.any(|check| check == "commit-monotonic"), is_wrong, "{verdict:?}");
    }
}
