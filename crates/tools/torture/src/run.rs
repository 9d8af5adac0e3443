//! The phases of a torture run.
//!
//! A run bootstraps the cluster, runs the workload under faults, heals all faults and waits for the
//! members to converge. It then kills and restarts every process, and finishes with a read of every
//! key and a write by every client.

mod ballast;
mod closing;
mod settled;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use squall_history::{History, HistoryBuilder, OpId, Violation};
use squall_scenario::Plan;
use squall_sim::KeyedRng;
use squall_trace::{Event, EventKind, Phase};

use crate::admin::Administrator;
use crate::api::Api;
use crate::binary::{ServerBinary, ServerInterface};
use crate::client::{Client, ClientContext};
use crate::cluster::Cluster;
use crate::credentials::Credentials;
use crate::links::{LinkTable, ProxyConditions};
use crate::nemesis::Nemesis;
use crate::process::Process;
use crate::proxy::Proxies;
use crate::recorder::Recorder;

/// The time limit for each step that must eventually succeed. It is generous, because the machine
/// may be slow.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a process may take to exit after the final SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Options for a torture run that are not part of the scenario.
#[derive(Clone, Debug, Default)]
pub struct TortureOptions {
    /// The command line and HTTP API of the server binary.
    pub interface: ServerInterface,
    /// Whether clients use TLS and a token. This requires `raftkv` and [`crate::HAS_TLS`].
    pub client_tls: bool,
    /// The amount of filler data, in MiB, to write before the fault phase and verify after it.
    /// Filler data enlarges snapshots and is not part of the history.
    pub ballast_mib: u64,
}

/// The result of a torture run. The caller must still check the history.
#[derive(Clone, Debug)]
pub struct TortureReport {
    /// The events that were observable from outside the processes.
    pub events: Vec<Event>,
    /// The client history.
    pub history: History,
    /// Violations found during the run, such as unexpected exits or a failure to converge.
    pub findings: Vec<Violation>,
    /// The number of peer connections that were forwarded, and the number closed by partitions.
    pub connections: (u64, u64),
    /// The number of bytes forwarded between processes.
    pub bytes: u64,
}

/// The reason that a run produced no report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TortureError {
    /// The test could not be set up, for the given reason.
    Environment(String),
    /// The run was interrupted.
    Interrupted,
}

/// Runs `plan` against real processes of the given binary.
///
/// The data directories and logs are created under `dir`. Setting `stop` interrupts the run, and
/// `log` receives progress messages.
///
/// # Errors
///
/// Fails if the processes or proxies cannot be started, if the initial cluster elects no leader, or
/// if the run is interrupted.
pub fn run(
    plan: &Plan,
    program: &Path,
    options: TortureOptions,
    dir: &Path,
    stop: &AtomicBool,
    log: &dyn Fn(&str),
) -> Result<TortureReport, TortureError> {
    let recorder = Arc::new(Recorder::new());
    let net = &plan.scenario.net;
    let base = ProxyConditions { delay: net.delay, bandwidth: net.bandwidth };
    let links = Arc::new(LinkTable::new(base));
    let mut program = ServerBinary::new(program.to_owned(), options.interface, &plan.scenario);
    let credentials = options.client_tls.then(|| Credentials::generate(dir)).transpose();
    program.credentials = credentials
        .map_err(|error| TortureError::Environment(format!("cannot set up TLS: {error}")))?;
    let api = program.api();
    let rng = KeyedRng::new(plan.seed);
    let (cluster, proxies) =
        Cluster::new(&plan.scenario, program, dir, &links, &recorder, rng.clone()).map_err(
            |error| TortureError::Environment(format!("cannot start the proxies: {error}")),
        )?;
    let servers = cluster.urls();
    let over = AtomicBool::new(false);
    let workload = &plan.scenario.workload;
    let context = ClientContext {
        workload,
        recorder: &recorder,
        servers: &servers,
        phase_ended: &over,
        stop,
    };
    let clients = 1..=plan.scenario.cluster.clients;
    let mut clients: Vec<Client<'_>> =
        clients.map(|id| Client::new(&context, id, &rng, api.clone())).collect();
    let run = Run {
        plan,
        cluster: Mutex::new(cluster),
        links: &links,
        recorder: &recorder,
        api: api.clone(),
        stop,
        phase_ended: &over,
        log,
    };
    run.bootstrap()?;
    run.write_filler(options.ballast_mib)?;
    run.fault_phase(&mut clients)?;
    let mut findings = run.heal()?;
    findings.extend(run.restart_all()?);
    findings.extend(run.final_reads(&mut clients)?);
    findings.extend(run.verify_filler(options.ballast_mib)?);
    findings.extend(run.final_writes(&mut clients)?);
    findings.extend(run.shut_down());
    Ok(report(&recorder, &proxies, findings))
}

/// The state shared by the phases of a run.
struct Run<'a> {
    plan: &'a Plan,
    cluster: Mutex<Cluster>,
    links: &'a LinkTable,
    recorder: &'a Arc<Recorder>,
    api: Api,
    stop: &'a AtomicBool,
    phase_ended: &'a AtomicBool,
    log: &'a dyn Fn(&str),
}

impl Run<'_> {
    /// Starts the initial members and waits for a leader.
    fn bootstrap(&self) -> Result<(), TortureError> {
        let begun = Instant::now();
        for id in 1..=self.plan.scenario.cluster.nodes {
            let started = self.cluster().start(id);
            started.map_err(|error| {
                TortureError::Environment(format!("cannot start n{id}: {error}"))
            })?;
        }
        while !self.cluster().has_leader() {
            self.sleep(POLL_INTERVAL)?;
            let mut cluster = self.cluster();
            cluster.reap();
            if let Some(finding) = cluster.findings.first() {
                return Err(TortureError::Environment(finding.message.clone()));
            }
            let none_is_left = cluster.processes.iter().all(|process| !process.is_up());
            if none_is_left || begun.elapsed() > TIMEOUT {
                let message = cluster.log_tail();
                return Err(TortureError::Environment(format!("no leader was elected{message}")));
            }
        }
        Ok(())
    }

    /// Runs the clients and the nemesis for the duration of the fault phase.
    fn fault_phase(&self, clients: &mut [Client<'_>]) -> Result<(), TortureError> {
        self.phase(Phase::Faults);
        let begun = self.recorder.now();
        let end = self.recorder.instant(begun + self.plan.scenario.limits.storm);
        let administrator = Administrator {
            cluster: &self.cluster,
            recorder: self.recorder,
            api: self.api.clone(),
            phase_ended: self.phase_ended,
            request_count: AtomicU64::new(0),
        };
        let mut nemesis = Nemesis::new(
            self.plan,
            &self.cluster,
            self.links,
            self.recorder,
            &administrator,
            self.phase_ended,
        );
        std::thread::scope(|scope| {
            for client in clients {
                scope.spawn(move || client.run_workload(begun));
            }
            let nemesis = scope.spawn(|| nemesis.run(scope, begun));
            let mut rested = Ok(());
            while rested.is_ok() && Instant::now() < end && !nemesis.is_finished() {
                rested =
                    self.sleep(POLL_INTERVAL.min(end.saturating_duration_since(Instant::now())));
            }
            self.phase_ended.store(true, Ordering::Relaxed);
            rested
        })
    }

    /// Ends all faults and waits for the members to converge.
    fn heal(&self) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::Heal);
        self.links.heal();
        for process in &mut self.cluster().processes {
            if process.paused_by > 0 {
                process.resume();
            }
        }
        self.await_convergence("after the fault phase")
    }

    /// Kills and restarts every process, so that the final reads see only data that survived a
    /// crash.
    fn restart_all(&self) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::RestartAll);
        let mut cluster = self.cluster();
        for id in cluster.up().iter() {
            cluster.kill(id, 0);
        }
        drop(cluster);
        self.await_convergence("after restarting all nodes")
    }

    /// Stops every process and returns all violations about process exits. If the run is
    /// interrupted, the remaining processes are killed without a violation.
    fn shut_down(&self) -> Vec<Violation> {
        let mut cluster = self.cluster();
        cluster.reap();
        let mut findings = std::mem::take(&mut cluster.findings);
        if !cluster.reports_status() {
            // Only raftkv is known to exit cleanly on SIGTERM.
            cluster.processes.iter_mut().for_each(Process::kill);
        }
        for process in &mut cluster.processes {
            let is_late = process.is_up() && !process.shut_down(SHUTDOWN_TIMEOUT, self.stop);
            if is_late && !self.stop.load(Ordering::Relaxed) {
                let words = process.log_tail();
                let message =
                    format!("n{} did not shut down cleanly after SIGTERM: {words}", process.id);
                findings.push(self.finding(crate::SHUT_DOWN, message, Vec::new()));
            }
        }
        findings
    }

    fn phase(&self, name: Phase) {
        self.recorder.record(Event::NO_CAUSE, EventKind::Phase { name });
    }

    /// Creates a violation that cites the latest event.
    fn finding(&self, signature: &'static str, message: String, ops: Vec<OpId>) -> Violation {
        let found = crate::violation(signature, message);
        Violation { ops, core: vec![self.recorder.latest_seq()], ..found }
    }

    fn sleep(&self, time: Duration) -> Result<(), TortureError> {
        std::thread::sleep(time);
        if self.stop.load(Ordering::Relaxed) { Err(TortureError::Interrupted) } else { Ok(()) }
    }

    fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn report(recorder: &Recorder, proxies: &Proxies, findings: Vec<Violation>) -> TortureReport {
    let events = recorder.take();
    let mut builder = HistoryBuilder::new();
    events.iter().for_each(|event| squall_trace::client_history::observe(&mut builder, event));
    let traffic = proxies.traffic();
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    TortureReport {
        history: builder.finish(),
        events,
        findings,
        connections: (count(&traffic.connections), count(&traffic.broken)),
        bytes: count(&traffic.bytes),
    }
}
