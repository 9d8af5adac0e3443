//! The `describe` handshake, in which a program declares its name, version and contract.

use std::process::Command;

use serde_json::Value;
use squall_system::{Capabilities, Contract, LinkContract, ModelSupport, RestartContract};

use crate::child::Child;

/// The name, version and contract that a program reports in response to the `describe` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SystemDescription {
    /// The system's name.
    pub name: String,
    /// The system's version.
    pub version: String,
    /// The faults that the system tolerates and the operations it supports.
    pub contract: Contract,
}

impl SystemDescription {
    /// Starts the program, asks it for its name, version and contract, and then kills it.
    ///
    /// # Errors
    ///
    /// Returns a message if the program cannot be started or doesn't respond with a valid
    /// description.
    pub fn query(program: &str, arguments: &[String]) -> Result<SystemDescription, String> {
        let mut child = Child::spawn(Command::new(program).args(arguments))
            .map_err(|error| format!("cannot start `{program}`: {error}"))?;
        let response = child.round_trip(b"{\"describe\":{}}\n").and_then(|line| {
            let response = serde_json::from_str(&line);
            let response =
                response.map_err(|error| format!("wrote invalid JSON ({error}): {line}"))?;
            parse(&response)
        });
        response.map_err(|problem| format!("`{program}` {problem}{}", child.kill_and_describe()))
    }
}

fn parse(response: &Value) -> Result<SystemDescription, String> {
    let text = |key: &str| {
        let text = response[key].as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned).ok_or_else(|| format!("did not include `{key}` in its description"))
    };
    let mut contract = Contract::MINIMAL;
    contract.link = match response["links"].as_str() {
        Some("datagrams") => LinkContract::DATAGRAMS,
        Some("streams") | None => LinkContract::STREAMS,
        Some(other) => {
            return Err(format!("declared `links` as \"{other}\"; expected datagrams or streams"));
        }
    };
    contract.restart = match response["restart"].as_str() {
        Some("durable") => RestartContract::Durable,
        Some("volatile") | None => RestartContract::Volatile,
        Some(other) => {
            return Err(format!("declared `restart` as \"{other}\"; expected durable or volatile"));
        }
    };
    for offered in response["offers"].as_array().into_iter().flatten() {
        let offered = offered.as_str().unwrap_or_default();
        if offered == "call" {
            contract.capabilities.calls = ModelSupport::All;
            continue;
        }
        *capability(&mut contract.capabilities, offered).ok_or_else(|| {
            format!(
                "declared an unknown capability `{offered}` in `offers`; expected one of call, {}",
                CAPABILITIES.join(", ")
            )
        })? = true;
    }
    contract.settings = crate::settings::parse_declaration(response)?;
    Ok(SystemDescription { name: text("name")?, version: text("version")?, contract })
}

/// The boolean capabilities that a process can declare. The protocol doesn't support sessions,
/// lease reads or leadership transfer.
const CAPABILITIES: [&str; 8] =
    ["delete", "cas", "append", "answers", "undisturbed", "membership", "joint", "learners"];

fn capability<'a>(offers: &'a mut Capabilities, name: &str) -> Option<&'a mut bool> {
    Some(match name {
        "delete" => &mut offers.delete,
        "cas" => &mut offers.cas,
        "append" => &mut offers.append,
        "answers" => &mut offers.always_replies,
        "undisturbed" => &mut offers.tolerates_partial_partitions,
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
    fn omitted_fields_default_to_minimal_contract() {
        let minimal = parse(&json!({ "name": "x", "version": "1" }))
            .expect("name and version are sufficient");
        assert_eq!(minimal.contract, Contract::MINIMAL);
        let more = json!({ "name": "x", "version": "1", "links": "datagrams", "offers": ["cas"] });
        let more = parse(&more).expect("the description is valid").contract;
        assert!(more.capabilities.cas && more.link.loss && !more.capabilities.delete);
    }

    #[test]
    fn invalid_description_error_lists_valid_values() {
        for (response, expected) in [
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
            let problem = parse(&response).expect_err("the description is invalid");
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
