//! The `describe` handshake, in which a program declares its name, version and contract.

use std::process::Command;

use serde_json::Value;
use squall_system::{Calls, Capabilities, Contract, LinkContract, RestartContract};

use crate::child::Child;

/// A program's response to `{"describe":{}}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Declared {
    /// The system's name.
    pub name: String,
    /// The system's version.
    pub version: String,
    /// The faults that the system tolerates and the operations it supports.
    pub contract: Contract,
}

impl Declared {
    /// Starts the program, requests its description, and kills it again.
    ///
    /// # Errors
    ///
    /// Returns a message if the program cannot be started or doesn't respond with a valid
    /// description.
    pub fn ask(program: &str, arguments: &[String]) -> Result<Declared, String> {
        let mut child = Child::of(Command::new(program).args(arguments))
            .map_err(|error| format!("cannot start `{program}`: {error}"))?;
        let answer = child.ask(b"{\"describe\":{}}\n").and_then(|line| {
            let answer = serde_json::from_str(&line);
            let answer = answer.map_err(|error| format!("wrote invalid JSON ({error}): {line}"))?;
            read(&answer)
        });
        answer.map_err(|problem| format!("`{program}` {problem}{}", child.last_words()))
    }
}

fn read(answer: &Value) -> Result<Declared, String> {
    let text = |key: &str| {
        let text = answer[key].as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned).ok_or_else(|| format!("did not include `{key}` in its description"))
    };
    let mut contract = Contract::LEAST;
    contract.link = match answer["links"].as_str() {
        Some("datagrams") => LinkContract::DATAGRAMS,
        Some("streams") | None => LinkContract::STREAMS,
        Some(other) => {
            return Err(format!("declared `links` as \"{other}\"; expected datagrams or streams"));
        }
    };
    contract.restart = match answer["restart"].as_str() {
        Some("durable") => RestartContract::Durable,
        Some("volatile") | None => RestartContract::Volatile,
        Some(other) => {
            return Err(format!("declared `restart` as \"{other}\"; expected durable or volatile"));
        }
    };
    for offered in answer["offers"].as_array().into_iter().flatten() {
        let offered = offered.as_str().unwrap_or_default();
        if offered == "call" {
            contract.capabilities.calls = Calls::All;
            continue;
        }
        *capability(&mut contract.capabilities, offered).ok_or_else(|| {
            format!(
                "declared an unknown capability `{offered}` in `offers`; expected one of call, {}",
                NAMES.join(", ")
            )
        })? = true;
    }
    contract.settings = crate::settings::read(answer)?;
    Ok(Declared { name: text("name")?, version: text("version")?, contract })
}

/// The boolean capabilities that a process can declare. The protocol doesn't support sessions,
/// lease reads or leadership transfer.
const NAMES: [&str; 8] =
    ["delete", "cas", "append", "answers", "undisturbed", "membership", "joint", "learners"];

fn capability<'a>(offers: &'a mut Capabilities, name: &str) -> Option<&'a mut bool> {
    Some(match name {
        "delete" => &mut offers.delete,
        "cas" => &mut offers.cas,
        "append" => &mut offers.append,
        "answers" => &mut offers.answers,
        "undisturbed" => &mut offers.undisturbed,
        "membership" => &mut offers.membership,
        "joint" => &mut offers.joint,
        "learners" => &mut offers.learners,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_not_said_is_the_least() {
        let least =
            read(&json!({ "name": "x", "version": "1" })).expect("name and version are sufficient");
        assert_eq!(least.contract, Contract::LEAST);
        let more = json!({ "name": "x", "version": "1", "links": "datagrams", "offers": ["cas"] });
        let more = read(&more).expect("the description is valid").contract;
        assert!(more.capabilities.cas && more.link.loss && !more.capabilities.delete);
    }

    #[test]
    fn a_slip_is_told_with_what_was_expected() {
        for (answer, expected) in [
            (json!({ "version": "1" }), "did not include `name`"),
            (
                json!({ "name": "x", "version": "1", "links": "tcp" }),
                "expected datagrams or streams",
            ),
            (
                json!({ "name": "x", "version": "1", "offers": ["sessions"] }),
                "expected one of call, delete",
            ),
        ] {
            let problem = read(&answer).expect_err("the description is invalid");
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
