//! Static analysis of which coverage points a scenario can reach.
//!
//! Coverage reports use it to distinguish points that a sweep missed from points that the scenario
//! rules out, such as a lease read in a scenario without leases.

use squall_system::{ConfChange, ReadMode, Transition};
use squall_trace::{Need, Situation};

use crate::faults::{
    Crash, CrashHow, CrashLoop, Fault, FaultRange, Links, Reconfigure, Restart, Swarm,
};
use crate::scenario::Scenario;

impl Scenario {
    /// Returns the first prerequisite of the coverage point that this scenario doesn't meet.
    ///
    /// The analysis is conservative: `None` doesn't guarantee that the point is reachable.
    #[must_use]
    pub fn lacks(&self, situation: Situation) -> Option<Need> {
        situation.needs().iter().copied().find(|need| !self.may_have(*need))
    }

    /// Returns `true` if the scenario meets the prerequisite, either as written or with one of its
    /// `[[draw]]` choices applied.
    #[must_use]
    pub fn may_have(&self, need: Need) -> bool {
        has_need(self, need) || self.variants().any(|variant| has_need(&variant, need))
    }
}

fn has_need(scenario: &Scenario, need: Need) -> bool {
    let (net, node, work) = (&scenario.net, &scenario.node, &scenario.workload);
    match need {
        Need::Voters(least) => scenario.cluster.nodes >= least || membership(scenario),
        Need::Disturbance => net.loss > 0 || has_faults(scenario),
        // A graceful stop doesn't count as a crash.
        Need::Crash => crash(scenario, |how| how != CrashHow::Stop),
        Need::Power => crash(scenario, |how| how == CrashHow::Power),
        Need::Partition => has(scenario, "partition") || has(scenario, "flap"),
        Need::Net => {
            net.loss > 0
                || net.duplicate > 0
                || net.reorder > 0
                || ["links", "clog"].iter().any(|kind| has(scenario, kind))
        }
        Need::Disk => {
            let disk = &scenario.disk;
            let fails = disk.io_error > 0 || disk.sync_drops > 0 || disk.sync_keeps > 0;
            fails || disk.misdirect > 0 || disk.capacity.is_some() || has(scenario, "disk")
        }
        Need::Pause => has(scenario, "pause"),
        Need::Clock => ["drift", "jump", "tick-stall"].iter().any(|kind| has(scenario, kind)),
        Need::Damage => net.checksum && (net.corrupt > 0 || damages(scenario)),
        Need::PreVote => node.pre_vote,
        Need::CheckQuorum => node.check_quorum,
        Need::Snapshots => node.snapshot_every > 0,
        Need::Membership => membership(scenario),
        Need::Joint => drawn(scenario) || changes(scenario).any(|(joint, n)| joint || n > 1),
        Need::Learners => {
            let promotes = changes(scenario).next().is_some() && scenario.cluster.learners > 0;
            drawn(scenario) || promotes || scripted_learner(scenario)
        }
        Need::Transfer => {
            let is_one = |fault: &Fault| matches!(fault, Fault::Transfer(_));
            drawn(scenario) || scenario.faults.iter().any(|fault| is_one(&fault.fault))
        }
        Need::Reads => work.mix.get > 0 || !work.script.is_empty(),
        Need::IndexReads => {
            let confirmed = matches!(work.read, ReadMode::ReadIndex | ReadMode::Lease);
            confirmed && has_need(scenario, Need::Reads)
        }
        Need::LeaseReads => work.read == ReadMode::Lease && has_need(scenario, Need::Reads),
        Need::Sessions => work.sessions,
    }
}

fn has_faults(scenario: &Scenario) -> bool {
    !scenario.faults.is_empty() || scenario.swarm.iter().any(|swarm| swarm.on > 0)
}

/// Returns `true` if the scenario can inject a fault of this kind.
fn has(scenario: &Scenario, kind: &str) -> bool {
    let scripted = scenario.faults.iter().any(|fault| fault.fault.kind() == kind);
    scripted || scenario.swarm.iter().any(|swarm| swarm.on > 0 && swarm.fault.kind() == kind)
}

fn crash(scenario: &Scenario, is_meant: fn(CrashHow) -> bool) -> bool {
    let scripted = scenario.faults.iter().any(|fault| match &fault.fault {
        Fault::Crash(Crash { how, .. })
        | Fault::CrashLoop(CrashLoop { how, .. })
        | Fault::Restart(Restart { how, .. }) => is_meant(*how),
        _ => false,
    });
    let drawn = scenario.swarm.iter().any(|swarm| match &swarm.fault {
        FaultRange::Crash { how, .. }
        | FaultRange::CrashLoop { how, .. }
        | FaultRange::Restart { how, .. } => swarm.on > 0 && how.iter().any(|how| is_meant(*how)),
        _ => false,
    });
    scripted || drawn
}

/// Returns `true` if a `links` fault can corrupt messages.
fn damages(scenario: &Scenario) -> bool {
    let scripted = scenario.faults.iter().any(|fault| match &fault.fault {
        Fault::Links(Links { quality, .. }) => quality.corrupt.is_some_and(|chance| chance > 0),
        _ => false,
    });
    let drawn = scenario.swarm.iter().any(|swarm| match &swarm.fault {
        FaultRange::Links { quality, .. } => swarm.on > 0 && quality.corrupt.is_some(),
        _ => false,
    });
    scripted || drawn
}

/// Returns `true` if the scenario can make random membership changes.
fn drawn(scenario: &Scenario) -> bool {
    let scripted = scenario.faults.iter().any(|f| matches!(f.fault, Fault::Membership(_)));
    let is_one = |swarm: &Swarm| swarm.on > 0 && swarm.fault.kind() == "membership";
    scripted || scenario.swarm.iter().any(is_one)
}

fn membership(scenario: &Scenario) -> bool {
    drawn(scenario) || changes(scenario).next().is_some()
}

/// Returns, for each `reconfigure` fault, whether it forces joint consensus and how many changes it
/// lists.
fn changes(scenario: &Scenario) -> impl Iterator<Item = (bool, usize)> {
    scenario.faults.iter().filter_map(|fault| match &fault.fault {
        Fault::Reconfigure(Reconfigure { changes, transition }) => {
            Some((*transition == Transition::Joint, changes.len()))
        }
        _ => None,
    })
}

fn scripted_learner(scenario: &Scenario) -> bool {
    scenario.faults.iter().any(|fault| match &fault.fault {
        Fault::Reconfigure(Reconfigure { changes, .. }) => {
            changes.iter().any(|change| matches!(change, ConfChange::AddLearner(_)))
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use squall_trace::Situation;

    use crate::parse_scenario;

    #[test]
    fn a_need_is_met_by_what_the_scenario_says() {
        let unmet = |situation: Situation, more: &str| {
            let text = format!("about = \"A test.\"\n{more}");
            let scenario = parse_scenario("t.toml", &text, &[]).expect("valid scenario");
            scenario.lacks(situation).map(|need| need.to_string())
        };
        let links = |own: &str| {
            format!("[[swarm]]\nlinks = {{ every = \"1s\", for = [\"1s\", \"2s\"], {own} }}")
        };
        let damage = Situation::CorruptMessageRefused;
        assert!(unmet(damage, "").is_some_and(|need| need.contains("damage")));
        assert!(unmet(damage, &links("loss = 0.1")).is_some());
        assert_eq!(unmet(damage, &links("corrupt = 0.1")), None);
        assert!(unmet(Situation::DiskFull, "").is_some());
        assert_eq!(unmet(Situation::HaltedByDisk, "[disk]\nio-error = 0.1"), None);
        assert!(unmet(Situation::LeaseRead, "").is_some());
        assert_eq!(unmet(Situation::LeaseRead, "[workload]\nread = \"lease\""), None);
        assert!(unmet(Situation::AllDown, "").is_some_and(|need| need == "crashes"));
    }
}
