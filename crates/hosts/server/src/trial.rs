//! The trial, which distinguishes a mistake in the description from a bug in the server.
//!
//! A server that cannot start, or whose responses are misread, would otherwise fail every seed. The
//! trial is a series of runs without random faults, which exercise everything that the description
//! says. It also establishes the [`Calibration`] on which later runs depend.
//!
//! The trial must not reject a server for a real bug, because that would keep a sweep from reporting
//! it. So it accepts a lost write and a failed failover, unless it can point to the
//! mistake that explains them. Nor does it steer around one: it learns no limit from a violation.

mod cache;
mod certificates;
mod files;
mod run;
mod script;

use std::path::Path;
use std::sync::Arc;

use squall_history::Outcome;
use squall_scenario::{Scenario, ScriptedOp, Workload, format_duration, parse_scenario};
use squall_simulator::{Counters, Liveness, RunReport, build_plan};
use squall_system::options::{MILLISECOND, OptionValue, SECOND};
use squall_system::{HaltReason, Nanos, NodeId, Op, OpKind, Role, Value};
use squall_trace::{CheckId, Event, EventKind, Phase, UnknownCause};

use crate::calibration::{Calibration, Survey, program_checksums, wording};
use crate::cost::Cost;
use crate::description::{Description, Interface};
use crate::monitor::Monitor;
use crate::operations::escape;
use crate::runner::{Binaries, can_fix_addresses};
use crate::{Error, Server};
use cache::{Cache, Lookup};
pub use run::TrialRun;
use run::{Obstacle, Problem};
use script::Script;

/// The number of times that the first run is repeated with a better date.
const MAX_ADJUSTMENTS: usize = 4;

/// The most loops without system calls that the trial gets past.
const MAX_SPIN_LOOPS: usize = 16;

/// The number of seeds with which the cluster may fail to restart before the trial fails.
const RESTART_SEEDS: u64 = 2;

/// The number of seeds that must repeat if addresses are randomized.
const REPEATED_SEEDS: u64 = 2;

/// The number of multiples of the timescale within which a server starts or fails over.
const TIMEOUTS_PER_RECOVERY: u64 = 6;

/// The factor by which a run is lengthened if it has ended before its last step.
const EXTENSION: u64 = 4;

/// The node that the trial adds to the usual cluster, and then removes.
const SPARE: NodeId = 4;

/// The time after which a cluster is assumed to have completed its formation.
const MATURITY: Nanos = 30 * SECOND;

/// The lengths of the large values that the trial writes. Each is just below a common limit.
const VALUE_BYTES: [u32; 4] = [3_000, 60_000, 250_000, 1_000_000];

/// The note for a failure that follows the restart at the end of a run.
const AFTER_RESTART: &str = "the cluster works, but not after all nodes have restarted with their \
                             files intact; check `restart` and [on-start]";

/// News about a trial that is in progress.
#[derive(Clone, Copy, Debug)]
pub enum TrialProgress<'a> {
    /// An earlier trial no longer applies, for a reason such as "/usr/bin/etcd has changed".
    Outdated(&'a str),
    /// A step has begun. The text says what it does, as in "stopping the nodes".
    Step(&'static str),
    /// An event has occurred in one of the step's runs.
    Event(&'a Event),
    /// One of the step's runs has ended, with this result and cost.
    Run(&'a RunReport, &'a Cost),
}

impl Server {
    /// Checks that the server behaves as its description says, and returns it ready for testing.
    ///
    /// The result is stored in the directory `cache`, and is reused until the description, a program
    /// or one of its files changes.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Trial`] if the server cannot be traced, exits, doesn't respond, or doesn't
    /// behave as its description says.
    pub fn try_out(&self, cache: Option<&Path>) -> Result<Server, Error> {
        self.try_out_with_progress(cache, &mut |_| {})
    }

    /// Performs the trial as [`try_out`](Self::try_out) does, and reports its `progress`. A cached
    /// trial reports nothing.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Trial`] if the server doesn't work as described.
    pub fn try_out_with_progress(
        &self,
        cache: Option<&Path>,
        progress: &mut dyn FnMut(TrialProgress<'_>),
    ) -> Result<Server, Error> {
        let description = &self.description;
        let cache = cache.map(|directory| Cache::new(directory, description, can_fix_addresses()));

        let lookup = cache.as_ref().map_or(Lookup::Missing, Cache::load);
        if let Lookup::Outdated(reason) = &lookup {
            progress(TrialProgress::Outdated(reason));
        }

        let calibration = match lookup {
            Lookup::Valid(calibration) => *calibration,
            Lookup::Outdated(_) | Lookup::Missing => {
                let calibration = Calibration::assumed(description);
                let mut trial = Trial {
                    description,
                    calibration,
                    survey: Survey::default(),
                    monitor: self.monitor.clone().unwrap_or_default(),
                    release: 2,
                    first_digest: None,
                    progress,
                    step: "",
                    is_announced: false,
                };
                trial
                    .conduct()
                    .map_err(|problem| problem.into_error(description, &trial.survey))?;

                if let Some(cache) = cache {
                    // The only cost of a cache that cannot be written is another trial.
                    let _ = cache.store(&trial.calibration, &trial.survey.borrow());
                }
                trial.calibration
            }
        };

        Ok(Server { calibration: Arc::new(calibration), ..self.clone() })
    }
}

struct Trial<'a> {
    description: &'a Arc<Description>,
    calibration: Calibration,
    survey: Survey,
    monitor: Monitor,
    /// The `node.release` of the following runs.
    release: u64,
    /// The replicas' digest after a run with hardly any writes.
    first_digest: Option<String>,
    progress: &'a mut dyn FnMut(TrialProgress<'_>),
    step: &'static str,
    /// Whether a run has announced the step. A step that doesn't apply has no runs.
    is_announced: bool,
}

impl Trial<'_> {
    fn conduct(&mut self) -> Result<(), Problem> {
        self.step("starting and restarting the cluster").start_and_restart()?;
        self.check_repeatability()?;
        self.step("performing each operation").try_each_request()?;
        self.step("writing large values").find_value_limit()?;
        self.step("failing over").fail_over()?;
        self.step("stopping the nodes").stop_gracefully();
        self.step("adding and removing a node").change_members()?;
        self.step("promoting a learner").promote_learner()?;
        self.step("replacing a node").replace_node()?;
        self.step("recovering from the loss of a quorum").recover_quorum()?;
        self.step("trying other cluster sizes and settings").start_variants()?;
        self.step("starting five voters").start_five_voters();
        self.examine_binaries();
        self.step("starting the previous release").start_previous_release()?;

        let usage = self.survey.borrow();
        self.calibration.usual_alarms = Some(usage.alarms.clone());
        self.calibration.usual_lines = Some(usage.lines.clone());
        self.calibration.checksum = usage.checksum(self.description);
        self.calibration.description = Some(self.description.checksum());
        self.calibration.programs = program_checksums(self.description);
        Ok(())
    }

    /// Records the files that have the server's functions, before another release adds its own.
    fn examine_binaries(&mut self) {
        self.calibration.binaries = self.survey.borrow().binaries.clone();
        let binaries = Binaries::open(&self.calibration.binaries);
        self.calibration.missing_functions = binaries.missing_functions();

        for name in self.description.spin_loops.iter().filter(|name| !binaries.has_loop(name)) {
            self.note(format!("`{name}` in `spin-loops` is not a loop of this build"));
        }
    }

    /// Names the step to which the following runs belong.
    fn step(&mut self, name: &'static str) -> &mut Self {
        self.step = name;
        self.is_announced = false;
        self
    }

    /// Returns a scenario for the usual cluster with these faults, and with one slow client.
    ///
    /// The end of every run reads all keys, writes one, restarts all nodes and reads it back.
    fn scenario(&self, duration: Nanos, faults: &str) -> Scenario {
        self.scenario_with_spares(duration, faults, 0)
    }

    fn scenario_with_spares(&self, duration: Nanos, faults: &str, spares: u64) -> Scenario {
        let nodes = self.description.usual_nodes();
        let roles = self.description.role_counts();
        let timeout = self.description.election_timeout;
        let attempt = format_duration((10 * timeout).max(5 * SECOND));
        let patience = self.description.settle.unwrap_or((20 * timeout).max(30 * SECOND));
        let patience = format_duration(patience);
        let duration = format_duration(duration);
        let think = format_duration(timeout);
        let release = self.release;

        let text = format!(
            "about = 'A trial run, which checks the description of a server.'
             cluster = {{ nodes = {nodes}, spares = {spares}, roles = {roles}, clients = 1 }}
             disk = {{ survive = 1, tear = 0 }}
             limits = {{ duration = '{duration}', probe = 0, settle = '{patience}' }}
             node = {{ release = {release} }}
             budget = {{ data-loss = 1 }}
             fault = [{faults}]
             [workload]
             keys = 1
             sessions = false
             pace = {{ closed = {{ think = '{think}' }} }}
             mix = {{ get = 1, put = 1 }}
             attempt-timeout = '{attempt}'
             op-timeout = '{attempt}'"
        );
        parse_scenario("trial.toml", &text, &[]).expect("the scenario is valid")
    }

    /// Returns a scenario in which the cluster only starts and restarts.
    fn start_scenario(&self) -> Scenario {
        self.scenario(MILLISECOND, "")
    }

    fn run(&mut self, scenario: &Scenario, seed: u64) -> TrialRun {
        self.run_judged(scenario, seed, None)
    }

    /// Runs a scenario, and stops at the first wrong answer to the `script`, if there is one.
    fn run_judged(
        &mut self,
        scenario: &Scenario,
        seed: u64,
        mut script: Option<&Script<'_>>,
    ) -> TrialRun {
        if !self.is_announced {
            self.is_announced = true;
            (self.progress)(TrialProgress::Step(self.step));
        }

        let calibration = Arc::new(self.calibration.clone());
        let monitor = Some(self.monitor.clone());
        let server = Server { description: Arc::clone(self.description), calibration, monitor };
        let plan = build_plan(scenario, seed);

        // The rest of the survey accumulates over all runs.
        self.survey.borrow_mut().temporary_files.clear();
        self.survey.borrow_mut().is_check_unfinished = false;
        self.survey.borrow_mut().has_wrong_answer = false;

        let whole_script = script;
        let mut events = Vec::new();
        let survey = Some(Survey::clone(&self.survey));
        let (report, cost) = server.run_with(&plan, None, survey, &mut |event| {
            // Later operations are the final reads and writes, even if the script is unfinished.
            if matches!(event.kind, EventKind::Phase { name } if name != Phase::Faults) {
                script = None;
            }
            if script.is_some_and(|script| script.is_wrong_answer(event)) {
                self.survey.borrow_mut().has_wrong_answer = true;
            }
            (self.progress)(TrialProgress::Event(event));
            events.push(event.clone());
        });
        (self.progress)(TrialProgress::Run(&report, &cost));

        // If a loop has stopped a node, start over with a breakpoint in that loop.
        let spins = std::mem::take(&mut self.survey.borrow_mut().spins);
        let known = self.calibration.spin_loops.len();
        self.calibration.spin_loops.extend(self.survey.borrow().spin_loops.iter().cloned());
        if (known + 1..=MAX_SPIN_LOOPS).contains(&self.calibration.spin_loops.len()) {
            return self.run_judged(scenario, seed, whole_script);
        }

        let clues = std::mem::take(&mut self.survey.borrow_mut().clues);
        let run = TrialRun { plan, events, report, clues };
        self.calibration.notes.extend(run.kernel_notes().map(str::to_owned));
        if let Some(violation) = run.violations().first() {
            self.note(format!("`{}` occurred while {}", violation.signature, self.step));
        } else {
            self.survey.borrow_mut().lines.extend(run.server_lines().map(wording));
            // A spin that follows a fault may be a bug, which a sweep must report.
            for function in spins.into_iter().filter(|_| scenario.faults.is_empty()) {
                self.note(format!("a thread spins in `{function}`, which is accepted in all runs"));
                self.calibration.usual_spins.insert(function);
            }
        }
        run
    }

    /// Runs a scenario whose steps take an unknown time, and lengthens it once if necessary.
    fn run_steps(&mut self, mut scenario: Scenario, script: Option<&Script<'_>>) -> TrialRun {
        let run = self.run_judged(&scenario, 1, script);
        let is_unfinished = run.report.missed.iter().any(|fault| !fault.optional)
            || !run.report.missed_operations.is_empty();
        if !is_unfinished || run.obstacle_before(Phase::FinalWrites).is_some() {
            return run;
        }

        scenario.limits.duration *= EXTENSION;
        self.run_judged(&scenario, 1, script)
    }

    /// Raises the timescale to at least `duration`.
    fn allow_for(&mut self, duration: Nanos) {
        let timescale = duration.next_multiple_of(self.description.election_timeout);
        self.calibration.timescale = self.calibration.timescale.max(timescale);
    }

    fn note(&mut self, remark: String) {
        self.calibration.notes.insert(remark);
    }

    /// Runs the cluster at a date that suits it.
    fn first_run(&mut self) -> TrialRun {
        let scenario = self.start_scenario();
        self.calibration.epoch =
            certificates::start_date(&self.description.text, &self.survey.borrow());
        let mut run = self.run(&scenario, 1);

        // Each run can reveal more certificates, which the next one takes into account.
        for _ in 0..MAX_ADJUSTMENTS {
            let usage = self.survey.borrow();
            let epoch = certificates::start_date(&self.description.text, &usage);
            drop(usage);
            if epoch == self.calibration.epoch {
                break;
            }

            let spin_loops = std::mem::take(&mut self.calibration.spin_loops);
            self.calibration =
                Calibration { epoch, spin_loops, ..Calibration::assumed(self.description) };
            run = self.run(&scenario, 1);
        }
        run
    }

    /// Checks that the cluster forms, serves its clients, and does so again after a restart.
    fn start_and_restart(&mut self) -> Result<(), Problem> {
        let mut run = self.first_run();
        if let Some(obstacle) = run.obstacle_before(Phase::DurabilityCheck) {
            return Err(obstacle.explain(self.description, run));
        }

        for seed in 2..=RESTART_SEEDS {
            if run.obstacle_before(Phase::Finished).is_some() {
                run = self.run(&self.start_scenario(), seed);
            }
        }

        let run = self.check_data_directory(run)?;
        if let Some(obstacle) = run.obstacle_before(Phase::Finished) {
            let is_in_check =
                matches!(obstacle, Obstacle::Setup(_)) && self.survey.borrow().is_check_unfinished;
            if is_in_check || self.description.is_volatile {
                return Err(obstacle.explain(self.description, run));
            }

            if let Some(exchange) = run.unrecognized_read() {
                let text =
                    "a response has the value that was written, but doesn't match `ok` in [get]";
                return Err(Problem::new(text.to_owned(), run).with_exchange(Some(exchange)));
            }

            return Err(obstacle.explain(self.description, run).with_note(AFTER_RESTART));
        }

        let run = self.check_leader_pattern(run)?;
        self.measure(&run);
        self.first_digest = run.last_digest();

        for (name, message) in run.failed_programs() {
            self.note(format!("`{name}` fails even in a run without faults: {message}"));
        }
        Ok(())
    }

    /// Checks that runs repeat, if the host doesn't let Squall turn off address randomization.
    fn check_repeatability(&mut self) -> Result<(), Problem> {
        if can_fix_addresses() {
            return Ok(());
        }

        let scenario =
            self.scenario(self.calibration.formation + 2 * self.calibration.timescale, "");
        for seed in 1..=REPEATED_SEEDS {
            let first = self.run(&scenario, seed);
            if self.run(&scenario, seed).report.hash != first.report.hash {
                let text = "its runs don't repeat, and this host doesn't let Squall turn off \
                            address randomization. Allow the call `personality(ADDR_NO_RANDOMIZE)`. \
                            For Docker, save crates/hosts/server/seccomp.json from Squall's \
                            repository, and pass `--security-opt seccomp=seccomp.json`";
                return Err(Problem::new(text, first));
            }
        }
        Ok(())
    }

    /// Fails if no line matches `log.leader`, and tells a wrong pattern from a late election.
    fn check_leader_pattern(&mut self, run: TrialRun) -> Result<TrialRun, Problem> {
        let has_leader = |run: &TrialRun| {
            let mut kinds = run.events.iter().map(|event| &event.kind);
            kinds.any(|kind| matches!(kind, EventKind::Role { role: Role::Leader, .. }))
        };
        if !self.description.reports_leader() || has_leader(&run) {
            return Ok(run);
        }

        let duration = TIMEOUTS_PER_RECOVERY * self.description.election_timeout;
        let longer = self.run(&self.scenario(duration, ""), 1);
        let text = if has_leader(&longer) {
            "the server responds before it has elected a leader; set `log.ready` or [ready] to \
             something that shows that a node has one"
        } else {
            "no node logged a line that matches `leader` in [log]; correct the pattern, or remove it"
        };
        Err(Problem::new(text, longer).with_log_of(1))
    }

    fn measure(&mut self, run: &TrialRun) {
        let formed_at = run.start_of(Phase::FinalWrites).unwrap_or(run.report.end_time);
        self.calibration.formation = formed_at.next_multiple_of(self.description.election_timeout);

        // The health check has taken each kind of operation to every node, if there are several.
        let nodes = self.description.usual_serving_nodes();
        let common = OpKind::ALL.into_iter().filter(|kind| match nodes.len() {
            1 => self.description.has_clients() && self.description.capabilities().supports(*kind),
            _ => run.serving_nodes(*kind) == nodes,
        });
        self.calibration.common_operations =
            Some(common.map(|kind| kind.name().to_owned()).collect());

        self.calibration.write_latency = run.write_latency();
        self.allow_for(self.calibration.write_latency);
        if let Some(restarted_at) = run.start_of(Phase::DurabilityCheck) {
            let recovered_at = run.first_success_after(restarted_at).unwrap_or(restarted_at);
            self.allow_for((recovered_at - restarted_at) / TIMEOUTS_PER_RECOVERY);
        }

        let early = run.events.iter().take_while(|event| event.at < formed_at);
        self.calibration.first_start_steps = files::steps(early);

        let restarted_at = run.start_of(Phase::DurabilityCheck).unwrap_or(formed_at);
        let writing =
            run.events.iter().filter(|event| (formed_at..restarted_at).contains(&event.at));
        self.calibration.data_files = files::most_written(writing);
    }

    /// Fails if the run has lost data that the server kept in its temporary directory.
    fn check_data_directory(&self, run: TrialRun) -> Result<TrialRun, Problem> {
        if self.description.is_volatile {
            return Ok(run);
        }

        let Some(restarted_at) = run.start_of(Phase::DurabilityCheck) else { return Ok(run) };
        let Some(violation) =
            run.violations().iter().find(|violation| violation.at >= restarted_at)
        else {
            return Ok(run);
        };

        let operations = &run.report.history.operations;
        let first_write = operations.iter().find(|operation| {
            matches!((&operation.op, &operation.outcome), (Op::Put { .. }, Outcome::Ok { .. }))
        });
        let since = first_write.map_or(0, |write| write.invoked_at);
        let uses_disk = run.events.iter().any(|event| {
            matches!(event.kind, EventKind::Disk { .. })
                && (since..restarted_at).contains(&event.at)
        });

        let values: Vec<String> = operations
            .iter()
            .filter_map(|operation| operation.op.value())
            .map(|value| escape(value))
            .collect();
        let holds_value = |bytes: &[u8]| {
            values
                .iter()
                .any(|value| bytes.windows(value.len()).any(|window| window == value.as_bytes()))
        };

        // A server may encode its values, so any file is a suspect if the disk has not been used.
        let usage = self.survey.borrow();
        let files = usage.temporary_files.iter().filter(|(_, bytes)| !bytes.is_empty());
        let suspects = files.filter(|(_, bytes)| !uses_disk || holds_value(bytes));
        let Some((path, _)) = suspects.max_by_key(|(_, bytes)| bytes.len()) else { return Ok(run) };

        let problem = match run.obstacle_before(Phase::Finished) {
            Some(obstacle) => obstacle.explain(self.description, run),
            None => Problem::new(violation.message.clone(), run),
        };
        Err(problem.with_note(AFTER_RESTART).with_note(&format!(
            "a restart empties /tmp and /dev/shm. If the server keeps its data in {path}, use a \
             relative path, or one in /squall/data"
        )))
    }

    /// Performs all operations with the first of their equivalent requests, then with the second, and so on.
    fn try_each_request(&mut self) -> Result<(), Problem> {
        self.perform_operations()?;
        for choice in 1..self.request_choices() {
            self.calibration.request_on_trial = Some(choice);
            let context = format!("this happens with request {} of each list", choice + 1);
            self.perform_operations().map_err(|problem| problem.with_note(&context))?;
        }

        self.calibration.request_on_trial = None;
        self.mix_requests("each request of a list works alone, but they are not equivalent")
    }

    /// Performs all operations with requests that are drawn at random, if there is a choice.
    fn mix_requests(&mut self, context: &str) -> Result<(), Problem> {
        if self.request_choices() == 1 {
            return Ok(());
        }
        self.perform_operations().map_err(|problem| problem.with_note(context))
    }

    fn request_choices(&self) -> usize {
        match &self.description.interface {
            Interface::Http(operations) => operations.choices(),
            Interface::None | Interface::Program(..) => 1,
        }
    }

    /// Checks every operation with each of its outcomes, and then runs every task.
    fn perform_operations(&mut self) -> Result<(), Problem> {
        let description = Arc::clone(self.description);
        if !description.has_clients() && description.actions.tasks.is_empty() {
            return Ok(());
        }

        let script = Script::new(&description, self.calibration.timescale, 0);
        let mut result = self.run_script(&script);
        if let Err(problem) = &result {
            // A replica may take a long time to catch up for the first time. And with local reads, a
            // cluster counts as formed before its first election.
            let timescale = self.calibration.timescale;
            if description.has_stale_reads() {
                result = self.run_script(&Script::new(&description, timescale, MATURITY));
            } else if problem.precedes_first_write() {
                let rest = TIMEOUTS_PER_RECOVERY * timescale;
                result = self.run_script(&Script::new(&description, timescale, rest));
            }
        }
        let run = result?;

        if let Some(obstacle) = run.obstacle_before(Phase::DurabilityCheck) {
            let Some(tasks) = run.started_tasks() else {
                return Err(obstacle.explain(&description, run));
            };

            // No request should make a server panic, so that is for the sweep to report.
            if let Obstacle::Exit(_, HaltReason::Aborted | HaltReason::Crashed, detail) = &obstacle
            {
                self.note(format!(
                    "the server crashes after {tasks}, even without faults: {detail}"
                ));
                return Ok(());
            }

            let context = format!("the cluster fails after {tasks}");
            return Err(obstacle.explain(&description, run).with_note(&context));
        }

        if let Some(digest) = run.last_digest()
            && description.has_clients()
            && self.first_digest.as_ref() == Some(&digest)
        {
            let text = format!(
                "the digest is `{digest}` whatever the replicas contain; [digest] must depend on \
                 the keys and values"
            );
            return Err(Problem::new(text, run));
        }

        let run = self.check_data_directory(run)?;
        if run.violations().iter().any(|violation| violation.is_from(CheckId::Durability)) {
            self.note(
                "the server loses acknowledged writes in a restart even if its files stay intact; \
                 check that its configuration makes it store them, or set `volatile = true`"
                    .to_owned(),
            );
        }

        if script.reads_locally(&run) {
            let text = "a node that is cut off from the others still serves reads, which can then be \
                        stale. Use the server's linearizable read, or set `stale-reads = true` if it \
                        has none. If this read should be linearizable, set `stale-reads = false`, \
                        and a sweep will report the bug";
            let exchange = script.isolated_exchange(&run);
            return Err(Problem::new(text, run).with_exchange(exchange));
        }

        for name in description.actions.tasks.keys() {
            if let Some(failure) = run.persistent_failure(name) {
                let text = format!(
                    "the task `{name}` did not succeed at any node, so it can't be tested; correct \
                     or remove [tasks.{name}]: {failure}"
                );
                return Err(Problem::new(text, run));
            }
        }
        Ok(())
    }

    fn run_script(&mut self, script: &Script<'_>) -> Result<TrialRun, Problem> {
        let duration = self.calibration.formation + script.duration(self.calibration.write_latency);
        let mut scenario = self.scenario(duration, &script.faults());
        scenario.workload.script = script.operations();
        scenario.workload.op_timeout += self.calibration.formation;
        script.judge(self.run_steps(scenario, Some(script)))
    }

    /// Finds out how large a value may be. Only the description or a refusal sets a limit.
    fn find_value_limit(&mut self) -> Result<(), Problem> {
        let limit = self.description.max_value_bytes.unwrap_or(u32::MAX);
        if !self.description.has_clients() || limit <= Workload::default().value_bytes {
            return Ok(());
        }

        let mut sizes = VALUE_BYTES.map(|bytes| bytes.min(limit)).to_vec();
        sizes.dedup();
        let run = self.write_values(&sizes);

        // The sweep is to report a failure, and the smallest value that causes it is the cheapest.
        if run.fails_before_restart() {
            let count = (1..sizes.len())
                .find(|count| self.write_values(&sizes[..*count]).fails_before_restart());
            let bytes = sizes[count.unwrap_or(sizes.len()) - 1];
            self.calibration.max_value_bytes = Some(bytes);
            self.calibration.mishandles_large_values = true;
            self.note(format!(
                "the server fails with a value of {bytes} bytes, so half of the seeds of `swarm` \
                 write such values; if it need not handle them, set `max-value-bytes`"
            ));
            return Ok(());
        }

        if let Some(obstacle) = run.obstacle_before(Phase::DurabilityCheck) {
            let context = "the cluster works, but not with large values; check the client program \
                           and [digest], or set `max-value-bytes`";
            return Err(obstacle.explain(self.description, run).with_note(context));
        }

        self.calibration.max_value_bytes =
            sizes.into_iter().rfind(|bytes| !run.has_refused(&large_value(*bytes)));
        Ok(())
    }

    /// Writes a value of each of these sizes to a key of its own. The end of the run reads them.
    fn write_values(&mut self, sizes: &[u32]) -> TrialRun {
        let Calibration { formation, timescale, .. } = self.calibration;
        let write = |(client, bytes): (u64, &u32)| {
            let op = Op::Put { key: format!("k{client}").into(), value: large_value(*bytes) };
            ScriptedOp::new(client, formation + timescale, op)
        };

        let mut scenario = self.scenario(formation + 3 * timescale, "");
        scenario.cluster.clients = sizes.len() as u64;
        scenario.workload.external = false;
        scenario.workload.script = (1..).zip(sizes).map(write).collect();
        self.run(&scenario, 1)
    }

    /// Checks that a cluster that counts as formed can lose its leader, and measures its failover.
    fn fail_over(&mut self) -> Result<(), Problem> {
        if self.description.is_single_node || !self.description.has_clients() {
            return Ok(());
        }

        if self.description.reports_leader() {
            return self.fail_over_from("leader");
        }

        // Any node may be the one that the others depend on.
        for node in 1..=self.description.usual_nodes() {
            self.fail_over_from(&format!("n{node}"))?;
        }
        Ok(())
    }

    fn fail_over_from(&mut self, target: &str) -> Result<(), Problem> {
        let early = self.lose(target, 0);
        if let Some(duration) = early.failover_time() {
            // The time that a stall has taken must not stretch the sweep's deadlines.
            if early.fails_before_restart() {
                return Ok(());
            }

            let duration = self.confirm_failover_time(target, duration);
            self.allow_for(duration / TIMEOUTS_PER_RECOVERY);
            let formed_at = early.formed_at().unwrap_or(0);
            let formed_at = formed_at.next_multiple_of(self.description.election_timeout);
            self.calibration.formation = self.calibration.formation.max(formed_at);
            return Ok(());
        }

        if let [node] = self.survey.borrow().contacted.iter().collect::<Vec<_>>()[..] {
            let text = format!(
                "the client programs of all nodes talk only to n{node}, even when it is down; each \
                 should connect to {{ip}}"
            );
            return Err(Problem::new(text, early));
        }

        // If a later failover works, the first one came before the cluster had really formed.
        let late = self.lose(target, MATURITY.max(20 * self.calibration.timescale));
        if late.failover_time().is_none() {
            // Later runs only blame the server for such a stall if the description can't explain it.
            if !late.has_reaction_to_loss() {
                self.calibration.irreplaceable_node = Some(target.to_owned());
            }
            self.note(
                "the cluster did not recover from the loss of one node, even without other faults; \
                 if its nodes don't all become voters, that is a mistake in the description"
                    .to_owned(),
            );
            return Ok(());
        }

        let text = "the cluster survives the loss of a node, but not as soon as all nodes count as \
                    ready; set [ready] or `log.ready` to something that shows that a node has \
                    become a voter";
        Err(Problem::new(text, early))
    }

    /// Returns the time of a failover that has taken `measured` with a patient client.
    ///
    /// A request that was forwarded to the lost node may hang until the client gives up, which says
    /// nothing about the server. If the time would stretch every scenario, it is therefore measured
    /// again, with a client that only writes, and gives up soon.
    fn confirm_failover_time(&mut self, target: &str, measured: Nanos) -> Nanos {
        let timescale = self.calibration.timescale;
        if measured <= TIMEOUTS_PER_RECOVERY * timescale {
            return measured;
        }

        let mut scenario = self.loss_scenario(target, 0);
        scenario.limits.duration += measured;
        scenario.workload.attempt_timeout = timescale;
        scenario.workload.op_timeout = timescale;
        scenario.workload.mix.get = 0;

        let again = self.run_steps(scenario, None).failover_time();
        again.map_or(measured, |again| again.min(measured))
    }

    fn lose(&mut self, target: &str, after: Nanos) -> TrialRun {
        self.run_steps(self.loss_scenario(target, after), None)
    }

    /// Returns a scenario that destroys `target` some time `after` the cluster has formed.
    fn loss_scenario(&self, target: &str, after: Nanos) -> Scenario {
        let duration = self.calibration.formation + after + 2 * self.calibration.timescale;
        let after = format_duration(after);
        let fault = format!(
            "{{ destroy = {{ when = {{ event = 'k:cluster.formed', after = '{after}' }}, target = '{target}' }} }}"
        );
        self.scenario(duration, &fault)
    }

    /// Asks all nodes to stop, to learn their exit statuses. A crash is for the sweep to report.
    fn stop_gracefully(&mut self) {
        if self.description.is_volatile {
            return;
        }

        let duration = self.calibration.formation + 2 * self.calibration.timescale;
        let fault =
            "{ crash = { when = 'k:cluster.formed', for = '1ms', target = 'all', how = 'stop' } }";
        self.run_steps(self.scenario(duration, fault), None);
    }

    /// Checks that a node can be added and removed.
    fn change_members(&mut self) -> Result<(), Problem> {
        if !self.description.can_change_members() {
            return Ok(());
        }

        let timescale = self.calibration.timescale;
        let pause = format_duration(2 * timescale);
        let faults = format!(
            "{{ reconfigure = {{ when = 'k:cluster.formed', for = '60m', add = ['n4'] }} }},
             {{ reconfigure = {{ when = {{ event = 'k:node.ready node:n4', after = '{pause}' }}, \
                                 for = '60m', remove = ['n4'] }} }}"
        );

        // Some servers refuse changes until their members have been healthy for a few seconds.
        let duration = 2 * self.calibration.formation + 8 * timescale + 12 * SECOND;
        let scenario = self.scenario_with_spares(duration, &faults, 1);
        let addition = scenario.faults[0].id.clone();
        let run = self.run_steps(scenario, None);

        // A change that never completes has a better explanation below.
        let is_stuck = !run.report.missed.is_empty()
            && run.violations().iter().any(|violation| violation.is(Liveness::NoMemberChange));
        if !is_stuck && let Some(obstacle) = run.obstacle_before(Phase::DurabilityCheck) {
            let context = "the cluster works, but not once n4 is added and removed; check `join`, \
                           [add] and [remove], and set `log.removed` if a removed node exits";
            return Err(obstacle.explain(self.description, run).with_note(context));
        }

        let Some(missed) = run.report.missed.first() else { return Ok(()) };
        let text = match (missed.id == addition, run.has_been_ready(SPARE)) {
            (true, _) => "n4 could not be added; check [add] and [members]",
            (_, false) => "n4 was added, but did not become ready; check `join`",
            (_, true) => "n4 could not be removed; check [remove] and [members]",
        };
        let exchange = run.last_exchange(|id| id.client == 0);
        Err(Problem::new(text, run).with_exchange(exchange).with_log_of(SPARE))
    }

    /// Checks that a learner can be added and promoted, and then works like any other voter.
    fn promote_learner(&mut self) -> Result<(), Problem> {
        if !self.description.capabilities().learners || self.description.is_single_node {
            return Ok(());
        }

        let faults =
            "{ reconfigure = { when = 'k:cluster.formed', for = '60m', learner = ['n4'] } },
                      { reconfigure = { when = 'k:admin.ok', for = '60m', add = ['n4'] } }";
        let duration = 2 * self.calibration.formation + 4 * self.calibration.timescale + 6 * SECOND;
        let scenario = self.scenario_with_spares(duration, faults, 1);
        let problem = "n4 could not be added as a learner and promoted; check [add-learner] and \
                       [promote]";
        self.try_procedure(scenario, problem, |counters| counters.promotions > 0)
    }

    /// Checks that a node can be replaced after the loss of its disk.
    fn replace_node(&mut self) -> Result<(), Problem> {
        if self.description.replacement.is_none() {
            return Ok(());
        }

        let wipe =
            "{ disk = { when = 'k:cluster.formed', for = '1ms', node = 'n2', what = 'wipe' } }";
        let scenario =
            self.scenario(self.calibration.formation + 2 * self.calibration.timescale, wipe);
        let problem = "n2 could not be replaced after the loss of its disk; check `replace`";
        self.try_procedure(scenario, problem, |counters| counters.replacements > 0)
    }

    /// Checks that one node can become a cluster of its own, which the others then join.
    fn recover_quorum(&mut self) -> Result<(), Problem> {
        if self.description.start.recover.is_none() {
            return Ok(());
        }

        // A recovery after a power failure may well run into a bug, which is for the sweep to find.
        let Calibration { formation, timescale, .. } = self.calibration;
        let rest = format_duration(timescale);
        let force = format!(
            "{{ restart = {{ when = {{ event = 'k:cluster.formed', after = '{rest}' }}, \
                for = '1ms', node = 'n1', how = 'stop', setup = {{ members = ['n1'] }} }} }}"
        );
        let scenario = self.scenario(formation + 3 * timescale, &force);
        let problem =
            "the cluster could not be rebuilt from n1 alone; check `recover` and `recover-setup`";
        self.try_procedure(scenario, problem, |counters| counters.replacements > 0)
    }

    /// Runs one of the operator's procedures, and fails with `problem` unless it gets done.
    fn try_procedure(
        &mut self,
        scenario: Scenario,
        problem: &str,
        is_done: fn(&Counters) -> bool,
    ) -> Result<(), Problem> {
        let run = self.run_steps(scenario.clone(), None);
        if let Some(obstacle) = run.obstacle_before(Phase::DurabilityCheck) {
            // A mistake in the description fails with every seed, and a bug usually doesn't.
            let other = self.run(&scenario, 2);
            let works = other.obstacle_before(Phase::DurabilityCheck).is_none();
            if works && is_done(&other.report.counters) {
                return Ok(());
            }

            return Err(obstacle.explain(self.description, run).with_note(problem));
        }
        if is_done(&run.report.counters) {
            return Ok(());
        }

        let exchange = run.last_exchange(|id| id.client == 0);
        Err(Problem::new(problem, run).with_exchange(exchange))
    }

    /// Checks that the smallest cluster works, and the other alternatives of the settings.
    fn start_variants(&mut self) -> Result<(), Problem> {
        let description = Arc::clone(self.description);
        let mut scenario = self.start_scenario();
        let nodes = description.min_nodes;

        // A workload is written for a particular cluster.
        if nodes < description.usual_nodes() && !description.needs_workload() {
            scenario.cluster.nodes = nodes;
            scenario.workload.external = false;
            let context = format!(
                "three nodes work, but not a cluster of {nodes}; if that is expected, set \
                 `min-nodes = 3`"
            );
            self.start_variant(&scenario, &context)?;
        }

        let alternatives = description.settings.iter().map(|setting| setting.alternatives.len());
        for position in 2..=alternatives.max().unwrap_or(0) {
            let mut chosen = Vec::new();
            for setting in &description.settings {
                if let Some(alternative) = setting.alternatives.get(position - 1) {
                    scenario.system_options.set(&setting.name, OptionValue::Int(position as u64));
                    chosen.push(format!("{} = `{alternative}`", setting.name));
                }
            }

            let context = format!("the server works, but not with {}", chosen.join(" and "));
            self.start_variant(&scenario, &context)?;
        }
        Ok(())
    }

    /// Finds out whether the description lets five voters form a cluster. Any failure after that, and
    /// any crash, is for the sweep to report.
    fn start_five_voters(&mut self) {
        if !self.calibration.has_five_voters {
            return;
        }

        let mut scenario = self.start_scenario();
        scenario.cluster.nodes = 5;
        scenario.workload.external = false;
        let run = self.run(&scenario, 1);

        let has_crashed = matches!(
            run.obstacle_before(Phase::DurabilityCheck),
            Some(Obstacle::Exit(_, HaltReason::Aborted | HaltReason::Crashed, _))
        );
        if !has_crashed && !(1..=5).all(|node| run.has_been_ready(node)) {
            self.calibration.has_five_voters = false;
            self.note(
                "five voters don't form a cluster, so `swarm` starts at most three".to_owned(),
            );
        }
    }

    /// Checks that the previous release works. A failure of the upgrade is for the sweep to report.
    fn start_previous_release(&mut self) -> Result<(), Problem> {
        if self.description.previous_start.is_none() || self.description.missing_release.is_some() {
            return Ok(());
        }

        let context = "the server works, but not with `previous-command`";
        self.release = 1;
        self.start_variant(&self.start_scenario(), context)?;
        self.mix_requests(context)
    }

    fn start_variant(&mut self, scenario: &Scenario, context: &str) -> Result<(), Problem> {
        let run = self.run(scenario, 1);
        let is_setup_error = run.report.verdict.unknown_cause() == Some(UnknownCause::Unsupported);
        let phase = if is_setup_error { Phase::Finished } else { Phase::DurabilityCheck };
        match run.obstacle_before(phase) {
            Some(obstacle) => Err(obstacle.explain(self.description, run).with_note(context)),
            None => Ok(()),
        }
    }
}

fn large_value(bytes: u32) -> Value {
    vec![b'v'; bytes as usize].into()
}
