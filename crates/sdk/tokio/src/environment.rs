//! The environment variables of one node.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};

use squall_system::server_contract::ObserverLink;

/// The path of the device that takes an observer's events.
pub(crate) const EVENTS_PATH: &str = "/dev/raft-events";

const EVENTS_VARIABLE: &str = "SQUALL_RAFT_EVENTS";
const SNAPSHOT_VARIABLE: &str = "SQUALL_SNAPSHOT_ENTRIES";

/// The variables that an observer reads.
const OBSERVER_VARIABLES: [&str; 3] = [EVENTS_VARIABLE, SNAPSHOT_VARIABLE, "SQUALL_RAFT_GROUP"];

/// A proxy from the developer's shell would change the run, and no node could reach it.
const PROXY_VARIABLES: [&str; 4] = ["all_proxy", "http_proxy", "https_proxy", "no_proxy"];

/// The variables in which a node's environment differs from that of the test's process.
#[derive(Default)]
pub(crate) struct Environment(BTreeMap<String, CString>);

impl Environment {
    /// Creates an environment with these variables. The last value of a name counts, and a value ends
    /// at its first null byte.
    pub(crate) fn new(variables: Vec<(String, String)>) -> Self {
        let mut own = BTreeMap::new();
        for (name, value) in variables {
            let value = value + "\0";
            let value = CStr::from_bytes_until_nul(value.as_bytes()).expect("it has a null byte");
            own.insert(name, value.to_owned());
        }
        Environment(own)
    }

    /// Returns the node's own value of a variable, if it has one.
    pub(crate) fn get(&self, name: &str) -> Option<&CStr> {
        self.0.get(name).map(CString::as_c_str)
    }

    /// Returns whether no node sees the real value of this variable.
    pub(crate) fn hides(name: &str) -> bool {
        OBSERVER_VARIABLES.contains(&name)
            || PROXY_VARIABLES.iter().any(|proxy| name.eq_ignore_ascii_case(proxy))
    }
}

/// Returns the variables that switch an observer on.
pub(crate) fn for_observer(link: &dyn ObserverLink) -> Vec<(String, String)> {
    let mut variables = vec![(EVENTS_VARIABLE.to_owned(), EVENTS_PATH.to_owned())];
    if let Some(entries) = link.snapshot_entries() {
        variables.push((SNAPSHOT_VARIABLE.to_owned(), entries.to_string()));
    }
    variables
}
