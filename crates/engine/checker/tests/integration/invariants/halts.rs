//! Tests of the facts that the checker collects to exempt a halt, and of their limits.

use squall_history::OpId;
use squall_system::options::OptionValue;
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, ConfigOverrides, HaltReason, NodeId, NodeSet,
};
use squall_trace::{
    AppliedExemption, EventKind, Exemption, FaultDetail, FaultId, FaultKind, SystemContract,
};

use super::run::Run;

/// A node that is not among the initial members.
const SPARE: NodeId = 5;

const REMOVED: &str = "sut/halt#removed";

impl Run {
    fn exempt(&mut self, node: NodeId, exemption: Exemption) -> &mut Self {
        self.event(AppliedExemption::new(exemption, [node], "").into())
    }

    fn halt(&mut self, node: NodeId, reason: HaltReason) -> &mut Self {
        self.event(EventKind::Halt { node, reason, detail: "".into() })
    }

    /// Requests a change of the membership, and confirms it.
    fn reconfigure(&mut self, change: ConfChange) -> &mut Self {
        let id = OpId { client: 0, number: 1 };
        let admin =
            AdminRequest::Reconfigure { changes: vec![change], transition: ConfTransition::Auto };
        self.event(EventKind::AdminInvoke { id, admin: Box::new(admin) });
        self.event(EventKind::AdminDone { id })
    }
}

#[test]
fn declared_exit_only_exempts_a_declared_halt_of_the_same_process() {
    let declared = || {
        let mut run = Run::new();
        run.exempt(1, Exemption::DeclaredExit);
        run
    };
    declared().halt(1, HaltReason::Declared).assert_ok();
    declared().halt(1, HaltReason::Corrupt).assert_violation("sut/halt#corrupt");
    declared().halt(2, HaltReason::Declared).assert_violation("sut/halt#declared");
    declared().start(1).halt(1, HaltReason::Declared).assert_violation("sut/halt#declared");
}

#[test]
fn retry_of_a_join_only_exempts_the_same_process_of_a_new_member() {
    let retrying = |node| {
        let mut run = Run::new();
        run.reconfigure(ConfChange::AddVoter(SPARE)).exempt(node, Exemption::JoinRetry);
        run
    };
    retrying(SPARE).halt(SPARE, HaltReason::Removed).assert_ok();
    retrying(SPARE).start(SPARE).halt(SPARE, HaltReason::Removed).assert_violation(REMOVED);
    retrying(1).halt(1, HaltReason::Removed).assert_violation(REMOVED);
}

#[test]
fn node_that_need_not_recover_may_not_halt_for_that_reason() {
    Run::new().exempt(1, Exemption::DamagedExit).halt(1, HaltReason::Corrupt).assert_ok();
    Run::new()
        .exempt(1, Exemption::DamagedNode)
        .halt(1, HaltReason::Corrupt)
        .assert_violation("sut/halt#corrupt");
}

#[test]
fn node_of_a_tier_cannot_be_removed() {
    let removed = |tier: &'static str| {
        let mut run = Run::new();
        run.event(EventKind::Launch {
            node: 3,
            tier: tier.into(),
            release: "".into(),
            command: Default::default(),
            environment: Default::default(),
            dumps_stacks: false,
        });
        run.reconfigure(ConfChange::Remove(3)).halt(3, HaltReason::Removed);
        run
    };
    removed("").assert_ok();
    removed("proxy").assert_violation(REMOVED);
}

/// Returns a run in which the next start of n1 makes it the only voter.
fn forced() -> Run {
    let voters = NodeSet::first_n(1);
    let members = (ConfigOverrides::MEMBERS_KEY.into(), OptionValue::Int(voters.bits()));
    let detail = FaultDetail::for_nodes("", voters).with_overrides(&ConfigOverrides(vec![members]));

    let mut run = Run::new();
    run.event(EventKind::FaultStart {
        fault: FaultId::numbered(1),
        kind: FaultKind::Restart,
        detail: Box::new(detail),
    });
    run
}

#[test]
fn server_is_forced_again_in_every_start_until_it_has_been_ready() {
    let loses_entry = |was_ready: bool| {
        let mut run = forced();
        let contract = SystemContract { has_operator: true, ..SystemContract::default() };
        run.event(EventKind::Contract { contract: Box::new(contract) });
        run.crash(1).start(1).recover(1, 0, 0).append(1, 1, 1).commit(1, 1).apply(1, 1, 1, 7);
        if was_ready {
            run.event(EventKind::Ready { node: 1 });
        }

        run.crash(1).start(1).recover(1, 0, 0).append(1, 1, 2).commit(1, 1).apply(1, 1, 2, 8);
        let mut signatures = run.checker.violations().iter().map(|found| &found.signature);
        signatures.any(|signature| *signature == "state-machine-safety/apply-mismatch")
    };
    assert!(!loses_entry(false));
    assert!(loses_entry(true));
}

#[test]
fn forced_membership_only_removes_the_nodes_that_it_leaves_out() {
    forced().start(1).halt(2, HaltReason::Removed).assert_ok();
    forced().start(1).halt(1, HaltReason::Removed).assert_violation(REMOVED);
}
