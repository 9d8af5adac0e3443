//! What people write: scenarios and cases, how they are read, and how their mistakes are reported.
//!
//! * [`scenario`], [`workload`], [`faults`], [`expect`]: what can be asked for, each with how it is
//!   read, written and described.
//! * [`parse`], [`problem`], [`schema`]: how a file is read, its mistakes, and its schema for editors.
//! * [`plan`]: the faults of one seed, drawn before the run.
//! * [`case`]: one run that is worth being kept, as a file.
//! * [`need`]: which situations are possible in a scenario.
//!
//! **Invariant:** nothing here runs, and no path is opened.

pub mod case;
pub mod expect;
pub mod faults;
pub mod need;
pub mod parse;
pub mod plan;
pub mod problem;
pub mod scenario;
pub mod schema;
pub mod workload;

pub use case::{CASE_VERSION, Case, CaseExpect, Recorded};
pub use expect::{Expect, RecoveryBounds, is_signature};
pub use faults::*;
pub use parse::case::{is_case, parse_case, parse_case_bytes};
pub use parse::settings::check_settings;
pub use parse::{SCENARIO_BYTES_MAX, parse_fault, parse_scenario, parse_scenario_bytes};
pub use plan::*;
pub use problem::{Problem, Problems};
pub use scenario::*;
pub use schema::{case_schema, scenario_schema};
pub use workload::*;
