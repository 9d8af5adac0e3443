//! The long pause of a cluster of servers, in which its locks, sessions and tokens expire.
//!
//! A run lasts for seconds, and simulating an hour of heartbeats would take minutes. A paused node costs
//! nothing, and finds both of its clocks advanced when it resumes, as after a suspended virtual machine.
//!
//! The pause is a step of the [ending](crate::run::ending), and not a planned fault, so that it can wait
//! until no request is in flight and no deadline is running.

use squall_system::Nanos;
use squall_system::options::SECOND;
use squall_trace::{Event, EventKind, FaultDetail, FaultKind, NO_FAULT};

use crate::cluster::SimNode;
use crate::operator::{Job, Progress};
use crate::plan::UNPLANNED;
use crate::run::waiting::Step;
use crate::run::{Simulator, Stop};

/// The time for which the cluster runs on after the pause, so that a cleanup once a minute is seen.
///
/// Every timer fires when the pause ends, but that often includes the election timers. The work of the
/// old leader's cleanup is then lost, and only its successor's next one has an effect.
const CLEANUP_TIME: Nanos = 65 * SECOND;

impl Simulator<'_> {
    /// Pauses the recovered cluster for as long as its contract says, and lets it clean up afterwards.
    pub(in crate::run) fn let_everything_expire(&mut self) -> Result<(), Stop> {
        let pause = self.world.contract().server.expiry_pause;
        if pause == 0 {
            return Ok(());
        }

        // The clients are idle by now, but the user's programs would time out.
        self.await_programs()?;

        let step = Step::new("let everything expire");
        self.show(step, &Progress::UnderWay);
        self.pause_all(pause)?;

        // A server that needs a short pause may not survive a long wait either.
        self.let_time_pass(CLEANUP_TIME.min(pause))?;
        self.run_job(step, Job::Resume(self.healthy_voters()), "there is no operator")
    }

    fn pause_all(&mut self, duration: Nanos) -> Result<(), Stop> {
        let nodes = self.cluster.ids(SimNode::is_up);
        let kind = FaultKind::Pause;
        let detail = Box::new(FaultDetail::for_nodes("", nodes));
        self.world.record(Event::NO_CAUSE, EventKind::FaultStart { fault: NO_FAULT, kind, detail });
        nodes.iter().for_each(|id| self.cluster[id].pause(UNPLANNED, false));

        self.operating.paused_until = self.world.now().saturating_add(duration);
        self.let_time_pass(duration)?;

        self.world.record(Event::NO_CAUSE, EventKind::FaultEnd { fault: NO_FAULT, kind });
        nodes.iter().for_each(|id| self.cluster[id].resume(&mut self.world, UNPLANNED, false));
        Ok(())
    }

    /// Runs the cluster for this `duration`, without looking at its progress.
    fn let_time_pass(&mut self, duration: Nanos) -> Result<(), Stop> {
        self.next_check_at = Some(self.world.now().saturating_add(duration));
        self.run_until_check()
    }
}
