//! Tests that SIGINT and SIGTERM leave no partial files, print the progress so far, and produce the
//! conventional exit code.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use crate::test_dir::{CompletedProcess, TestDir, kill_command, wait_until};

/// Arguments for a very long run that writes its trace to `t.jsonl`.
const LONG: [&str; 8] =
    ["run", "steady", "--seed", "1", "--set", "limits.duration=500m", "--trace", "t.jsonl"];

/// Returns the text of a case file whose fault phase has the given duration.
fn case(fault_phase: &str) -> String {
    format!(
        "squall-case = '1.0'\ntitle = 'x'\nseed = 1\nname = 's'\nexpect = {{ verdict = 'pass' }}\n\
         [limits]\nduration = '{fault_phase}'\n"
    )
}

/// A running `squall` process whose output is captured in files.
struct RunGuard {
    child: Child,
    /// Holds the captured output, so that the working directory contains only files written by
    /// `squall`.
    output_dir: TestDir,
}

impl RunGuard {
    fn start(tmp: &TestDir, name: &str, arguments: &[&str]) -> Self {
        let printed = TestDir::empty(&format!("{name}-printed"));
        let file = |name: &str| File::create(printed.path(name)).expect("cannot create file");
        let mut command = tmp.squall(arguments);
        command.stdin(Stdio::piped()).stdout(file("stdout")).stderr(file("stderr"));
        RunGuard { child: command.spawn().expect("cannot start squall"), output_dir: printed }
    }

    fn read(&self, stream: &str) -> String {
        fs::read_to_string(self.output_dir.path(stream)).expect("UTF-8")
    }

    /// Returns whether the process has printed `text` to stderr and used at least 200 ms of CPU
    /// time.
    fn is_busy_after(&self, text: &str) -> bool {
        let is_busy = |stat: String| {
            let fields: Vec<&str> =
                stat.rsplit(')').next().unwrap_or_default().split(' ').collect();
            // The work may be done by a supervised child.
            let id = self.child.id().to_string();
            (stat.starts_with(&format!("{id} ")) || fields.get(2) == Some(&&*id))
                && fields[12].parse().is_ok_and(|ticks: u64| ticks >= 20)
        };
        let processes = fs::read_dir("/proc").expect("Linux").flatten();
        let mut stats =
            processes.filter_map(|dir| fs::read_to_string(dir.path().join("stat")).ok());
        self.read("stderr").contains(text) && stats.any(is_busy)
    }

    /// Waits until `ready` returns true, sends `signal`, and waits for the process to exit.
    fn interrupt(mut self, signal: &str, ready: impl Fn(&Self) -> bool) -> CompletedProcess {
        let mut exit = None;
        wait_until("the process is ready", || {
            exit = self.child.try_wait().expect("cannot poll the child");
            let is_ready = ready(&self);
            assert!(is_ready || exit.is_none(), "{exit:?} too early: {}", self.read("stderr"));
            is_ready
        });

        if exit.is_none() {
            let status = kill_command().args([signal, &self.child.id().to_string()]).status();
            assert!(status.expect("cannot run kill").success());
        }
        let status = self.child.wait().expect("cannot wait for the child");
        let stdout = self.read("stdout");
        let stderr = self.read("stderr");
        CompletedProcess {
            code: status.code().expect("the process should exit rather than be killed"),
            stdout,
            stderr,
        }
    }
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the first line of the file that `squall` is writing in `tmp`, or `None` if that line
/// isn't complete yet.
fn first_line(tmp: &TestDir) -> Option<String> {
    let file = File::open(tmp.path(&tmp.entries().pop()?)).ok()?;
    let mut line = String::new();
    BufReader::new(file).read_line(&mut line).ok()?;
    line.strip_suffix('\n').map(str::to_owned)
}

/// Starts a very long run, interrupts it, and returns its trace header.
fn header(name: &str) -> String {
    let tmp = TestDir::empty(name);
    let header = RefCell::new(None);
    let running = RunGuard::start(&tmp, name, &LONG);
    running.interrupt("-INT", |_| {
        *header.borrow_mut() = first_line(&tmp);
        header.borrow().is_some()
    });
    header.into_inner().expect("the header was read before the signal")
}

#[test]
fn interrupted_run_leaves_no_partial_trace() {
    for (signal, code) in [("-INT", 130), ("-TERM", 143)] {
        let name = format!("interrupted-run{signal}");
        let tmp = TestDir::empty(&name);
        let running = RunGuard::start(&tmp, &name, &LONG);
        let result = running.interrupt(signal, |_| first_line(&tmp).is_some());
        assert_eq!(result.code, code, "{result:?}");
        assert_eq!(tmp.entries(), Vec::<String>::new(), "{result:?}");
        assert!(result.stderr.contains("steady (built in)  seed 1"), "{result:?}");
        assert!(result.stderr.contains(" stopped  by SIG"), "{result:?}");
        assert!(result.stderr.contains(" events, at simulated time "), "{result:?}");
    }
}

#[test]
fn interrupted_check_reports_progress() {
    let tmp = TestDir::empty("interrupted-check");
    // Sixty concurrent CAS operations with unknown outcome, and reads that depend on them, make the
    // search take many minutes.
    let mut state: u64 = 1;
    let mut draw = || {
        state = (state * 1_103_515_245 + 12_345) % (1 << 31);
        (state >> 16) % 10
    };
    let mut text = "{:process 0 :type :invoke :f :write :value 0}\n".to_owned();
    text += "{:process 0 :type :ok :f :write :value 0}\n";
    for process in 1..=60 {
        let (from, to) = (draw(), draw());
        text += &format!("{{:process {process} :type :invoke :f :cas :value [{from} {to}]}}\n");
    }
    for _ in 0..20 {
        text += "{:process 0 :type :invoke :f :read :value nil}\n";
        text += &format!("{{:process 0 :type :ok :f :read :value {}}}\n", draw());
    }
    tmp.write("h.edn", text);
    let running = RunGuard::start(&tmp, "interrupted-check", &["check", "h.edn"]);
    let result =
        running.interrupt("-INT", |running| running.is_busy_after("81 operations on 1 key"));
    assert_eq!((result.code, result.stdout.as_str()), (130, ""), "{result:?}");
    assert!(result.stderr.contains(" stopped  by SIGINT, after "), "{result:?}");
    assert!(
        result.stderr.contains(" events of the current key; partial files were removed"),
        "{result:?}"
    );
    assert_eq!(tmp.entries(), ["h.edn"]);
}

#[test]
fn interrupted_replay_reports_progress() {
    let tmp = TestDir::empty("interrupted-replay");
    tmp.write("long.case.toml", case("500m"));
    let short = ["run", "steady", "--seed", "1", "--set", "limits.duration=100ms", "--trace", "t"];
    assert_eq!(tmp.run(&short).code, 0);
    // Combine the header of a long run, which determines what is replayed, with the events of a
    // short one.
    let trace = fs::read_to_string(tmp.path("t")).expect("cannot read the trace");
    let (_, events) = trace.split_once('\n').expect("the trace has a header");
    tmp.write("t.jsonl", format!("{}\n{events}", header("interrupted-header")));
    for target in ["long.case.toml", "t.jsonl"] {
        let running = RunGuard::start(&tmp, "interrupted-replay", &["replay", target]);
        let result = running.interrupt("-INT", |running| running.is_busy_after("  replay  "));
        assert_eq!((result.code, result.stdout.as_str()), (130, ""), "{result:?}");
        assert!(result.stderr.contains(" stopped  by SIGINT, after "), "{result:?}");
        assert!(result.stderr.contains(" events, at simulated time "), "{result:?}");
    }
}

#[test]
fn interrupted_corpus_verify_prints_completed_results() {
    let tmp = TestDir::empty("interrupted-corpus");
    fs::create_dir(tmp.path("traces")).expect("cannot create directory");
    tmp.write("traces/a.case.toml", case("100ms"));
    tmp.write("traces/b.case.toml", case("500m"));
    let running = RunGuard::start(&tmp, "interrupted-corpus", &["corpus", "verify"]);
    let result = running.interrupt("-INT", |running| running.read("stdout").ends_with('\n'));
    assert_eq!(result.code, 130, "{result:?}");
    assert!(
        result.stdout.contains("PASS  traces/a.case.toml") && !result.stdout.contains("b.case")
    );
    // The signal may come between the result and the update of the count.
    let has_count = |count| result.stderr.contains(&format!("SIGINT, after {count} of 2 files"));
    assert!(has_count(1) || has_count(0), "{result:?}");

    // `corpus add` runs the case before saving it, so an interrupt leaves no file.
    let add = ["corpus", "add", "traces/b.case.toml", "--title", "y"];
    let running = RunGuard::start(&tmp, "interrupted-corpus", &add);
    let result = running.interrupt("-INT", |running| running.is_busy_after(""));
    assert_eq!((result.code, result.stdout.as_str()), (130, ""), "{result:?}");
    assert_eq!(list(&tmp, "traces"), ["a.case.toml", "b.case.toml"]);
}

#[test]
fn interrupted_shrink_saves_best_case() {
    let tmp = TestDir::empty("interrupted-shrink");
    let found = [
        "run",
        "recovery-times",
        "--inject-bug",
        "no-fsync",
        "--set=node.check-spec=false",
        "--seed",
    ];
    let seed = (0..20).find(|seed| {
        let seed = seed.to_string();
        let run = [&found[..], &[seed.as_str(), "--trace", "t.jsonl", "--no-verify"]].concat();
        tmp.run(&run).code == 100
    });
    assert!(seed.is_some(), "expected a failing seed");
    let shrink = ["shrink", "t.jsonl", "-o", "small.toml", "--budget", "10m"];
    let running = RunGuard::start(&tmp, "interrupted-shrink", &shrink);
    let result = running.interrupt("-INT", |_| tmp.path("small.toml").exists());
    assert!(result.code == 130 || result.code == 0, "{result:?}");
    let replayed = tmp.run(&["replay", "small.toml"]);
    assert_eq!(replayed.code, 100, "{replayed:?}");
}

fn list(tmp: &TestDir, directory: &str) -> Vec<String> {
    let entries = fs::read_dir(tmp.path(directory)).expect("cannot read directory").flatten();
    let mut names: Vec<_> = entries.map(|e| e.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn interrupted_export_leaves_no_partial_file() {
    let tmp = TestDir::empty("interrupted-export");
    let export = ["export", "-", "--to", "jepsen-edn", "--out", "h.edn"];
    let mut running = RunGuard::start(&tmp, "interrupted-export", &export);
    // Replace the temporary file with a pipe that is never drained, so that the write can't finish.
    let partial = tmp.path(&format!(".h.edn.{}.partial", running.child.id()));
    assert!(Command::new("mkfifo").arg(&partial).status().is_ok_and(|status| status.success()));
    let mut pipe =
        File::options().read(true).write(true).open(&partial).expect("cannot open the pipe");
    let mut stdin = running.child.stdin.take().expect("stdin was piped");
    for value in 0..5_000 {
        for kind in ["invoke", "ok"] {
            writeln!(stdin, "{{:process 0 :type :{kind} :f :write :value {value}}}").expect("read");
        }
    }
    drop(stdin);
    assert_eq!(pipe.read(&mut [0; 10]).expect("cannot read from the pipe"), 10);
    let result = running.interrupt("-INT", |_| true);
    assert_eq!(result.code, 130, "{result:?}");
    assert!(result.stderr.contains(" stopped  by SIGINT"), "{result:?}");
    assert_eq!(tmp.entries(), Vec::<String>::new());
}

#[test]
fn worker_exits_when_stdin_closes() {
    let tmp = TestDir::empty("interrupted-again");
    let header = header("interrupted-again-header");
    let mut running = RunGuard::start(&tmp, "interrupted-again", &["__worker"]);
    let mut stdin = running.child.stdin.take().expect("stdin was piped");
    let request = serde_json::json!({ "Rerun": { "header": header, "job": "Hash" } });
    writeln!(stdin, "{request}").expect("cannot write to the child");
    wait_until("the worker is running", || running.is_busy_after(""));
    assert_eq!(running.child.try_wait().expect("cannot poll the child"), None);

    drop(stdin);
    wait_until("the worker exits", || {
        running.child.try_wait().expect("cannot poll the child").is_some()
    });
}
