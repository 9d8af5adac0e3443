//! A minimal client for the Chrome DevTools Protocol. It talks to Chromium over two pipes, so it
//! needs no port, WebDriver or library.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

/// The executable names to look for in `PATH`.
const NAMES: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// The time to wait for a report to load. It is generous, to allow for busy machines.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A headless browser with a single tab.
pub(crate) struct Browser {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    profile: PathBuf,
    session: Option<String>,
    calls: u64,
    /// The exceptions, console messages and browser log entries so far.
    pub(crate) errors: Vec<String>,
    /// The URLs that were requested since the last call to `open`.
    pub(crate) requests: Vec<String>,
}

impl Browser {
    /// Starts a browser with a profile directory named after `test`.
    ///
    /// # Panics
    ///
    /// Panics if Chromium is not installed.
    pub(crate) fn start(test: &str) -> Browser {
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let mut programs = std::env::split_paths(&paths)
            .flat_map(|directory| NAMES.map(|name| directory.join(name)));
        let Some(program) = programs.find(|program| program.is_file()) else {
            panic!("Chromium is not installed: none of {} is in PATH", NAMES.join(", "));
        };
        let profile = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("browser-{test}"));
        // Chromium reads from file descriptor 3 and writes to 4. `Command` can only set up 0 to 2,
        // so a shell redirects them.
        let script = "exec \"$0\" \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1";
        let mut process = Command::new("sh")
            .args(["-c", script])
            .arg(program)
            .args(["--headless=new", "--no-sandbox", "--remote-debugging-pipe", "--disable-gpu"])
            .args(["--window-size=1280,800", "--hide-scrollbars", "--no-first-run"])
            .arg(format!("--user-data-dir={}", profile.display()))
            .arg("about:blank")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("failed to start `sh`");
        let input = process.stdin.take().expect("stdin is piped");
        let output = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let errors = Vec::new();
        let requests = Vec::new();
        let mut browser =
            Browser { process, input, output, profile, session: None, calls: 0, errors, requests };
        browser.attach();
        browser
    }

    fn attach(&mut self) {
        let targets = self.call("Target.getTargets", json!({}));
        let targets = targets["targetInfos"].as_array().expect("the response has a target list");
        let page =
            targets.iter().find(|target| target["type"] == "page").expect("the browser has a tab");
        let wanted = json!({"targetId": page["targetId"], "flatten": true});
        let attached = self.call("Target.attachToTarget", wanted);
        self.session = attached["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page", "Runtime", "Log", "Network"] {
            self.call(&format!("{domain}.enable"), json!({}));
        }
    }

    /// Opens a report and waits until it is ready. Returns its load time in milliseconds.
    pub(crate) fn open(&mut self, page: &Path, hash: &str) -> u64 {
        self.call("Page.navigate", json!({"url": "about:blank"}));
        self.requests.clear();
        let url = format!("file://{}{hash}", page.display());
        self.call("Page.navigate", json!({"url": url}));
        let begun = Instant::now();
        loop {
            let ready = self.evaluate("document.documentElement?.dataset.ready ?? ''");
            if let Some(ready) = ready.as_str().and_then(|text| text.parse().ok()) {
                return ready;
            }
            assert!(
                begun.elapsed() < TIMEOUT,
                "timed out waiting for the report to load: {:?}",
                self.errors
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Evaluates a JavaScript expression in the tab, awaiting it if it is a promise.
    pub(crate) fn evaluate(&mut self, expression: &str) -> Value {
        let wanted = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let mut answer = self.call("Runtime.evaluate", wanted);
        assert!(answer.get("exceptionDetails").is_none(), "{expression}: {answer}");
        answer["result"]["value"].take()
    }

    /// Presses and releases a key.
    pub(crate) fn press(&mut self, key: &str) {
        let text = if key.chars().count() == 1 { key } else { "" };
        let down = json!({"type": "keyDown", "key": key, "text": text});
        self.call("Input.dispatchKeyEvent", down);
        self.call("Input.dispatchKeyEvent", json!({"type": "keyUp", "key": key}));
    }

    /// Calls a protocol method and returns its result.
    pub(crate) fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let mut message = json!({"id": self.calls, "method": method, "params": params});
        if let Some(session) = &self.session {
            message["sessionId"] = json!(session);
        }
        write!(self.input, "{message}\0").expect("failed to write to the browser");
        loop {
            let mut bytes = Vec::new();
            self.output.read_until(0, &mut bytes).expect("failed to read from the browser");
            assert_eq!(bytes.pop(), Some(0), "the browser exited unexpectedly");
            let mut message: Value =
                serde_json::from_slice(&bytes).expect("the browser sends valid JSON");
            if message["id"] == self.calls {
                assert!(message.get("error").is_none(), "{method}: {message}");
                return message["result"].take();
            }
            self.note(&message);
        }
    }

    /// Records errors and network requests from a protocol event.
    fn note(&mut self, message: &Value) {
        let params = &message["params"];
        match message["method"].as_str() {
            Some("Runtime.exceptionThrown" | "Runtime.consoleAPICalled") => {
                self.errors.push(params.to_string());
            }
            Some("Log.entryAdded") => self.errors.push(params["entry"]["text"].to_string()),
            Some("Network.requestWillBeSent") => {
                self.requests
                    .push(params["request"]["url"].as_str().unwrap_or_default().to_owned());
            }
            _ => {}
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = write!(self.input, "{}\0", json!({"id": 0, "method": "Browser.close"}));
        let begun = Instant::now();
        while matches!(self.process.try_wait(), Ok(None)) {
            if begun.elapsed() > Duration::from_secs(10) {
                let _ = self.process.kill();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = std::fs::remove_dir_all(&self.profile);
    }
}
