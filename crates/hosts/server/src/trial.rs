//! The trial, which distinguishes a mistake in the description from a bug in the server.
//!
//! A server that cannot start, or whose responses are misread, would otherwise fail every seed. The
//! user waits for the trial after every rebuild, so it is as short as possible. It starts and
//! restarts the cluster, tries each request, and times one failover. The result is a [`Calibration`].
//!
//! The trial only rejects a server if it has never worked, or if an observation points to a mistake.
//! Even then, a wrong address looks just like a broken `Ready` loop, so the error blames nobody.
//! Any other violation may be a bug, and must not keep the user from finding more. The trial
//! then carries on, and the failed run becomes one of the [basic tests](Server::basic_tests).

mod cache;
mod certificates;
mod files;
mod run;
mod script;

use std::path::Path;
use std::sync::Arc;

use squall_history::Outcome;
use squall_scenario::{Scenario, format_duration, parse_scenario};
use squall_simulator::{RunReport, build_plan};
use squall_system::diagnostics::{DiagnosticsContext, format_truncated};
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Nanos, Op, OpKind};
use squall_trace::{Event, EventKind, Phase};

use crate::calibration::{Calibration, Survey, program_checksums, wording};
use crate::cost::Cost;
use crate::description::Description;
use crate::monitor::Monitor;
use crate::operations::{Operations, escape};
use crate::raft_events::ReportedFields;
use crate::runner::{Binaries, can_fix_addresses, unchanged_tables};
use crate::{Error, Server};
use cache::{Cache, Lookup};
pub use run::TrialRun;
use run::{Obstacle, Problem, failover_time};
use script::{Extent, Script};

/// The number of times that the first run is repeated with a better date.
const MAX_ADJUSTMENTS: usize = 4;

/// The most loops without system calls that the trial gets past.
const MAX_SPIN_LOOPS: usize = 16;

/// The number of runs that must repeat if addresses are randomized.
const REPEATED_RUNS: u64 = 2;

/// The number of multiples of the timescale within which a server starts or fails over.
const TIMEOUTS_PER_RECOVERY: u64 = 6;

/// The factor by which a run is lengthened if it has ended before its last step.
const EXTENSION: u64 = 4;

/// The time after which a cluster is assumed to have completed its formation.
const MATURITY: Nanos = 30 * SECOND;

/// News about a trial that is in progress.
#[derive(Clone, Copy, Debug)]
pub enum TrialProgress<'a> {
    /// An earlier trial no longer applies, for a reason such as "/usr/bin/etcd has changed".
    Outdated(&'a str),
    /// A step has begun. The text says what it does, as in "failing over".
    Step(&'static str),
    /// An event has occurred in one of the step's runs.
    Event(&'a Event),
    /// One of the step's runs has ended, with this result and cost.
    Run(&'a RunReport, &'a Cost),
    /// The trial has accepted the description, but one of its runs has had a violation.
    Failure {
        /// The calibrated server, which can repeat the run.
        server: &'a Server,
        /// The run.
        run: &'a TrialRun,
        /// The violation, with the observations that tell a bug from a mistake in the description.
        evidence: &'a str,
    },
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
    /// Returns [`Error::Trial`] if the trial fails.
    pub fn try_out_with_progress(
        &self,
        cache: Option<&Path>,
        progress: &mut dyn FnMut(TrialProgress<'_>),
    ) -> Result<Server, Error> {
        self.conduct_trial(cache, None, progress)
    }

    /// Performs the trial with another recovery deadline than the description's. The result
    /// isn't cached, because it doesn't apply to the unchanged description.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Trial`] if the trial fails.
    pub fn try_out_with_deadline(
        &self,
        deadline: Nanos,
        progress: &mut dyn FnMut(TrialProgress<'_>),
    ) -> Result<Server, Error> {
        self.conduct_trial(None, Some(deadline), progress)
    }

    fn conduct_trial(
        &self,
        cache: Option<&Path>,
        deadline: Option<Nanos>,
        progress: &mut dyn FnMut(TrialProgress<'_>),
    ) -> Result<Server, Error> {
        let description = &self.description;
        let cache = cache.map(|directory| Cache::new(directory, description));

        match cache.as_ref().map_or(Lookup::Missing, Cache::load) {
            Lookup::Valid(calibration) => {
                return Ok(Server { calibration: calibration.into(), ..self.clone() });
            }
            Lookup::Outdated(reason) => progress(TrialProgress::Outdated(&reason)),
            Lookup::Missing => {}
        }

        let mut trial = Trial {
            description,
            deadline,
            calibration: Calibration::assumed(description),
            survey: Survey::default(),
            monitor: self.monitor.clone().unwrap_or_default(),
            first_digest: None,
            event_fields: ReportedFields::default(),
            failures: Vec::new(),
            progress,
        };
        trial.conduct().map_err(|problem| problem.into_error(description, &trial.survey))?;
        if let Some(cache) = cache {
            // The only cost of a cache that cannot be written is another trial.
            let _ = cache.store(&trial.calibration, &trial.survey.borrow().inputs);
        }

        let server = Server { calibration: Arc::new(trial.calibration), ..self.clone() };
        for problem in trial.failures {
            let evidence = &problem.describe();
            progress(TrialProgress::Failure { server: &server, run: &problem.run, evidence });
        }
        Ok(server)
    }
}

/// A function that is given the events of a run so far, and returns whether the run may end.
type EndCondition<'a> = &'a dyn Fn(&[Event]) -> bool;

struct Trial<'a> {
    description: &'a Arc<Description>,
    /// The recovery deadline, if it isn't the server's usual one.
    deadline: Option<Nanos>,
    calibration: Calibration,
    survey: Survey,
    monitor: Monitor,
    /// The replicas' digest after a run with hardly any writes.
    first_digest: Option<String>,
    event_fields: ReportedFields,
    /// The violations that no mistake in the description is known to explain.
    failures: Vec<Problem>,
    progress: &'a mut dyn FnMut(TrialProgress<'_>),
}

impl Trial<'_> {
    fn conduct(&mut self) -> Result<(), Problem> {
        self.start_and_restart()?;
        self.check_repeatability()?;
        self.try_each_request()?;
        self.fail_over()?;
        self.examine_binaries();
        self.calibration.notes.extend(self.description.raft_events.advice(&self.event_fields));

        for Problem { run, .. } in &self.failures {
            let name = run.plan.scenario.name.clone();
            self.calibration.failed_runs.push((name, run.server.calibration.to_record()));
        }

        let usage = self.survey.borrow();
        self.calibration.usual_lines = Some(usage.lines.clone());
        self.calibration.checksum = usage.checksum(self.description);
        self.calibration.description = Some(self.description.checksum());
        self.calibration.programs = program_checksums(self.description);
        Ok(())
    }

    /// Records the files that have the server's functions.
    fn examine_binaries(&mut self) {
        self.calibration.binaries = self.survey.borrow().binaries.clone();
        let binaries = Binaries::open(&self.calibration.binaries);
        self.calibration.missing_functions = binaries.missing_functions();

        for name in self.description.spin_loops.iter().filter(|name| !binaries.has_loop(name)) {
            self.note(format!("`{name}` in `spin-loops` is not a loop of this build"));
        }
    }

    /// Returns the server with the current calibration.
    fn server(&self) -> Server {
        Server {
            description: Arc::clone(self.description),
            calibration: Arc::new(self.calibration.clone()),
            monitor: Some(self.monitor.clone()),
        }
    }

    /// Returns a scenario for the usual cluster with these faults, and with one slow client.
    ///
    /// The end of every run reads all keys, writes one, restarts all nodes and reads it back.
    fn scenario(&self, name: &str, duration: Nanos, faults: &str) -> Scenario {
        let nodes = self.description.usual_nodes();
        let tiers = self.description.tier_counts();
        let timeout = self.description.election_timeout;
        let attempt = format_duration((10 * timeout).max(5 * SECOND));
        let patience = format_duration(self.deadline.unwrap_or_else(|| self.server().patience()));
        let duration = format_duration(duration);
        let think = format_duration(timeout);

        let text = format!(
            "about = 'A trial run, which checks the description of a server.'
             theme = 'trial-{name}'
             cluster = {{ nodes = {nodes}, tiers = {tiers}, clients = 1 }}
             disk = {{ survive = 1, tear = 0 }}
             allow = {{ data-loss = 1 }}
             fault = [{faults}]
             [limits]
             duration = '{duration}'
             recovery-deadline = '{patience}'
             probe = 0
             available-within = '0s'
             [workload]
             keys = 1
             sessions = false
             pace = {{ closed = {{ think = '{think}' }} }}
             mix = {{ get = 1, put = 1 }}
             attempt-timeout = '{attempt}'
             op-timeout = '{attempt}'"
        );
        parse_scenario(&format!("trial-{name}.toml"), &text, &[]).expect("the scenario is valid")
    }

    fn run(&mut self, scenario: &Scenario) -> TrialRun {
        self.run_until(scenario, &|_| false)
    }

    /// Runs a scenario, and stops it as soon as the trial `has_seen_enough`.
    fn run_until(&mut self, scenario: &Scenario, has_seen_enough: EndCondition<'_>) -> TrialRun {
        let run = self.simulate(scenario, has_seen_enough);

        // As in any other run, a setup error only counts if it happens again, and a violation always does.
        let has_setup_error =
            run.report.setup_error.as_ref().is_some_and(|error| error != crate::ENDED_EARLY);
        if has_setup_error && run.violations().is_empty() {
            return self.simulate(scenario, has_seen_enough);
        }
        run
    }

    /// Simulates a scenario until the trial `has_seen_enough`, and learns from its events.
    fn simulate(&mut self, scenario: &Scenario, has_seen_enough: EndCondition<'_>) -> TrialRun {
        let server = self.server();
        let plan = build_plan(scenario, 1);

        // The rest of the survey accumulates over all runs.
        self.survey.borrow_mut().temporary_files.clear();
        self.survey.borrow_mut().versions.clear();
        self.survey.borrow_mut().protocols.clear();
        self.survey.borrow_mut().task_successes.clear();
        self.survey.borrow_mut().has_seen_enough = false;

        // Run as for a trace, which also lists the run's inputs, and takes the stacks after a stall.
        let mut events = Vec::new();
        let survey = Some(Survey::clone(&self.survey));
        let (report, cost) = DiagnosticsContext::current().with_message_contents().scope(|| {
            server.run_with(&plan, None, survey, &mut |event| {
                (self.progress)(TrialProgress::Event(event));
                events.push(event.clone());
                if has_seen_enough(&events) {
                    self.survey.borrow_mut().has_seen_enough = true;
                }
            })
        });
        self.survey.borrow_mut().add_inputs(&report.host);
        (self.progress)(TrialProgress::Run(&report, &cost));

        // If a loop has stopped a node, start over with a breakpoint in that loop.
        let spins = std::mem::take(&mut self.survey.borrow_mut().spins);
        let known = self.calibration.spin_loops.len();
        self.calibration.spin_loops.extend(self.survey.borrow().spin_loops.iter().cloned());
        if (known + 1..=MAX_SPIN_LOOPS).contains(&self.calibration.spin_loops.len()) {
            return self.simulate(scenario, has_seen_enough);
        }

        // Learn how a healthy server behaves.
        let clues = std::mem::take(&mut self.survey.borrow_mut().clues);
        let stacks = std::mem::take(&mut self.survey.borrow_mut().stacks);
        let is_cut_short = self.survey.borrow().has_seen_enough;
        let digests = std::mem::take(&mut self.survey.borrow_mut().digests);
        let run = TrialRun { plan, events, report, clues, stacks, digests, server, is_cut_short };
        self.calibration.notes.extend(run.kernel_notes().map(str::to_owned));
        if run.violations().is_empty() {
            self.survey.borrow_mut().lines.extend(run.server_lines().map(wording));
            // A spin that follows a fault may be a bug, which a sweep must report.
            for function in spins.into_iter().filter(|_| scenario.faults.is_empty()) {
                self.note(format!("a thread spins in `{function}`, which is accepted in all runs"));
                self.calibration.usual_spins.insert(function);
            }
        }
        run
    }

    /// Keeps a run that has shown no mistake in the description, and any violation in it.
    fn accept(&mut self, mut run: TrialRun) {
        let scenario = Scenario { faults: run.plan.faults.clone(), ..run.plan.scenario.clone() };
        let text = scenario.to_json_document().to_string();
        self.calibration.scenarios.insert(scenario.name.clone(), text);
        run.events.iter().for_each(|event| self.event_fields.observe(event));

        // Only the trace of a whole run can be replayed.
        if run.is_cut_short && !run.violations().is_empty() {
            run = self.run(&scenario);
        }
        if !run.violations().is_empty() {
            self.failures.push(run.explain(self.description));
        }
    }

    /// Raises the timescale to at least `duration`.
    fn allow_for(&mut self, duration: Nanos) {
        let timescale = duration.next_multiple_of(self.description.election_timeout);
        self.calibration.timescale = self.calibration.timescale.max(timescale);
    }

    fn note(&mut self, remark: String) {
        self.calibration.notes.insert(remark);
    }

    /// Returns a date that suits the certificates which the runs so far have read.
    fn start_date(&self) -> Nanos {
        let files = self.survey.borrow().read_paths(&self.description.layout);
        certificates::start_date(&self.description.text, &files)
    }

    /// Runs the cluster at a date that suits it.
    fn first_run(&mut self) -> TrialRun {
        let scenario = self.scenario("start", MILLISECOND, "");
        self.calibration.epoch = self.start_date();
        let mut run = self.run(&scenario);

        // Each run can reveal more certificates, which the next one takes into account.
        for _ in 0..MAX_ADJUSTMENTS {
            let epoch = self.start_date();
            if epoch == self.calibration.epoch {
                break;
            }

            let spin_loops = std::mem::take(&mut self.calibration.spin_loops);
            self.calibration =
                Calibration { epoch, spin_loops, ..Calibration::assumed(self.description) };
            run = self.run(&scenario);
        }
        run
    }

    /// Checks that the cluster forms, serves its clients, and does so again after a restart.
    fn start_and_restart(&mut self) -> Result<(), Problem> {
        (self.progress)(TrialProgress::Step("starting and restarting the cluster"));
        let run = self.first_run();
        let run = self.check_raft_events(run)?;
        let run = self.check_data_directory(run)?;

        if let Some(obstacle) = run.obstacle() {
            if let Some(exchange) = run.unrecognized_read() {
                let text =
                    "a response has the value that was written, but doesn't match `ok` in [get]";
                return Err(Problem::new(text, run).with_exchange(Some(exchange)));
            }

            // Only a cluster that has worked can count as having failed.
            let may_be_bug = match obstacle {
                Obstacle::Setup(_) => false,
                Obstacle::Exit(..) => run.formed_at().is_some(),
                Obstacle::Stall(_) => run.has_worked(self.description),
            };
            if !may_be_bug || run.violations().is_empty() {
                return Err(run.explain(self.description));
            }
        }

        let run = self.check_leader_pattern(run)?;
        self.measure(&run);
        self.first_digest = run.digests.last().cloned();
        self.accept(run);
        Ok(())
    }

    /// Checks that runs repeat, if the host doesn't let Squall turn off address randomization.
    fn check_repeatability(&mut self) -> Result<(), Problem> {
        if can_fix_addresses() {
            return Ok(());
        }

        let duration = self.calibration.formation + 2 * self.calibration.timescale;
        for round in 1..=REPEATED_RUNS {
            let scenario = self.scenario(&format!("repeat-{round}"), round * duration, "");
            let first = self.run(&scenario);
            if self.run(&scenario).report.hash != first.report.hash {
                let text = "its runs don't repeat, and this host doesn't let Squall turn off \
                            address randomization. Allow the call `personality(ADDR_NO_RANDOMIZE)`. \
                            For Docker, save crates/hosts/server/seccomp.json from Squall's \
                            repository, and pass `--security-opt seccomp=seccomp.json`";
                return Err(Problem::new(text, first));
            }
            self.accept(first);
        }
        Ok(())
    }

    /// Fails if a listed kind of Raft event is missing, unless a setup error has cut the run short.
    fn check_raft_events(&self, run: TrialRun) -> Result<TrialRun, Problem> {
        let declared = self.description.raft_events;
        if !matches!(run.obstacle(), Some(Obstacle::Setup(_)))
            && let Err(text) = declared.check_reported(&run.events)
        {
            return Err(Problem::new(text, run));
        }
        Ok(run)
    }

    /// Fails if no line matches `log.leader`, and tells a wrong pattern from a late election.
    fn check_leader_pattern(&mut self, run: TrialRun) -> Result<TrialRun, Problem> {
        let has_leader = |run: &TrialRun| {
            let mut kinds = run.events.iter().map(|event| &event.kind);
            kinds.any(|kind| kind.new_leader().is_some())
        };
        if !self.description.reports_leader() || has_leader(&run) {
            return Ok(run);
        }

        let duration = TIMEOUTS_PER_RECOVERY * self.description.election_timeout;
        let longer = self.run(&self.scenario("start", duration, ""));
        let text = if has_leader(&longer) {
            "the server responds before it has elected a leader; set `log.ready` or [ready] to \
             something that shows that a node has one"
        } else if self.description.log.roles.is_empty() {
            "no node reported a `role` event in which it is the leader"
        } else {
            "no node logged a line that matches `leader` in [log]; correct the pattern, or remove it. \
             If the line is missing from the log, make the server flush its output"
        };
        Err(Problem::new(text, longer).with_log_of(1))
    }

    fn measure(&mut self, run: &TrialRun) {
        let formed_at = run.start_of(Phase::FinalWrites).or(run.formed_at()).unwrap_or(0);
        self.calibration.formation = formed_at.next_multiple_of(self.description.election_timeout);

        // The health check has taken each kind of operation to every node, if there are several.
        let nodes = self.description.usual_serving_nodes();
        let common = OpKind::ALL.into_iter().filter(|kind| match nodes.len() {
            1 => self.description.has_clients() && self.description.capabilities().supports(*kind),
            _ => run.serving_nodes(*kind) == nodes,
        });
        self.calibration.common_operations =
            Some(common.map(|kind| kind.name().to_owned()).collect());

        let followers = nodes.difference(run.serving_nodes(OpKind::Get));
        self.calibration.follower_refusal = run.usual_refusal(followers);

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
        if run.violations().iter().all(|violation| violation.at < restarted_at) {
            return Ok(run);
        }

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
        let files = usage.temporary_files.iter();
        let suspects = files.filter(|(_, bytes)| !uses_disk || holds_value(bytes));
        let Some((path, _)) = suspects.max_by_key(|(_, bytes)| bytes.len()) else { return Ok(run) };

        Err(run.explain(self.description).with_note(&format!(
            "a restart empties /tmp and /dev/shm. If the server keeps its data in {path}, use a \
             relative path, or one in /squall/data"
        )))
    }

    /// Performs all operations with the first of their equivalent requests, then with the second, and so on.
    fn try_each_request(&mut self) -> Result<(), Problem> {
        if !self.description.has_clients() && self.description.actions.tasks.is_empty() {
            return Ok(());
        }

        (self.progress)(TrialProgress::Step("performing each operation"));
        self.perform_operations("requests", Extent::Tasks)?;

        let choices = self.description.operations().map_or(1, Operations::choices);
        for number in 2..=choices {
            self.calibration.request_on_trial = Some(number - 1);
            let context = format!("this happens with request {number} of each list");
            self.perform_operations(&format!("requests-{number}"), Extent::Isolation)
                .map_err(|problem| problem.with_note(&context))?;
        }

        // From now on, each operation draws its request.
        self.calibration.request_on_trial = None;
        if choices > 1 {
            let context = "each request of a list works alone, but they are not equivalent";
            self.perform_operations("requests-mixed", Extent::Operations)
                .map_err(|problem| problem.with_note(context))?;
        }
        Ok(())
    }

    /// Checks every operation with each of its outcomes, and whatever else the `extent` includes.
    fn perform_operations(&mut self, name: &str, extent: Extent) -> Result<(), Problem> {
        let description = self.description;
        let timescale = self.calibration.timescale;
        let script = Script::new(description, extent, timescale, 0);

        // With local reads, a cluster counts as formed before its first election.
        let run = match self.run_script(name, &script) {
            Err(_) if description.has_stale_reads() => {
                self.wait_longer_for_replicas(name, extent)?
            }
            Err(problem) if problem.precedes_first_write() => {
                let rest = TIMEOUTS_PER_RECOVERY * timescale;
                self.run_script(name, &Script::new(description, extent, timescale, rest))?
            }
            result => result?,
        };

        let run = match run.obstacle() {
            None => self.check_script_effects(&script, run)?,
            Some(_) if run.violations().is_empty() => return Err(run.explain(description)),
            Some(_) => run,
        };
        self.accept(run);
        Ok(())
    }

    /// Repeats a script that has failed, with more and more time for the replicas to catch up.
    ///
    /// A server that declares stale reads promises no bound, other than the recovery deadline. A replica may
    /// also take especially long the first time.
    fn wait_longer_for_replicas(
        &mut self,
        name: &str,
        extent: Extent,
    ) -> Result<TrialRun, Problem> {
        let patience = self.deadline.unwrap_or_else(|| self.server().patience());
        let mut script =
            Script::new(self.description, extent, self.calibration.timescale, MATURITY);
        loop {
            script.lag = patience.min(EXTENSION * script.lag);
            let result = self.run_script(name, &script);
            if result.is_ok() || script.lag == patience {
                return result;
            }
        }
    }

    /// Checks the digest, the read at an isolated node and the tasks, in a cluster that stayed healthy.
    fn check_script_effects(
        &mut self,
        script: &Script<'_>,
        run: TrialRun,
    ) -> Result<TrialRun, Problem> {
        const MAX_DIGEST_BYTES: usize = 200;

        if let Some(digest) = &self.first_digest
            && self.description.has_clients()
            && run.digests.last() == Some(digest)
        {
            let digest = format_truncated(digest, MAX_DIGEST_BYTES);
            let text = format!(
                "the digest is `{digest}` whatever the replicas contain; [digest] must depend on \
                 the keys and values"
            );
            return Err(Problem::new(text, run));
        }

        // The replicas always agree on a table that stays empty, or on the error for a wrong request.
        if let Some(before) = self.first_digest.as_ref().filter(|_| !run.digests.is_empty()) {
            let tables = unchanged_tables(before, &run.digests).join(", ");
            if !tables.is_empty() {
                self.note(format!(
                    "no request or task changed these tables, so they may test nothing: {tables}"
                ));
            }
        }

        if script.reads_locally(&run) {
            let text = "a node that is cut off from the others still serves reads, which can then be \
                        stale. If this read should be linearizable, set `stale-reads = false`, and \
                        a sweep will report the bug. Otherwise, use the server's linearizable read, \
                        or set `stale-reads = true` if it documents that it has none";
            let exchange = script.isolated_exchange(&run);
            return Err(Problem::new(text, run).with_exchange(exchange));
        }

        for name in self.description.actions.tasks.keys() {
            if let Some(failure) = run.persistent_failure(name) {
                let text = format!("[tasks.{name}] did not succeed at any node: {failure}");
                let problem = Problem::new(text, run).with_either_at_fault();
                if self.description.actions.tasks.keys().next_back() == Some(name) {
                    return Err(problem);
                }

                let order = "the trial runs the tasks in alphabetical order, so if this one \
                             depends on a later one, rename it";
                return Err(problem.with_note(order));
            }
        }

        for ((name, _), successes) in &self.survey.borrow().task_successes {
            if *successes > 1 {
                self.calibration.repeatable_tasks.insert(name.clone());
            }
        }
        Ok(run)
    }

    /// Runs a script, whose steps take an unknown time, and lengthens the run once if necessary.
    fn run_script(&mut self, name: &str, script: &Script<'_>) -> Result<TrialRun, Problem> {
        let duration = self.calibration.formation + script.duration(self.calibration.write_latency);
        let mut scenario = self.scenario(name, duration, &script.faults());
        scenario.workload.script = script.operations();
        scenario.workload.op_timeout += self.calibration.formation;
        scenario.workload.external = false;

        let mut run = self.run_until(&scenario, &|events| script.is_over(events));
        let is_late =
            run.start_of(Phase::Recovery).is_some() && !run.report.missed_operations.is_empty();
        if is_late && run.obstacle().is_none() {
            scenario.limits.duration *= EXTENSION;
            run = self.run_until(&scenario, &|events| script.is_over(events));
        }
        script.judge(run)
    }

    /// Measures how long the cluster takes to accept a write after it has lost its leader.
    fn fail_over(&mut self) -> Result<(), Problem> {
        if self.description.is_single_node || !self.description.has_clients() {
            return Ok(());
        }

        (self.progress)(TrialProgress::Step("failing over"));
        let Calibration { formation, timescale, .. } = self.calibration;
        let when = format!("event = 'k:cluster.formed', after = '{}'", format_duration(timescale));
        let fault = format!("{{ destroy = {{ when = {{ {when} }}, target = 'leader' }} }}");
        let duration = 2 * (formation + TIMEOUTS_PER_RECOVERY * timescale);

        // A request that was forwarded to the lost node may hang until the client gives up, which
        // says nothing about the server. So the client only writes, and gives up soon.
        let mut scenario = self.scenario("failover", duration, &fault);
        scenario.workload.attempt_timeout = timescale;
        scenario.workload.op_timeout = timescale;
        scenario.workload.mix.get = 0;
        scenario.workload.external = false;
        let run = self.run_until(&scenario, &|events| {
            matches!(events.last(), Some(Event { kind: EventKind::Return { .. }, .. }))
                && failover_time(events).is_some()
        });

        let formed_at = run.formed_at().unwrap_or(0);
        let duration = failover_time(&run.events);
        if duration.is_none()
            && let [node] = Vec::from_iter(self.survey.borrow().contacted.iter())[..]
        {
            let text = format!(
                "the client programs of all nodes talk only to n{node}, even when it is down; each \
                 should connect to {{ip}}"
            );
            return Err(Problem::new(text, run));
        }
        self.accept(run);

        let formed_at = formed_at.next_multiple_of(self.description.election_timeout);
        self.calibration.formation = formation.max(formed_at);
        if let Some(duration) = duration {
            self.allow_for(duration / TIMEOUTS_PER_RECOVERY);
            if self.calibration.timescale > 2 * timescale {
                self.calibration.slow_failover = Some(duration);
            }
        }
        Ok(())
    }
}
