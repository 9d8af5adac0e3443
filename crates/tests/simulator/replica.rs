//! Tests that the kit's `Replica` passes a library's mistakes on to the checks, and adds none.

use std::cell::Cell;
use std::rc::Rc;

use squall_kit::{RaftState, Replica, WalEntry};
use squall_system::{
    BootContext, Contract, Effects, EntryKind, Halt, Input, Role, System, Timer, Value,
};
use squall_trace::Verdict;

const LEADER: RaftState = RaftState { role: Role::Leader, term: 1, vote: 1, leader: 1 };

type Script = Rc<dyn Fn(&mut Replica, &Effects<()>)>;

/// A single leader with two entries, which runs a script when it starts.
struct Node;

impl System for Node {
    type Config = Script;
    type Message = ();

    fn contract(_: &Script) -> Contract {
        Replica::CONTRACT
    }

    fn boot(script: &Script, mut boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        let (mut replica, _) = Replica::open(&mut boot, effects)?;
        let entry = WalEntry { term: 1, kind: EntryKind::Empty, data: Value::new() };
        replica.persist_state(LEADER, 0, vec![entry; 2], effects);

        script(&mut replica, effects);
        Ok(Node)
    }

    fn handle(&mut self, _: u64, _: Input<()>, _: &Effects<()>) {}
}

fn run(script: Script) -> Verdict {
    let text = "about = 'A test.'\ncluster = { nodes = 1, clients = 0 }\n\
                limits = { duration = '100ms', final-power-failure = false }";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    let plan = squall_simulator::build_plan(&scenario, 1);
    squall_simulator::simulate::<Node>(&plan, &script, &mut |_| {}).verdict
}

#[test]
fn commit_index_must_not_decrease() {
    for (first, second) in [(1, 2), (2, 2), (2, 1)] {
        let verdict = run(Rc::new(move |replica, effects| {
            replica.advance_commit(first, effects);
            replica.advance_commit(second, effects);
        }));
        let mut checks = verdict.violations().iter().map(|found| found.signature.check_name());
        assert_eq!(checks.any(|check| check == "commit-monotonic"), second < first, "{verdict:?}");
    }
}

#[test]
fn transfer_only_ends_at_its_own_timeout() {
    for (timer, has_ended) in [("transfer", false), ("next-transfer", true)] {
        let can_start_third = Rc::new(Cell::new(None));
        let result = Rc::clone(&can_start_third);
        run(Rc::new(move |replica, effects| {
            // The first transfer fails, because the same node is elected again.
            assert!(replica.start_leadership_transfer(2, 1, effects));
            replica.persist_state(RaftState { term: 2, ..LEADER }, 2, Vec::new(), effects);
            assert!(replica.start_leadership_transfer(2, 2, effects));

            assert!(replica.handle_timer(Timer(timer), effects));
            result.set(Some(replica.start_leadership_transfer(2, 3, effects)));
        }));
        assert_eq!(can_start_third.get(), Some(has_ended), "{timer}");
    }
}

#[test]
fn result_names_what_the_kit_has_supplied() {
    let plan = squall_simulator::build_plan(
        &squall_scenario::parse_scenario("s.toml", "about = 'x'", &[]).unwrap(),
        1,
    );
    let supplied = |contract| {
        let listed = squall_simulator::EffectivePlan::new(&plan, contract).unsupported.into_keys();
        let supplied = listed.filter(|feature| feature.reason.contains("squall-kit"));
        Vec::from_iter(supplied.map(|feature| feature.item))
    };
    assert_eq!(supplied(Replica::CONTRACT), ["log", "replies", "store"]);
    assert_eq!(supplied(Contract::MINIMAL), [""; 0]);
}
