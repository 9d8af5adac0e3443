//! The phases of a torture run.
//!
//! A run bootstraps the cluster, runs the workload under faults, heals all faults and waits for the
//! members to converge. It then kills and restarts every process, and finishes with a read of every
//! key and a write by every client.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use squall_environment::KeyedRng;
use squall_history::{History, HistoryBuilder, OpId};
use squall_scenario::Plan;
use squall_system::{Key, Op, Output, ReadMode, Value};
use squall_trace::{Event, EventKind, Phase, Violation};

use crate::admin::MembershipAdmin;
use crate::api::{ApiClient, ApiOutcome};
use crate::binary::{ServerBinary, ServerInterface};
use crate::client::{ClientContext, WorkloadClient};
use crate::cluster::{ServerCluster, ServerStatus};
use crate::credentials::TestCredentials;
use crate::links::{LinkTable, ProxyConditions};
use crate::nemesis::ProcessNemesis;
use crate::process::{ProcessState, ServerProcess};
use crate::proxy::ProxySet;
use crate::recorder::EventRecorder;

/// The timeout for each phase that must eventually succeed, such as electing a leader. It is
/// generous because the machine may be slow.
const TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a process may take to exit after the final SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for each read or write of the filler data that is preloaded to enlarge the store.
const FILLER_TIMEOUT: Duration = Duration::from_secs(6);

/// Options for a torture run that are not part of the scenario.
#[derive(Clone, Debug, Default)]
pub struct TortureOptions {
    /// The command line and HTTP API of the server binary.
    pub interface: ServerInterface,
    /// Whether clients use TLS and a token. This requires `raftkv` and [`crate::HAS_TLS`].
    pub client_tls: bool,
    /// The amount of filler data, in MiB, to write before the fault phase and verify after it.
    /// Filler data enlarges snapshots and is not part of the history.
    pub filler_mib: u64,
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
    /// The number of peer connections that the proxies forwarded, and the number that they closed
    /// because of partitions.
    pub connections: (u64, u64),
    /// The number of bytes forwarded between processes.
    pub bytes: u64,
}

/// The reason a torture run produced no report.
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
pub fn run_torture_test(
    plan: &Plan,
    program: &Path,
    options: TortureOptions,
    dir: &Path,
    stop: &AtomicBool,
    log: &dyn Fn(&str),
) -> Result<TortureReport, TortureError> {
    let recorder = Arc::new(EventRecorder::new());
    let net = &plan.scenario.net;
    let base = ProxyConditions { delay: net.delay, bandwidth: net.bandwidth };
    let links = Arc::new(LinkTable::new(base));
    let mut program = ServerBinary::new(program.to_owned(), options.interface, &plan.scenario);
    let credentials = options.client_tls.then(|| TestCredentials::generate(dir)).transpose();
    program.credentials = credentials
        .map_err(|error| TortureError::Environment(format!("cannot set up TLS: {error}")))?;
    let api = program.api();
    let rng = KeyedRng::new(plan.seed);
    let (cluster, proxies) =
        ServerCluster::new(&plan.scenario, program, dir, &links, &recorder, rng.clone()).map_err(
            |error| TortureError::Environment(format!("cannot start the proxies: {error}")),
        )?;
    let servers = cluster.urls();
    let phase_ended = AtomicBool::new(false);
    let workload = &plan.scenario.workload;
    let context = ClientContext {
        workload,
        recorder: &recorder,
        servers: &servers,
        phase_ended: &phase_ended,
        stop,
    };
    let clients = 1..=plan.scenario.cluster.clients;
    let mut clients: Vec<WorkloadClient<'_>> =
        clients.map(|id| WorkloadClient::new(&context, id, &rng, api.clone())).collect();
    let run = Run {
        plan,
        cluster: Mutex::new(cluster),
        links: &links,
        recorder: &recorder,
        api: api.clone(),
        stop,
        phase_ended: &phase_ended,
        log,
    };
    run.bootstrap()?;
    run.write_filler(options.filler_mib)?;
    run.fault_phase(&mut clients)?;
    let mut findings = run.heal()?;
    findings.extend(run.restart_all()?);
    findings.extend(run.final_reads(&mut clients)?);
    findings.extend(run.verify_filler(options.filler_mib)?);
    findings.extend(run.final_writes(&mut clients)?);
    findings.extend(run.shut_down());
    Ok(report(&recorder, &proxies, findings))
}

/// The state shared by the phases of a run.
struct Run<'a> {
    plan: &'a Plan,
    cluster: Mutex<ServerCluster>,
    links: &'a LinkTable,
    recorder: &'a Arc<EventRecorder>,
    api: ApiClient,
    stop: &'a AtomicBool,
    phase_ended: &'a AtomicBool,
    log: &'a dyn Fn(&str),
}

impl Run<'_> {
    /// Starts the initial members and waits for a leader.
    fn bootstrap(&self) -> Result<(), TortureError> {
        let started_at = Instant::now();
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
            if none_is_left || started_at.elapsed() > TIMEOUT {
                let message = cluster.log_tail();
                return Err(TortureError::Environment(format!("no leader was elected{message}")));
            }
        }
        Ok(())
    }

    /// Runs the clients and the nemesis for the duration of the fault phase.
    fn fault_phase(&self, clients: &mut [WorkloadClient<'_>]) -> Result<(), TortureError> {
        self.phase(Phase::Faults);
        let started_at = self.recorder.now();
        let end = self.recorder.instant(started_at + self.plan.scenario.limits.duration);
        let administrator = MembershipAdmin {
            cluster: &self.cluster,
            recorder: self.recorder,
            api: self.api.clone(),
            phase_ended: self.phase_ended,
            request_count: AtomicU64::new(0),
        };
        let (plan, links) = (self.plan, self.links);
        std::thread::scope(|scope| {
            for client in clients {
                scope.spawn(move || client.run_workload(started_at));
            }
            let nemesis = ProcessNemesis::new(plan, links, &administrator, scope);
            let nemesis = scope.spawn(move || nemesis.run(started_at));
            let mut result = Ok(());
            while result.is_ok() && Instant::now() < end && !nemesis.is_finished() {
                result =
                    self.sleep(POLL_INTERVAL.min(end.saturating_duration_since(Instant::now())));
            }
            self.phase_ended.store(true, Ordering::Relaxed);
            result
        })
    }

    /// Ends all faults and waits for the members to converge.
    fn heal(&self) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::Heal);
        self.links.clear_all_faults();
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
        for id in cluster.running_nodes().iter() {
            cluster.kill(id, 0);
        }
        drop(cluster);
        self.await_convergence("after restarting all nodes")
    }

    /// Stops every process, and returns the violations for all unexpected or unclean exits. If the
    /// run is interrupted, the remaining processes are killed, which is not a violation.
    fn shut_down(&self) -> Vec<Violation> {
        let mut cluster = self.cluster();
        cluster.reap();
        let mut findings = std::mem::take(&mut cluster.findings);
        if !cluster.reports_status() {
            // Only raftkv is known to exit cleanly on SIGTERM.
            cluster.processes.iter_mut().for_each(ServerProcess::kill);
        }
        for process in &mut cluster.processes {
            let is_late = process.is_up() && !process.shut_down(SHUTDOWN_TIMEOUT, self.stop);
            if is_late && !self.stop.load(Ordering::Relaxed) {
                let details = process.log_tail();
                let message =
                    format!("n{} did not shut down cleanly after SIGTERM: {details}", process.id);
                findings.push(self.finding(crate::SHUT_DOWN, message, Vec::new()));
            }
        }
        findings
    }

    fn phase(&self, name: Phase) {
        self.recorder.record(Event::NO_CAUSE, EventKind::Phase { name });
    }

    /// Creates a violation with the most recent event as its evidence.
    fn finding(&self, signature: &'static str, message: String, ops: Vec<OpId>) -> Violation {
        let found = crate::violation(signature, message);
        Violation { ops, core: vec![self.recorder.latest_seq()], ..found }
    }

    fn sleep(&self, time: Duration) -> Result<(), TortureError> {
        std::thread::sleep(time);
        if self.stop.load(Ordering::Relaxed) { Err(TortureError::Interrupted) } else { Ok(()) }
    }

    fn cluster(&self) -> MutexGuard<'_, ServerCluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until there is a leader and all members have the same state. Returns a violation on
    /// timeout.
    fn await_convergence(&self, when: &str) -> Result<Vec<Violation>, TortureError> {
        let timeout = TIMEOUT.max(Duration::from_nanos(self.plan.scenario.limits.settle));
        let started_at = Instant::now();
        loop {
            self.start_missing();
            let disagreement = self.disagreement();
            if disagreement.is_none() {
                let elapsed = started_at.elapsed().as_millis();
                (self.log)(&format!("the cluster converged {when} in {elapsed} ms"));
                return Ok(Vec::new());
            }
            if let Some(details) = disagreement.filter(|_| started_at.elapsed() > timeout) {
                let message = format!(
                    "{when}, the members did not converge within {}s: {details}",
                    timeout.as_secs()
                );
                return Ok(vec![self.finding(crate::NOT_SETTLED, message, Vec::new())]);
            }
            self.sleep(POLL_INTERVAL)?;
        }
    }

    /// Starts every process that is down, including nodes that exited after being removed and have
    /// since been added back.
    fn start_missing(&self) {
        let mut cluster = self.cluster();
        cluster.reap();
        cluster.replace_wiped();
        let down = cluster.select(|process| process.state == ProcessState::Down);
        for id in down.union(cluster.readded()).iter() {
            if let Err(error) = cluster.start(id) {
                (self.log)(&format!("cannot start n{id}: {error}"));
            }
        }
    }

    /// Describes why the cluster has not converged, or returns `None` if it has.
    fn disagreement(&self) -> Option<String> {
        let cluster = self.cluster();
        if !cluster.reports_status() {
            return cluster.probe_replication();
        }
        let statuses: Vec<ServerStatus> =
            cluster.running_nodes().iter().filter_map(|id| cluster.status(id)).collect();
        let message = || statuses.iter().map(describe_status).collect::<Vec<_>>().join("; ");
        cluster.pending_wipe().or_else(|| (!has_converged(&statuses)).then(message))
    }

    /// Preloads the store with `count` filler values of 1 MiB each. They are not recorded in the
    /// history, which is held in memory. They never change, so reading them back is enough to
    /// verify them.
    fn write_filler(&self, count: u64) -> Result<(), TortureError> {
        for (key, value) in (0..count).map(filler_pair) {
            if self.execute_on_leader(&Op::Put { key, value })?.is_none() {
                return Err(TortureError::Environment(
                    "failed to preload the cluster with filler data before the test".into(),
                ));
            }
        }
        Ok(())
    }

    /// Reads the filler values back, and returns a violation for the first one that is wrong or
    /// unreadable.
    fn verify_filler(&self, count: u64) -> Result<Option<Violation>, TortureError> {
        for (key, value) in (0..count).map(filler_pair) {
            let message = format!(
                "preloaded key {} is unreadable or has the wrong value",
                key.escape_ascii()
            );
            if self.execute_on_leader(&Op::Get { key })? != Some(Output::Value(Some(value))) {
                return Ok(Some(self.finding(crate::FINAL_READ, message, Vec::new())));
            }
        }
        Ok(None)
    }

    /// Retries `op` on the leader until it succeeds. Returns `None` on timeout.
    fn execute_on_leader(&self, op: &Op) -> Result<Option<Output>, TortureError> {
        let started_at = Instant::now();
        self.sleep(Duration::ZERO)?;
        while started_at.elapsed() < TIMEOUT {
            let leader = self.cluster().leader();
            if let Some(leader) = leader {
                let server = self.cluster().process(leader).url();
                let response =
                    self.api.execute(&server, op, ReadMode::ReadIndex, None, FILLER_TIMEOUT);
                if let ApiOutcome::Succeeded(done) = response {
                    return Ok(Some(done.output));
                }
            }
            self.sleep(POLL_INTERVAL)?;
        }
        Ok(None)
    }

    /// Reads every key, dividing the keys among the clients.
    fn final_reads(
        &self,
        clients: &mut [WorkloadClient<'_>],
    ) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::FinalReads);
        let generators = clients.iter().map(WorkloadClient::generator);
        let reads = squall_simulator::final_reads(&self.plan.scenario.workload, generators);
        let keys = reads.len();
        let count = clients.len();
        let missing: Vec<OpId> = std::thread::scope(|scope| {
            let readers = clients.iter_mut().enumerate().map(|(index, client)| {
                let share = reads.iter().skip(index).step_by(count).cloned().collect();
                scope.spawn(move || client.read_all(share, TIMEOUT))
            });
            let readers: Vec<_> = readers.collect();
            readers
                .into_iter()
                .flat_map(|reader| reader.join().expect("a client thread panicked"))
                .collect()
        });
        if self.stop.load(Ordering::Relaxed) {
            return Err(TortureError::Interrupted);
        }
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let message = format!(
            "{} of {keys} keys could not be read after all faults were healed",
            missing.len()
        );
        Ok(vec![self.finding(crate::FINAL_READ, message, missing)])
    }

    /// Requires every client to complete one last write, as the simulator does. A cluster that only
    /// serves reads has not recovered.
    fn final_writes(
        &self,
        clients: &mut [WorkloadClient<'_>],
    ) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::FinalWrites);
        let missing = write_all(clients, TIMEOUT);
        if self.stop.load(Ordering::Relaxed) {
            return Err(TortureError::Interrupted);
        }
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let (count, clients) = (missing.len(), clients.len());
        let message = format!(
            "{count} of {clients} clients could not complete a write after all faults were \
                 healed"
        );
        Ok(vec![self.finding(crate::FINAL_WRITE, message, missing)])
    }
}

fn report(recorder: &EventRecorder, proxies: &ProxySet, findings: Vec<Violation>) -> TortureReport {
    let events = recorder.take();
    let mut builder = HistoryBuilder::new();
    events
        .iter()
        .for_each(|event| squall_trace::client_history::add_to_history(&mut builder, event));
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

/// Returns `true` if there is exactly one leader and every member has caught up with it. Each
/// member must have the leader's term, voters and state digest, and must have applied all committed
/// entries.
fn has_converged(statuses: &[ServerStatus]) -> bool {
    let leaders: Vec<&ServerStatus> = statuses.iter().filter(|server| server.is_leader).collect();
    let [leader] = leaders[..] else { return false };
    let members = leader.voters.union(leader.learners);
    let agrees = |server: &ServerStatus| {
        (server.voters, server.digest) == (leader.voters, leader.digest)
            && (server.term, server.applied) == (leader.term, leader.commit)
    };
    members.iter().all(|id| statuses.iter().any(|server| server.id == id && agrees(server)))
}

/// Formats a server's status for a violation message.
fn describe_status(server: &ServerStatus) -> String {
    let role = if server.is_leader { " (leader)" } else { "" };
    let ServerStatus { id, term, commit, applied, digest, voters, .. } = server;
    format!(
        "n{id}{role} in term {term}, commit {commit}, applied {applied}, digest \
             {digest:04x}, voters {voters}"
    )
}

fn filler_pair(number: u64) -> (Key, Value) {
    (format!("squall-filler-{number}").into(), format!("{number:015} ").repeat(1 << 16).into())
}

/// Runs every client's final write concurrently. Returns the ID of the last attempt for
/// each client whose write did not succeed.
fn write_all(clients: &mut [WorkloadClient<'_>], within: Duration) -> Vec<OpId> {
    std::thread::scope(|scope| {
        let writers = clients.iter_mut().map(|client| scope.spawn(|| client.final_write(within)));
        let writers: Vec<_> = writers.collect();
        writers
            .into_iter()
            .filter_map(|writer| writer.join().expect("a client thread panicked"))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_system::NodeSet;

    use crate::client::ClientContext;
    use crate::recorder::EventRecorder;
    use squall_environment::KeyedRng;
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::sync::atomic::AtomicBool;

    fn server(id: u64, is_leader: bool, applied: u64) -> ServerStatus {
        let voters = NodeSet::first_n(3);
        let learners = NodeSet::EMPTY;
        ServerStatus {
            id,
            is_leader,
            term: 2,
            commit: 9,
            applied,
            digest: 5,
            voters,
            learners,
            knows_disks: true,
        }
    }

    #[test]
    fn convergence_requires_all_members_to_match_the_leader() {
        let settled = [server(1, false, 9), server(2, true, 9), server(3, false, 9)];
        assert!(has_converged(&settled));
        assert!(!has_converged(&settled[..2]), "n3 is missing");
        assert!(!has_converged(&[server(1, false, 8), server(2, true, 9), server(3, false, 9)]));
        assert!(!has_converged(&[server(1, false, 9), server(2, false, 9), server(3, false, 9)]));
        assert!(!has_converged(&[server(1, true, 9), server(2, true, 9), server(3, false, 9)]));
        let other = ServerStatus { digest: 6, ..server(3, false, 9) };
        assert!(
            !has_converged(&[server(1, false, 9), server(2, true, 9), other]),
            "n3 has a different digest"
        );
        assert!(!has_converged(&[]));
    }

    const ACCEPTED: &str = "204 No Content\r\n";

    const REFUSED: &str = "503 Service Unavailable\r\nRaftkv-Outcome: failed\r\n";

    const TOO_LARGE: &str = "413 Payload Too Large\r\nRaftkv-Outcome: failed\r\n";

    /// Starts a server that sends the same response to every request, and returns its URL.
    fn serve(response: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is available");
        let server = format!("http://{}", listener.local_addr().expect("bound"));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = respond(stream, response);
            }
        });
        server
    }

    fn respond(mut stream: TcpStream, response: &str) -> std::io::Result<()> {
        let mut request = BufReader::new(stream.try_clone()?);
        let (mut line, mut length) = (String::new(), 0);
        while request.read_line(&mut line)? > 2 {
            let header = line.to_ascii_lowercase();
            let value = header.strip_prefix("content-length:").map(str::trim);
            length = value.and_then(|text| text.parse().ok()).unwrap_or(length);
            line.clear();
        }
        request.read_exact(&mut vec![0; length])?;
        write!(stream, "HTTP/1.1 {response}Connection: close\r\nContent-Length: 0\r\n\r\n")
    }

    /// Runs two clients against a server that always sends `response`, and returns how many of them
    /// fail to complete their final write.
    fn missing(response: &'static str, mix: &str) -> usize {
        let workload = format!("mix = {mix}\nsessions = false\nop-timeout = '50ms'\n");
        let text = format!("about = 'x'\n[workload]\n{workload}");
        let scenario = squall_scenario::parse_scenario("test.toml", &text, &[])
            .expect("the scenario is valid");
        let (never, servers) = (AtomicBool::new(false), [serve(response)]);
        let context = ClientContext {
            workload: &scenario.workload,
            recorder: &EventRecorder::new(),
            servers: &servers,
            phase_ended: &never,
            stop: &never,
        };
        let api = ApiClient::new(&ServerInterface::Raftkv, None);
        let client = |id| WorkloadClient::new(&context, id, &KeyedRng::new(1), api.clone());
        write_all(&mut [client(1), client(2)], Duration::from_millis(200)).len()
    }

    #[test]
    fn rejected_final_writes_are_reported() {
        let writes = "{ get = 1, put = 1 }";
        assert_eq!(missing(ACCEPTED, writes), 0);
        assert_eq!(missing(REFUSED, writes), 2);
        assert_eq!(missing(TOO_LARGE, writes), 0, "an oversized write is not a liveness failure");
        assert_eq!(missing(REFUSED, "{ get = 1 }"), 0, "a read-only workload has no final writes");
    }
}
