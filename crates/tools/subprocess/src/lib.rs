//! A system under test in any language: a program that reads lines and writes lines.
//!
//! The host starts one process for each node, hands it what has happened, and performs the effects that it
//! answers with. The process has no clock, no network and no disk of its own, so the run follows from
//! the seed. If a node crashes, its process is killed; with the next start a new one gets the files that
//! are left. `README.md` has the lines.
//!
//! **Invariant:** one line in, one line out. A process that dies, hangs or writes something else is a
//! finding against it, with the last lines that it wrote to stderr.

// Processes and their pipes belong to the machine; what goes through them follows from the seed.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod answer;
mod child;
mod declared;
mod effects;
mod inputs;
mod settings;

use std::panic::resume_unwind;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_system::{
    Boot, Contract, Effects, Halt, Input, Nanos, NodeId, NodeSet, NodeSettings, Setup, Start,
    Summary, Support, System, View,
};

use child::Child;
pub use declared::Declared;

/// The program of a node, and what it said of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<String>,
    /// What it demands and offers.
    pub contract: Contract,
    /// The scenario's node settings, which each process receives when it boots.
    pub settings: NodeSettings,
}

/// A message between processes: the host only moves it.
#[derive(Clone, Debug)]
pub struct Message {
    body: Value,
    summary: Summary,
}

/// One node.
pub struct Process {
    id: NodeId,
    child: Child,
    /// What the next line will hold.
    inputs: Vec<inputs::Written>,
    view: View,
}

impl System for Process {
    type Config = Config;
    type Message = Message;

    fn contract(config: &Config) -> Contract {
        // `undisturbed` relies on pre-vote and check-quorum, which a scenario may turn off.
        let (mut contract, requested) = (config.contract, config.settings.portable);
        let is_off = |support: Support<bool>, is_on: bool| support == Support::Honored && !is_on;
        contract.capabilities.undisturbed &=
            !is_off(contract.settings.pre_vote, requested.pre_vote)
                && !is_off(contract.settings.check_quorum, requested.check_quorum);
        contract
    }

    fn configured(config: &Config, setup: &Setup) -> Config {
        let mut config = config.clone();
        setup.apply(&mut config.settings.portable);
        for option in config.contract.settings.options {
            if let Some(value) = setup.get(option.key) {
                config.settings.options.set(option.key, value);
            }
        }
        config
    }

    fn boot(config: &Config, boot: Boot, effects: &Effects<Message>) -> Result<Self, Halt> {
        let mut random = boot.random;
        let (voters, learners, is_joining) = match boot.start {
            Start::Found { voters, learners } => (voters, learners, false),
            Start::Join => (NodeSet::EMPTY, NodeSet::EMPTY, true),
        };
        let mut line = json!({ "boot": {
            "id": boot.id,
            "incarnation": boot.incarnation,
            "now": boot.now,
            "voters": inputs::nodes(voters),
            "learners": inputs::nodes(learners),
            "join": is_joining,
            "has_lived": boot.has_lived,
            // As a text, because not every language has integers of this size.
            "seed": random.next_u64().to_string(),
            "files": inputs::files(effects)?,
        }});
        settings::write(&config.settings, &config.contract.settings, &mut line["boot"]);
        let child = Child::start(config, boot.id);
        let view = View { voters, learners, first_index: 1, ..View::default() };
        let mut process = Process { id: boot.id, child, inputs: Vec::new(), view };
        process.step(&line, effects);
        Ok(process)
    }

    fn handle(&mut self, _: Nanos, input: Input<Message>, _: &Effects<Message>) {
        self.inputs.push(inputs::write(input));
    }

    fn flush(&mut self, now: Nanos, effects: &Effects<Message>) {
        let inputs = std::mem::take(&mut self.inputs);
        self.step(&inputs::Line { inputs, now }, effects);
    }

    fn view(&self) -> View {
        self.view
    }

    fn summary(message: &Message) -> Summary {
        message.summary
    }

    fn encode(message: &Message, out: &mut Vec<u8>) {
        let line =
            json!({ "body": message.body, "of": effects::summary_document(&message.summary) });
        out.extend(line.to_string().into_bytes());
    }

    fn decode(bytes: &[u8]) -> Result<Message, String> {
        let line: Value = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let sent = answer::Sent::deserialize(&line["of"]).map_err(|error| error.to_string())?;
        Ok(effects::message(answer::Sent { body: line["body"].clone(), ..sent }))
    }
}

impl Process {
    /// Hands a line over and takes the answer.
    ///
    /// # Panics
    ///
    /// If the process does not answer as it should: that is a finding against it.
    fn step(&mut self, line: &impl Serialize, effects: &Effects<Message>) {
        let mut line = serde_json::to_vec(line).expect("all keys are texts");
        line.push(b'\n');
        let answer = self.child.ask(&line).and_then(|answer| answer::read(&answer));
        let taken = answer.and_then(|answer| effects::take(answer, &mut self.view, effects));
        if let Err(problem) = taken {
            let reason = self.child.last_words();
            // Unlike `panic!` this names no place: a line of this file would be part of the signature.
            resume_unwind(Box::new(format!("the process of n{} {problem}{reason}", self.id)));
        }
    }
}
