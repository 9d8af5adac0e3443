//! An application that runs a given async function on every node, and collects its observations.

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_system::{Contract, LinkContract};
use squall_tokio::{Application, BoxError, Node, Storage, TokioNode};
use squall_trace::EventKind;

pub(crate) type Outcome = Result<(), BoxError>;
type Main = dyn Fn(Node, Log) -> Pin<Box<dyn Future<Output = Outcome>>> + Send + Sync;

pub(crate) fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Plans a run of a scenario that is given as TOML.
pub(crate) fn plan(scenario: &str, seed: u64) -> Plan {
    let text = format!("about = 'A test.'\n{scenario}");
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    squall_simulator::build_plan(&scenario, seed)
}

#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub(crate) fn push(&self, value: impl Debug) {
        let line = format!("{value:?}").replace('"', "");
        self.0.lock().unwrap().push(line);
    }
}

#[derive(Clone)]
pub(crate) struct Script {
    main: Arc<Main>,
    log: Log,
    storage: Storage,
    nodes: u64,
    seed: u64,
    seconds: u64,
    scenario: String,
}

pub(crate) struct Run {
    pub(crate) log: Vec<String>,
    /// The panics and halts, in order.
    pub(crate) exits: Vec<String>,
    pub(crate) report: RunReport,
}

/// Creates a script for one node. The node keeps running when `main` returns `Ok`.
pub(crate) fn script<F>(main: impl Fn(Node, Log) -> F + Send + Sync + 'static) -> Script
where
    F: Future<Output = Outcome> + 'static,
{
    Script {
        main: Arc::new(move |node, log| Box::pin(main(node, log))),
        log: Log::default(),
        storage: Storage::Simulated,
        nodes: 1,
        seed: 0,
        seconds: 2,
        scenario: String::new(),
    }
}

impl Script {
    pub(crate) fn nodes(self, nodes: u64) -> Script {
        Script { nodes, ..self }
    }

    pub(crate) fn seed(self, seed: u64) -> Script {
        Script { seed, ..self }
    }

    pub(crate) fn seconds(self, seconds: u64) -> Script {
        Script { seconds, ..self }
    }

    pub(crate) fn storage(self, storage: Storage) -> Script {
        Script { storage, ..self }
    }

    /// Adds top-level keys to the scenario.
    pub(crate) fn set(self, keys: &str) -> Script {
        Script { scenario: format!("{keys}\n{}", self.scenario), ..self }
    }

    pub(crate) fn fault(self, fault: &str) -> Script {
        Script { scenario: format!("{}\n[[fault]]\n{fault}", self.scenario), ..self }
    }

    pub(crate) fn plan(&self) -> Plan {
        let Script { nodes, seconds, scenario, .. } = self;
        let scenario = format!(
            "cluster = {{ nodes = {nodes}, clients = 0 }}\n\
             limits = {{ duration = '{seconds}s', recovery-deadline = '100ms' }}\n{scenario}"
        );
        plan(&scenario, self.seed)
    }

    pub(crate) fn run(&self) -> Run {
        let config = Script { log: Log::default(), ..self.clone() };
        let mut exits = Vec::new();
        let plan = self.plan();
        let report =
            squall_simulator::simulate::<TokioNode<Script>>(&plan, &config, &mut |event| {
                match &event.kind {
                    EventKind::Panic { panic, .. } => {
                        exits.push(format!("panic at {}: {}", panic.place, panic.message));
                    }
                    EventKind::Halt { reason, detail, .. } => {
                        exits.push(format!("{}: {detail}", reason.name()));
                    }
                    // Scripts don't run in the final durability check.
                    EventKind::Phase { name: squall_trace::Phase::DurabilityCheck, .. } => {
                        config.log.push(END);
                    }
                    _ => {}
                }
            });
        let mut log = std::mem::take(&mut *config.log.0.lock().unwrap());
        log.retain(|line| line != END);
        Run { log, exits, report }
    }

    /// Runs the script and returns what it logged. Asserts that no node panics or halts.
    #[track_caller]
    pub(crate) fn log(&self) -> Vec<String> {
        let run = self.run();
        assert_eq!(run.exits, [""; 0], "{:?}", run.log);
        run.log
    }

    /// Asserts that the first node to exit does so with a message that contains `text`.
    #[track_caller]
    pub(crate) fn assert_fails_with(&self, text: &str) {
        let run = self.run();
        assert!(run.exits.first().is_some_and(|exit| exit.contains(text)), "{:?}", run.exits);
        let is_unsupported = run.exits[0].starts_with("unsupported: ");
        assert_eq!(
            run.report.verdict.inconclusive_cause().map(|cause| cause.name()),
            is_unsupported.then_some("unsupported")
        );
        assert_eq!(run.report.verdict.name(), if is_unsupported { "inconclusive" } else { "fail" });
    }
}

const END: &str = "end of the run";

impl Application for Script {
    type Config = Script;

    fn contract(_: &Script) -> Contract {
        Contract {
            link: LinkContract::DATAGRAMS,
            storage_methods: &["frequent", "rare"],
            ..squall_tokio::CONTRACT
        }
    }

    fn storage(script: &Script) -> Storage {
        script.storage
    }

    async fn run(script: Script, node: Node) -> Outcome {
        if !script.log.0.lock().unwrap().iter().any(|line| line == END) {
            (script.main)(node.clone(), script.log).await?;
        }
        node.stopped().await;
        Ok(())
    }
}
