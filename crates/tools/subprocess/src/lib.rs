//! Runs a system under test as a subprocess, so that it can be written in any language.
//!
//! [`SubprocessNode`] starts one process per node and talks to it in newline-delimited JSON over
//! stdin and stdout. For each turn, it writes one line with the node's inputs and reads one line
//! with its effects. The process must not use its own clock, network or disk, which keeps runs
//! deterministic. When the node crashes, its process is killed, and the next incarnation receives
//! the files that survived.
//!
//! A process that exits, hangs or writes invalid output is reported as a bug in the system,
//! together with the relevant line of its stderr.
//!
//! [`SystemDescription::query`] asks a program for its name and contract. The book's reference
//! chapter on the subprocess protocol describes every message.

// This crate needs real processes and timeouts. The data exchanged is still deterministic.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod child;
mod describe;
mod effects;
mod inputs;
mod response;
mod settings;

use std::panic::resume_unwind;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_system::{
    Boot, ConfigOverrides, Contract, Effects, Halt, Input, MessageSummary, Nanos, NodeId, NodeSet,
    NodeSettings, NodeStatus, StartMode, Support, System,
};

use child::Child;
pub use describe::SystemDescription;

/// The command that starts a node's process, and the settings passed to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubprocessConfig {
    /// The path of the executable.
    pub program: PathBuf,
    /// The command-line arguments.
    pub arguments: Vec<String>,
    /// The faults that the program tolerates and the operations it supports, as declared in its
    /// response to `describe`.
    pub contract: Contract,
    /// The scenario's node settings, which each process receives when it boots.
    pub settings: NodeSettings,
}

/// A message between processes. Its body is opaque JSON.
#[derive(Clone, Debug)]
pub struct SubprocessMessage {
    body: Value,
    summary: MessageSummary,
}

/// A node that runs as a child process.
pub struct SubprocessNode {
    id: NodeId,
    child: Child,
    /// The inputs that have arrived since the last exchange with the process. `flush` sends them as
    /// one batch.
    inputs: Vec<inputs::JsonInput>,
    view: NodeStatus,
}

impl System for SubprocessNode {
    type Config = SubprocessConfig;
    type Message = SubprocessMessage;

    fn contract(config: &SubprocessConfig) -> Contract {
        // Tolerating partial partitions requires pre-vote and check-quorum, which a scenario may
        // turn off.
        let (mut contract, requested) = (config.contract, config.settings.portable);
        let is_off = |support: Support<bool>, is_on: bool| support == Support::Honored && !is_on;
        contract.capabilities.tolerates_partial_partitions &=
            !is_off(contract.settings.pre_vote, requested.pre_vote)
                && !is_off(contract.settings.check_quorum, requested.check_quorum);
        contract
    }

    fn apply_overrides(config: &SubprocessConfig, setup: &ConfigOverrides) -> SubprocessConfig {
        let mut config = config.clone();
        setup.apply(&mut config.settings.portable);
        for option in config.contract.settings.options {
            if let Some(value) = setup.get(option.key) {
                config.settings.options.set(option.key, value);
            }
        }
        config
    }

    fn boot(
        config: &SubprocessConfig,
        boot: Boot,
        effects: &Effects<SubprocessMessage>,
    ) -> Result<Self, Halt> {
        let mut random = boot.random;
        let (voters, learners, is_joining) = match boot.start {
            StartMode::Bootstrap { voters, learners } => (voters, learners, false),
            StartMode::Join => (NodeSet::EMPTY, NodeSet::EMPTY, true),
        };
        let mut line = json!({ "boot": {
            "id": boot.id,
            "incarnation": boot.incarnation,
            "now": boot.now,
            "voters": inputs::nodes(voters),
            "learners": inputs::nodes(learners),
            "join": is_joining,
            "has_lived": boot.has_prior_state,
            // Send a string, because not every JSON parser supports 64-bit integers.
            "seed": random.next_u64().to_string(),
            "files": inputs::files(effects)?,
        }});
        settings::add_to_boot_request(
            &config.settings,
            &config.contract.settings,
            &mut line["boot"],
        );
        let child = Child::start(config, boot.id);
        let view = NodeStatus { voters, learners, ..NodeStatus::default() };
        let mut process = SubprocessNode { id: boot.id, child, inputs: Vec::new(), view };
        process.step(&line, effects);
        Ok(process)
    }

    fn handle(
        &mut self,
        _: Nanos,
        input: Input<SubprocessMessage>,
        _: &Effects<SubprocessMessage>,
    ) {
        self.inputs.push(inputs::input_to_json(input));
    }

    fn flush(&mut self, now: Nanos, effects: &Effects<SubprocessMessage>) {
        let inputs = std::mem::take(&mut self.inputs);
        self.step(&inputs::TurnRequest { inputs, now }, effects);
    }

    fn status(&self) -> NodeStatus {
        self.view
    }

    fn summary(message: &SubprocessMessage) -> MessageSummary {
        message.summary
    }

    fn describe(message: &SubprocessMessage, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", message.body)
    }

    fn encode(message: &SubprocessMessage, out: &mut Vec<u8>) {
        let line =
            json!({ "body": message.body, "of": effects::summary_to_json(&message.summary) });
        out.extend(line.to_string().into_bytes());
    }

    fn decode(bytes: &[u8]) -> Result<SubprocessMessage, String> {
        let line: Value = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let sent =
            response::SendArgs::deserialize(&line["of"]).map_err(|error| error.to_string())?;
        Ok(effects::message(response::SendArgs { body: line["body"].clone(), ..sent }))
    }
}

impl SubprocessNode {
    /// Sends one line to the process and pushes the effects in its response.
    ///
    /// # Panics
    ///
    /// Panics if the process doesn't respond with a valid line. The host reports this as a bug in
    /// the system under test.
    fn step(&mut self, line: &impl Serialize, effects: &Effects<SubprocessMessage>) {
        let mut line = serde_json::to_vec(line).expect("all map keys are strings");
        line.push(b'\n');
        let response = self.child.round_trip(&line).and_then(|response| response::parse(&response));
        let taken = response
            .and_then(|response| effects::apply_response(response, &mut self.view, effects));
        if let Err(problem) = taken {
            let reason = self.child.kill_and_describe();
            // Unlike `panic!`, this has no source location, which would end up in the failure's
            // signature.
            resume_unwind(Box::new(format!("the process of n{} {problem}{reason}", self.id)));
        }
    }
}
