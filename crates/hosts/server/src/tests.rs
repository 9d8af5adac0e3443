//! Runs the `server-fixture` example in the simulator.

mod answers;
mod basic;
mod connections;
mod cost;
mod defects;
mod duties;
mod exemptions;
mod exits;
mod expiry;
mod faults;
mod functions;
mod host;
mod log;
mod openraft;
mod operator;
mod own_checks;
mod portable;
mod procedures;
mod raft_events;
mod raft_rs;
mod relaxations;
mod rows;
mod spins;
mod stalls;
mod states;
mod storage;
mod themes;
mod threads;
mod tiers;
mod trial;
mod upgrades;

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use squall_simulator::{RunReport, build_plan};
use squall_system::{DiskError, HaltReason, Nanos, Role};
use squall_trace::{EventKind, Verdict};

use crate::{CoreRequest, Cost, Server};

const INTERFACE: &str = r#"
election-timeout = "100ms"
port = 80
log = { leader = "leading in term {term}" }
files = { name = "n{id} at {ip} of {cluster}" }
get = { request = "GET /{key}", ok = "200 {value}", absent = "404" }
put = { request = "PUT /{key}/{value}", ok = "204" }
"#;

/// A temporary directory, which is removed when it is dropped.
struct Directory(tempfile::TempDir);

impl Directory {
    fn new() -> Self {
        Directory(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    /// Creates an executable file and its directories. Another process writes it, because one that a
    /// parallel test forks meanwhile would inherit the descriptor, and keep the file from running.
    fn write_program(&self, name: &str, bytes: &[u8]) -> PathBuf {
        let source = self.path().join("program");
        fs::write(&source, bytes).unwrap();

        let path = self.path().join(name);
        let status =
            std::process::Command::new("install").arg("-D").args([&source, &path]).status();
        assert!(status.unwrap().success());
        path
    }
}

fn fixture_path() -> String {
    example_path("server-fixture")
}

fn example_path(name: &str) -> String {
    let test = std::env::current_exe().unwrap();
    let mut paths = test.ancestors().map(|directory| directory.join("examples").join(name));
    let path = paths.find(|path| path.is_file()).expect("`cargo test` builds the example");
    path.display().to_string()
}

fn load(text: &str) -> Result<Server, crate::Error> {
    Server::load(&Directory::new().write("fixture.toml", text))
}

fn description(args: &[&str]) -> String {
    format!("command = {:?}{INTERFACE}", [&[&*fixture_path()], args].concat())
}

fn fixture(args: &[&str]) -> Server {
    load(&description(args)).unwrap()
}

struct Run {
    report: RunReport,
    cost: Cost,
    /// The number of simulations that the verdict has taken.
    simulations: usize,
    events: Vec<EventKind>,
    /// The lines that n1 has logged.
    log: Vec<String>,
    /// The lines that the other nodes have logged, each with its time.
    other_logs: Vec<(Nanos, String)>,
}

impl Run {
    #[track_caller]
    fn assert_logged(&self, line: &str) {
        assert!(self.log.iter().any(|logged| logged == line), "{line:?} is not in {:#?}", self.log);
    }

    fn signature(&self) -> String {
        let verdict = &self.report.verdict;
        verdict.violations().first().map_or(format!("{verdict:?}"), |found| found.label())
    }
}

/// Plans a run of one node with one client for 300 ms, unless `settings` override that.
fn short_plan(seed: u64, faults: &str, settings: &[(&str, &str)]) -> squall_scenario::Plan {
    let text = format!(
        "about = 'A test.'\ncluster = {{ nodes = 1, clients = 1 }}\n\
         limits = {{ duration = '300ms', probe = 0 }}\n\
         workload = {{ keys = 3, value-bytes = 1 }}\n{faults}"
    );
    let settings: Vec<_> =
        settings.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &settings)
        .unwrap_or_else(|error| panic!("{}", error.render(false)));
    build_plan(&scenario, seed)
}

/// Runs the [`short_plan`] for these arguments to its verdict.
fn run(server: &Server, seed: u64, faults: &str, settings: &[(&str, &str)]) -> Run {
    // Keep every simulation, because any of them may turn out to be the result.
    let plan = short_plan(seed, faults, settings);
    let mut runs = Vec::new();
    let result = squall_simulator::examine(&plan, |plan| {
        let run = simulate(server, plan);
        let report = run.report.clone();
        runs.push(run);
        report
    });

    let simulations = runs.len();
    let run = runs.into_iter().find(|run| run.report.hash == result.report.hash).unwrap();
    Run { report: result.report, simulations, ..run }
}

fn simulate(server: &Server, plan: &squall_scenario::Plan) -> Run {
    let mut events = Vec::new();
    let mut log = Vec::new();
    let mut other_logs = Vec::new();
    let (report, cost) = server.measure(plan, &mut |event| {
        match &event.kind {
            EventKind::Log { node: 1, text, .. } => log.push(text.to_string()),
            EventKind::Log { text, .. } => other_logs.push((event.at, text.to_string())),
            _ => {}
        }
        events.push(event.kind.clone());
    });
    Run { report, cost, simulations: 1, events, log, other_logs }
}

/// Returns the plans for the first `seeds` of the default sweep.
fn swarm_plans(server: &Server, flags: &[(&str, &str)], seeds: u64) -> Vec<squall_scenario::Plan> {
    let flags: Vec<_> = flags.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    let text = server.adapt_scenario("swarm", "");
    let mut scenario = squall_scenario::parse_scenario("swarm.toml", &text, &flags).unwrap();
    server.add_themes(&mut scenario, &flags).unwrap();
    (0..seeds).map(|seed| build_plan(&scenario, seed)).collect()
}

fn trial_error(description: &str) -> String {
    load(description).unwrap().try_out(None).unwrap_err().to_string()
}

#[test]
fn seed_determines_threads_randomness_time_and_addresses() {
    let server = fixture(&["observe"]);
    let observe = |seed| run(&server, seed, "", &[("limits.duration", "10ms")]);
    let runs: Vec<Run> = (1..=4).map(observe).collect();
    for (seed, first) in (1..).zip(&runs) {
        let second = observe(seed);
        assert_eq!((&first.log, first.report.hash), (&second.log, second.report.hash));
        first.assert_logged("config n1 at 127.0.0.11 of 127.0.0.11");
    }
    let distinct =
        |line: usize| runs.iter().map(|run| &run.log[line]).collect::<BTreeSet<_>>().len();
    assert!(runs[0].log[0].starts_with("order") && distinct(0) > 1);
    assert!(runs[0].log[1].starts_with("random") && distinct(1) == runs.len());
}

#[test]
fn nodes_that_boot_together_read_different_times() {
    let settings = [("cluster.nodes", "3"), ("limits.duration", "10ms")];
    let run = run(&fixture(&["observe"]), 1, "", &settings);
    let lines = run.log.iter().chain(run.other_logs.iter().map(|(_, line)| line));
    let times: BTreeSet<_> = lines.filter(|line| line.starts_with("started")).collect();
    // Each node boots again after the final power failure.
    assert_eq!(times.len(), 2 * 3, "{times:?}");
}

#[test]
fn only_unsynced_writes_are_lost_and_only_in_a_power_failure() {
    let crashes = |how: &str| {
        format!(
            "[[swarm]]\ncrash = {{ every = '40ms', for = '1ms', how = '{how}', at-effect = 0.5 }}"
        )
    };
    for mode in ["rename", "mmap"] {
        let unsynced = fixture(&[&format!("{mode}-unsynced")]);
        for seed in 1..=2 {
            assert_eq!(
                run(&fixture(&[mode]), seed, &crashes("power"), &[]).report.verdict,
                Verdict::Pass
            );
            // Every run ends with a power failure, which must not lose anything here.
            let killed = run(&unsynced, seed, &crashes("kill"), &[("disk.survive", "1")]);
            assert_eq!(killed.report.verdict, Verdict::Pass, "{mode}");
        }
        let signature = run(&unsynced, 1, "", &[("disk.survive", "0")]).report.verdict.signature();
        assert_eq!(signature.as_deref(), Some("durability/acked-write-lost"), "{mode}");
    }
}

#[test]
fn write_that_is_only_missing_right_after_a_restart_is_not_lost() {
    let run = run(&fixture(&["no-barrier"]), 1, "", &[]);
    let violations = run.report.verdict.violations();

    // This key is only read after the final power failure.
    assert!(violations.iter().any(|found| found.message.contains("end1")), "{violations:?}");
    assert!(violations.iter().all(|found| found.label().starts_with("linearizable/")));
}

#[test]
fn strict_names_need_a_sync_of_their_directory() {
    let signature = |mode, is_strict: &str| {
        let settings = [("disk.survive", "0"), ("node.strict-names", is_strict)];
        let crashes = "[[swarm]]\ncrash = { every = '90ms', for = '1ms', how = 'kill' }";
        run(&fixture(&[mode]), 1, crashes, &settings).report.verdict.signature()
    };
    assert_eq!(signature("rename", "true"), None);
    assert_eq!(signature("rename-syncs-file", "false"), None);
    assert_eq!(
        signature("rename-syncs-file", "true").as_deref(),
        Some("durability/acked-write-lost")
    );
}

#[test]
fn setup_runs_once_and_is_durable_even_if_the_first_start_is_interrupted() {
    let with_setup = |script: &str| {
        format!("setup = ['/bin/sh', '-c', '{script}']\n{}", description(&["print", "marker"]))
    };
    let server = load(&with_setup("echo n{id} >> marker; echo set up")).unwrap();
    for (crash, setups) in [("at = '100ms'", 1), ("at = '0s', effect = 1, of = 'sync'", 2)] {
        let fault = format!("[[fault]]\ncrash = {{ {crash}, for = '1ms', node = 'n1' }}");
        let run = run(&server, 1, &fault, &[("disk.survive", "0")]);
        let count = |line| run.log.iter().filter(|logged| *logged == line).count();
        assert_eq!(
            (count("set up"), count(r#"Ok("n1\n")"#)),
            (setups, 4 - setups),
            "{:?}",
            run.log
        );
    }
    let error = trial_error(&with_setup("echo error: no space; exit 3"));
    assert!(
        error.contains("`setup` failed: the process exited with status 3 after it logged: error"),
        "{error}"
    );
}

#[test]
fn node_that_joins_by_itself_is_awaited_and_switched_off_after_its_removal() {
    let text = description(&["observe"])
        + "auto-join = true\n\
           members = { request = 'GET /members', entry = 'n{id}.' }\n\
           remove = { request = 'PUT /removed/{id}', ok = '204' }";
    let server = load(&text).unwrap();

    // Returns whether n2 has started, the number of changes, and whether n2 was switched off.
    let outcome = |members: &str| {
        let steps = format!(
            "op = [{{ client = 1, at = '20ms', put = {{ key = 'members', value = '{members}' }} }}]\n\
             fault = [{{ reconfigure = {{ at = '100ms', for = '100ms', add = ['n2'] }} }},\n\
                      {{ crash = {{ at = '550ms', for = '150ms', node = 'n2' }} }},\n\
                      {{ reconfigure = {{ at = '600ms', remove = ['n2'] }} }}]"
        );
        let run = run(&server, 1, &steps, &[("cluster.spares", "1"), ("limits.duration", "800ms")]);
        let is_change = |event: &&EventKind| matches!(event, EventKind::AdminDone { .. });
        let is_switch_off = |event: &EventKind| matches!(event, EventKind::Halt { node: 2, detail, .. } if detail.contains("switched off"));
        (
            run.other_logs.iter().any(|(_, line)| line.starts_with("config n2")),
            run.events.iter().filter(is_change).count(),
            run.events.iter().any(is_switch_off),
        )
    };

    assert_eq!(outcome("n1."), (true, 0, false));
    assert_eq!(outcome("n1.n2."), (true, 2, true));
}

#[test]
fn joining_node_starts_once_a_peer_lists_it() {
    // The fixture's keys stand in for the membership. Only the name `Y` can be removed.
    let text = description(&["observe"])
        + "members = { request = 'GET /members', entry = 'id{member}_n{id}.' }\n\
           add = { request = 'PUT /members/idX_n1.idY_n{id}.', ok = '204' }\n\
           remove = { request = 'GET /{member}', ok = '200' }";
    let steps = "op = [{ client = 1, at = '20ms', put = { key = 'members', value = 'idX_n1.' } },\n\
                       { client = 1, at = '40ms', put = { key = 'Y', value = 'v' } }]\n\
                 fault = [{ reconfigure = { at = '100ms', add = ['n2'] } },\n\
                          { partition = { at = '90ms', for = '100ms', shape = 'isolate-n2' } },\n\
                          { crash = { at = '550ms', for = '1s', node = 'n2' } },\n\
                          { reconfigure = { at = '600ms', remove = ['n2'] } }]";
    let run = run(
        &load(&text).unwrap(),
        1,
        steps,
        &[("cluster.spares", "1"), ("limits.duration", "800ms")],
    );
    let started = run.other_logs.iter().find(|(_, line)| line.starts_with("config")).unwrap();
    assert_eq!(started.1, "config n2 at 127.0.0.12 of 127.0.0.11,127.0.0.12");
    assert!(started.0 > 190_000_000, "{started:?}");
    let changes = run.events.iter().filter(|event| matches!(event, EventKind::AdminDone { .. }));
    assert_eq!(changes.count(), 2);
    assert!(run.events.contains(&EventKind::Role { node: 2, role: Role::Leader, term: Some(7) }));
}

#[test]
fn disk_errors_reach_the_server_and_it_is_restarted() {
    for (fault, error, line) in [
        ("what = 'io-error', chance = 1", DiskError::Io, "fatal: Input/output error (os error 5)"),
        (
            "what = 'full', room = 0",
            DiskError::Full,
            "fatal: No space left on device (os error 28)",
        ),
    ] {
        let fault = format!(
            "[[fault]]\ndisk = {{ at = '100ms', for = '100ms', target = 'leader', {fault} }}"
        );
        let run = run(&fixture(&["rename"]), 1, &fault, &[]);
        run.assert_logged(line);
        assert!(run.events.iter().any(
            |event| matches!(event, EventKind::Disk { error: Some(found), .. } if *found == error)
        ));
        assert_eq!(run.report.verdict, Verdict::Pass);
    }
}

#[test]
fn server_may_need_synchronized_clocks() {
    // After a restart, the server waits for a time of day, as if for a certificate to become valid.
    let verdict = |second: u32, lag: &str| {
        let wait = format!("until [ $(date +%-S) -ge {second} ]; do sleep 0.1; done");
        let script = format!("[ -e once ] && {wait}; touch once; exec {} rename", fixture_path());
        let server = load(&format!("command = ['sh', '-c', '{script}']{INTERFACE}")).unwrap();
        let faults = format!(
            "fault = [{{ jump = {{ at = '9s', target = 'n1', by = '{lag}', direction = 'behind' }} }},
                      {{ crash = {{ at = '9s', for = '1ms', node = 'n1', how = 'kill' }} }}]"
        );
        let settings = [("limits.duration", "9100ms"), ("limits.recovery-deadline", "2s")];
        let report = run(&server, 1, &faults, &settings).report;
        (report.verdict.clone(), report.exemptions())
    };
    let (valid, exemptions) = verdict(9, "9s");
    assert_eq!(valid, Verdict::Pass);
    assert!(exemptions.contains_key(&squall_trace::Exemption::ClockCorrection));
    let (invalid, _) = verdict(50, "9s");
    assert!(invalid.signature().is_some_and(|found| found.starts_with("liveness/")));

    // A clock that is right to within an election timeout earns no second deadline.
    let (_, exemptions) = verdict(50, "90ms");
    assert!(exemptions.is_empty(), "{exemptions:?}");
}

#[test]
fn graceful_stop_runs_the_signal_handler() {
    let fault =
        "[[fault]]\ncrash = { at = '100ms', for = '10ms', target = 'leader', how = 'stop' }";
    let run = run(&fixture(&["rename"]), 1, fault, &[]);
    run.assert_logged("stopping gracefully");
    assert!(
        run.events
            .iter()
            .any(|event| matches!(event, EventKind::Halt { reason: HaltReason::Stopped, .. }))
    );
    assert_eq!(run.report.verdict, Verdict::Pass);
}

#[test]
fn jump_moves_only_the_wall_clock_and_pause_moves_both() {
    let server = fixture(&["clocks"]);
    let jump = "[[fault]]\njump = { at = '100ms', target = 'n1', by = '5s' }";
    run(&server, 1, jump, &[]).assert_logged("monotonic 200 wall 5200");
    let paused =
        run(&server, 1, "[[fault]]\npause = { at = '100ms', for = '180ms', target = 'n1' }", &[]);
    assert!(paused.log.iter().any(|line| line.starts_with("monotonic 27")), "{:?}", paused.log);
}

#[test]
fn jump_back_is_applied_in_full_and_outlasts_a_restart() {
    let server = operator::scripted("date +%s; sleep 0.1; date +%s; exec FIXTURE rename", "");
    let faults =
        "fault = [{ jump = { at = '50ms', target = 'n1', by = '1h', direction = 'behind' } },
                           { crash = { at = '200ms', for = '10ms', node = 'n1' } }]";
    let log = run(&server, 1, faults, &[]).log;
    let seconds: Vec<i64> = log.iter().filter_map(|line| line.parse().ok()).collect();
    assert_eq!([seconds[1] - seconds[0], seconds[2] - seconds[0]], [-3600, -3600]);
}

#[test]
fn only_waits_for_a_time_of_day_follow_a_jump() {
    let server = fixture(&["waits"]);
    for (direction, millis) in [("behind", 300), ("ahead", 100)] {
        let jump = format!(
            "[[fault]]\njump = {{ at = '50ms', target = 'n1', by = '100ms', direction = '{direction}' }}"
        );
        let run = run(&server, 1, &jump, &[("cluster.clients", "0"), ("limits.duration", "400ms")]);
        for kind in ["futex", "sleep", "timerfd"] {
            run.assert_logged(&format!("{kind} {millis}"));
        }
        run.assert_logged("cancel-on-set 50");
        run.assert_logged("relative 200");
    }
}

#[test]
fn freed_memory_is_overwritten_unless_the_description_says_otherwise() {
    for (keys, byte) in [("", 165), ("env.GLIBC_TUNABLES = ''", 1)] {
        let server = operator::scripted("exec FIXTURE freed", keys);
        run(&server, 1, "", &[]).assert_logged(&format!("the freed byte is {byte}"));
    }
}

#[test]
fn missing_checksum_is_listed_as_unsupported() {
    let report =
        run(&fixture(&["rename"]), 1, "net = { checksum = false, corrupt = 0.1 }", &[]).report;
    assert!(report.unsupported.keys().any(|feature| feature.item == "net.checksum = false"));
}

#[test]
fn streams_survive_an_unreliable_network() {
    let server = load(&description(&["network", "127.0.0.11"])).unwrap();
    let settings = [("cluster.clients", "0"), ("limits.duration", "10s")];
    run(&server, 1, "", &settings).assert_logged("stream from 127.0.0.11 is intact: true");

    // Each node talks to the other one.
    let directory = Directory::new();
    let script = format!("exec {} network 127.0.0.$((13 - $1))\n", fixture_path());
    directory.write("wrapper", &script);
    let text = format!("command = ['/bin/sh', '{{here}}/wrapper', '{{id}}']{INTERFACE}");
    let server = Server::load(&directory.write("wrapped.toml", &text)).unwrap();
    let network = "[net]\nloss = 0.2\nduplicate = 0.2\nreorder = 0.3";
    let run = run(&server, 1, network, &[settings[0], settings[1], ("cluster.nodes", "2")]);
    run.assert_logged("port 82: ConnectionRefused");
    run.assert_logged("stream from 127.0.0.12 is intact: true");
    run.assert_logged("datagram of 4 bytes from 127.0.0.12:81");

    let cut = "[[fault]]\npartition = { when = 'k:msg.send name:TcpData', for = '1s', shape = 'isolate-n1' }";
    for (after, is_reset) in [("0s", false), ("500ms", true)] {
        let settings =
            [settings[0], settings[1], ("cluster.nodes", "2"), ("node.reset-after", after)];
        // Either node may be the first to send.
        let Run { mut log, other_logs, .. } = self::run(&server, 1, cut, &settings);
        log.extend(other_logs.into_iter().map(|(_, line)| line));

        // A write that the reset cuts short takes the error, and the next one finds a broken pipe.
        let shows_reset =
            |line: &String| line.contains("ConnectionReset") || line.contains("BrokenPipe");
        assert_eq!(log.iter().any(shows_reset), is_reset, "{log:?}");
    }
}

#[test]
fn some_seeds_split_reads_and_cut_writes_short() {
    let server = fixture(&["pieces"]);
    let settings = [("cluster.clients", "0"), ("cluster.nodes", "2"), ("limits.duration", "80ms")];
    let mut lines = BTreeSet::new();
    for seed in 0..10 {
        let run = run(&server, seed, "", &settings);
        lines.extend(run.log.into_iter().chain(run.other_logs.into_iter().map(|(_, line)| line)));
    }
    for outcome in [false, true] {
        assert!(lines.contains(&format!("split reads: {outcome}")), "{lines:?}");
        assert!(lines.contains(&format!("short writes: {outcome}")), "{lines:?}");
    }
}

#[test]
fn client_program_keeps_its_timers_after_a_clock_jump_and_a_restart() {
    let path = fixture_path();
    let client = format!("while sleep 0.05; do :; done & exec {path} client");
    let server = load(&format!(
        "command = ['{path}', 'rename']\nelection-timeout = '100ms'\nsingle-node = true\n\
         client.command = ['sh', '-c', '{client}']"
    ));
    let faults = "fault = [{ jump = { at = '100ms', target = 'n1', by = '90s' } },
                           { crash = { at = '150ms', for = '10ms', node = 'n1' } }]";
    assert_eq!(run(&server.unwrap(), 1, faults, &[]).report.verdict, Verdict::Pass);
}

#[test]
fn client_program_that_retries_without_a_delay_is_slowed_down() {
    let path = fixture_path();
    let server = load(&format!(
        "command = ['{path}', 'rename']\nelection-timeout = '100ms'\nsingle-node = true\n\
         client.command = ['{path}', 'retrying-client']"
    ));
    let run = run(&server.unwrap(), 1, "", &[("limits.recovery-deadline", "5s")]);
    assert_eq!(run.report.verdict, Verdict::Pass);

    let attempts = run.log.iter().find_map(|line| line.strip_prefix("attempts: ")?.parse().ok());
    assert!(matches!(attempts, Some(300..1100_u32)), "{attempts:?}");
}

#[test]
fn client_program_performs_the_operations() {
    let description = |server: &str, client: &str| {
        let path = fixture_path();
        format!(
            "command = ['{path}', '{server}']\nelection-timeout = '100ms'\nsingle-node = true\n\
             client.command = ['{path}', '{client}']"
        )
    };
    let verdict = |server| {
        let server = load(&description(server, "client")).unwrap();
        run(&server, 1, "", &[("disk.survive", "0")]).report.verdict
    };
    assert_eq!(verdict("rename"), Verdict::Pass);
    assert_eq!(
        verdict("rename-unsynced").signature().as_deref(),
        Some("durability/acked-write-lost")
    );
    let crash = "[[fault]]\ncrash = { at = '100ms', for = '10ms', node = 'n1' }";
    let crashed = run(&load(&description("rename", "client")).unwrap(), 1, crash, &[]);
    assert_eq!(crashed.report.verdict, Verdict::Pass);
    assert_eq!(crashed.log.iter().filter(|line| *line == "the client has started").count(), 1);
    for (client, expected) in
        [("chatter", "the client program wrote `hello`"), ("watch", "the client program failed")]
    {
        let error = trial_error(&description("rename", client));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn server_cannot_reach_the_host() {
    let (directory, listener) = (Directory::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let path = directory.write("precious", "intact");
    std::os::unix::fs::symlink("/proc/interrupts", path.with_extension("link")).unwrap();
    let target = format!("{} {{here}}/precious", listener.local_addr().unwrap());
    let server = Server::load(&directory.write("fixture.toml", &description(&["escape", &target])));
    run(&server.unwrap(), 1, "", &[]).assert_logged(
        "[Err(ConnectionRefused), Err(NetworkUnreachable), Err(ReadOnlyFilesystem), \
         Err(ReadOnlyFilesystem), Err(NotFound), Err(NotFound)]",
    );
    assert_eq!(fs::read_to_string(path).unwrap(), "intact");
}

#[test]
fn trial_names_what_the_runner_cannot_do() {
    for (mode, expected) in [
        ("watch", "exited with status 1 (Squall does not simulate `inotify_init1`)"),
        ("abort", "killed by signal 6 after it logged: fatal: out of luck"),
    ] {
        let error = trial_error(&description(&[mode]));
        assert!(error.contains(expected), "{error}");
    }
    let script = Directory::new();
    let script = format!("command = [{:?}]{INTERFACE}", script.write("script", "#!/bin/sh\n"));
    assert!(trial_error(&script).contains("cannot execute"));
}

#[test]
fn core_file_shows_a_server_that_has_aborted() {
    let server = fixture(&["abort"]);
    let text = "about = 'A test.'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '100ms'";
    let plan = build_plan(&squall_scenario::parse_scenario("test.toml", text, &[]).unwrap(), 0);
    let directory = Directory::new();
    let mut hash = squall_trace::RunHash::new();
    let mut halts = Vec::new();
    server.run(&plan, None, &mut |event| {
        hash.update(event);
        if let EventKind::Halt { detail, .. } = &event.kind {
            assert!(detail.contains("(top frame: `server_fixture::"), "{detail}");
            halts.push(CoreRequest { node: 1, seq: event.seq, hash, directory: directory.path() });
        }
    });

    assert!(server.write_cores(&plan, &CoreRequest { hash, ..halts[0] }).is_err());
    let cores = server.write_cores(&plan, &halts[0]).unwrap();
    let core = fs::read(&cores[0].path).unwrap();
    let message = b"fatal: out of luck\n";
    assert!(core.windows(message.len()).any(|bytes| bytes == message));

    // The first `NT_PRSTATUS` note is that of the thread that has aborted, and not the main thread's.
    let note = core.windows(8).position(|bytes| bytes == b"\x01\0\0\0CORE").unwrap();
    assert_eq!(core[note + 44], 101);
}

#[test]
fn runaway_program_ends_the_run_with_an_explanation() {
    for (mode, expected) in [
        ("spin", &["thread 101 (`spinner`)", "spin-loops = [\"server_fixture::linux::spin+0x"][..]),
        ("fault", &["its handler for signal 4 returns to the instruction"]),
        ("hoard", &["more than 512 MiB in pipes"]),
    ] {
        let settings = [("cluster.clients", "0"), ("limits.duration", "10s")];
        let events = run(&fixture(&[mode]), 1, "", &settings).events;
        let detail = events.iter().find_map(|event| match event {
            EventKind::Halt { detail, .. } => Some(detail),
            _ => None,
        });
        let detail = detail.unwrap_or_else(|| panic!("`{mode}` was not stopped"));
        assert!(expected.iter().all(|part| detail.contains(part)), "{detail}");
    }
}

// This is not a conformance case, because the rules depend on the host's file system.
#[test]
fn direct_transfers_must_be_aligned() {
    let run = run(&fixture(&["direct"]), 1, "", &[]);
    run.assert_logged("reads: [Some(88), None, None, Some(0)]");
    run.assert_logged("writes: [Some(512), None, None]");
    run.assert_logged("misaligned buffer: [None, None]");
}

#[test]
fn long_computation_is_not_an_endless_loop() {
    // As the setup, the computation is not repeated after a restart.
    let text = format!("setup = [{:?}, 'compute']\n{}", fixture_path(), description(&["rename"]));
    run(&load(&text).unwrap(), 1, "", &[]).assert_logged("0 steps remain");
}

#[test]
fn server_can_be_the_child_of_a_launch_script() {
    let launched_by = |script: &str| {
        let script = script.replace("SERVER", &format!("{} rename", fixture_path()));
        load(&format!("command = ['/bin/sh', '-c', {script:?}]{INTERFACE}")).unwrap()
    };
    let faults = "fault = [{ crash = { at = '100ms', for = '10ms', node = 'n1', how = 'stop' } },\n\
                           { crash = { at = '200ms', for = '10ms', node = 'n1', how = 'power' } }]";
    let scenario = |server: &Server| run(server, 1, faults, &[]);
    for script in ["SERVER; exit 1", "trap 'kill $!; wait; exit' TERM; SERVER & wait"] {
        let run = scenario(&launched_by(script));
        run.assert_logged("stopping gracefully");
        assert_eq!(run.report.verdict, Verdict::Pass);
    }
    let daemon = scenario(&launched_by("SERVER &"));
    assert!(daemon.log.iter().any(|line| line.contains("must stay in the foreground")));
}

#[test]
fn invalid_description_is_reported_with_its_location() {
    for (from, to, expected, line) in [
        ("port =", "prot =", "unknown key `prot` in the description", 3),
        ("port =", "prot =", "there is a key named `port`", 3),
        ("port = 80", "port = 80\nprot = 1\nusr = 'root'", "unknown key `usr`", 5),
        ("absent =", "absnet =", "unknown key `absnet` in [get]", 6),
        ("absent =", "volatile =", "must precede the first [table]", 6),
        ("port = 80", "port = 80\ndelete = [{ okay = 1 }]", "unknown key `okay` in [delete]", 4),
        ("port = 80", "port = 80\ntasks.a.bdy = ''", "unknown key `bdy` in [tasks.a]", 4),
        ("port = 80", "port = 80\nreplace = 'rejon'", "there is a value named `rejoin`", 4),
        (
            "port = 80",
            "port = 80\nclient = {}",
            "[client] is missing the required key `command`",
            4,
        ),
        ("election-timeout", "#", "missing the required key `election-timeout`", 1),
        ("port = 80", "port = ", "error[S003]", 3),
        ("port = 80", "port = 'http'", "error[S013]", 3),
        ("port = 80", "", "missing key `port`", 1),
        ("port = 80", "port = 80\nsettings.size = [1, 2]", "`size` has no effect", 4),
        ("port = 80", "port = 80\ninit = { body = 'x' }", "neither a program nor a request", 1),
        ("port = 80", "port = 80\ndigest.request = 'GET /'", "digest is not captured", 4),
        ("\"204\"", "\"done\"", "the pattern has no status code", 7),
        ("port = 80", "client.command = ['sh']", "replaces the HTTP interface", 6),
        ("port = 80", "port = 80\nmin-nodes = 0", "expected 1, 2 or 3", 4),
        ("port = 80", "port = 80\nexpected-exits = [1, '*']", "matches almost any line", 4),
        ("log = {", "log = { forbidden.bad = '*',", "matches almost any line", 4),
        ("= 80", "= 0", "invalid value", 3),
        ("100ms", "fast", "invalid election timeout `fast`", 2),
        ("{ip}", "{address}", "unknown placeholder `{address}`", 5),
        ("/{value}", "", "[put] does not send `{value}`", 7),
        (", absent = \"404\"", "", "missing key `absent` in [get]", 6),
        ("200 {value}", "200", "`ok` does not capture the value", 6),
        ("GET /", "/", "invalid request line", 6),
        ("put =", "add =", "unknown placeholder `{key}`", 7),
        (
            "port = 80",
            "port = 80\nadd = { request = 'PUT /{id}', ok = '200' }",
            "require each other",
            4,
        ),
        (
            "port = 80",
            "port = 80\nmembers = { request = 'GET /', entry = 'n' }",
            "not identify a node",
            4,
        ),
        (
            "port = 80",
            "port = 80\nmembers = { request = 'GET /', entry = [] }",
            "not identify a node",
            4,
        ),
        (
            "port = 80",
            "port = 80\nadd = { request = 'PUT /{id}', ok = '200' }\nauto-join = true",
            "replaces [add]",
            4,
        ),
        (
            "port = 80",
            "port = 80\nremove = { request = 'PUT /{id}', ok = '200' }\nauto-join = true",
            "requires [members]",
            4,
        ),
        ("server-fixture", "missing", "cannot find the program", 1),
    ] {
        let error = load(&description(&[]).replace(from, to)).unwrap_err().to_string();
        assert!(
            error.contains(expected) && error.contains(&format!("fixture.toml:{line}:")),
            "{error}"
        );
    }
}

#[test]
fn cluster_grows_to_the_minimum_size() {
    let server =
        load(&format!("min-nodes = 3\n{}", description(&["network", "127.0.0.13"]))).unwrap();
    run(&server, 1, "", &[("cluster.clients", "0")]).assert_logged("port 82: ConnectionRefused");
}

#[test]
fn example_is_a_valid_description() {
    load(&crate::EXAMPLE.replace("\"etcd\"", "\"sh\"")).unwrap();
}

#[test]
fn every_built_in_scenario_stays_valid_when_it_is_adapted() {
    let server = load(&description(&[]).replace("100ms", "1s")).unwrap();
    let entries = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scenarios")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "toml")) {
        let (name, text) =
            (path.file_stem().unwrap().to_str().unwrap(), fs::read_to_string(&path).unwrap());
        let parse = |text| {
            squall_scenario::parse_scenario(name, text, &[])
                .unwrap_or_else(|error| panic!("{}", error.render(false)))
        };
        let adapted = server.adapt_scenario(name, &text);
        assert!(parse(&adapted).limits.duration > parse(&text).limits.duration, "{name}");
    }
}

#[test]
fn node_finds_its_address_on_an_interface() {
    run(&fixture(&["addresses"]), 1, "", &[]).assert_logged("address [127, 0, 0, 11]");
}

#[test]
fn command_can_name_the_other_nodes_by_their_positions() {
    let script = "echo {index} with {peers}; exec FIXTURE proxy {id}";
    let server = operator::scripted(script, "member = '{index}@{ip}'");
    let settings = [operator::THREE_NODES, ("cluster.clients", "0")];
    run(&server, 1, "", &settings).assert_logged("0 with 1@127.0.0.12,2@127.0.0.13");
}

#[test]
fn requests_have_distinct_ids_across_restarts() {
    let text =
        description(&["rename"]).replace(r#"ok = "204""#, r#"body = "id={request}", ok = "204""#);
    let crash = "fault = [{ crash = { at = '100ms', for = '1ms', node = 'n1' } }]";

    let mut ids = BTreeSet::new();
    for event in run(&load(&text).unwrap(), 1, crash, &[("limits.recovery-deadline", "1s")]).events
    {
        if let EventKind::WireRequest { text, .. } = event
            && let Some((_, id)) = text.split_once("id=")
        {
            assert!(ids.insert(id.parse::<u64>().unwrap()), "{text}");
        }
    }
    assert!(ids.len() > 2, "{ids:?}");
}
