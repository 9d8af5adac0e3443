//! The `needs` table of a case, which records what the runs with its bug had.
//!
//! A seed that passes is only evidence of a fix if it could have shown the bug. For example, a lost row
//! goes unnoticed once the server stops reporting its table. A case therefore lists the features of its
//! failing runs, and a seed that lacks one of them doesn't count:
//!
//! ```toml
//! needs = { events = ["raft.apply", "raft.role"], tables = ["users"], except = ["workload.sessions"] }
//! ```

pub(crate) mod derived;

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use squall_trace::{CheckCategory, CheckId};

use crate::expect::Expectation;
use crate::syntax::reader::Reader;
use crate::syntax::schema::{list, properties, table, text};
use crate::syntax::source::Node;

squall_system::named! {
    /// A kind of [`Feature`]. Its name is a key of the table `needs`.
    pub enum FeatureKind {
        /// A kind of Raft event that the system declares.
        Event = "events",
        /// The system's own `workload`, or a server's program `check`.
        Program = "programs",
        /// A line that a server's description forbids.
        Line = "lines",
        /// A table in a server's state, a field of one, or `TABLE.*` for any row.
        Table = "tables",
        /// An assertion that the workload evaluates, or the name of a server's forbidden line.
        Assertion = "assertions",
        /// A key that the workload calls.
        Key = "keys",
        /// A named log event or a `sometimes!` that occurs.
        Coverage = "coverage",
    }
}

/// Something that a system declares, or that happens in a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Feature {
    /// The kind of feature.
    pub kind: FeatureKind,
    /// The name of the feature, or the text of a line.
    pub name: String,
}

impl FeatureKind {
    /// Returns the feature of this kind that has the given `name`.
    pub fn of(self, name: impl Into<String>) -> Feature {
        Feature { kind: self, name: name.into() }
    }
}

/// The conditions under which a seed can show the bug of a case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The features that a seed must have. Of the keys, it only needs one.
    pub features: BTreeSet<Feature>,
    /// The names of the features, settings and faults that the bug doesn't need. The system must support
    /// every other setting and fault of the case.
    pub except: BTreeSet<String>,
}

impl Needs {
    /// The name among the events that any kind of event satisfies.
    pub const ANY_EVENT: &'static str = "raft-events";

    /// The name in `except` for everything that a system may not support, other than the faults that the
    /// case lists.
    pub const ANY_SETTING: &'static str = "*";

    /// The name of the system's own workload among the programs.
    pub const WORKLOAD: &'static str = "workload";

    /// The names of all programs.
    pub const PROGRAMS: [&'static str; 2] = [Self::WORKLOAD, "check"];

    /// Returns the tables and fields in which the bug of `expect` has shown. To lose a row, a table must
    /// have had one.
    #[must_use]
    pub fn tables_of(expect: &Expectation) -> Vec<Feature> {
        let mut tables = Vec::new();
        for bug in &expect.signatures {
            if let Some(name) = bug.location().filter(|name| !name.contains('*'))
                && let Some(CheckId::Convergence | CheckId::Durability) = bug.checks().next()
            {
                let rows = if bug.kind() == "row-lost" { ".*" } else { "" };
                tables.push(FeatureKind::Table.of(format!("{name}{rows}")));
            }
        }
        tables
    }

    /// Parses the table.
    pub(crate) fn read(reader: &mut Reader, node: &Node) -> Option<Needs> {
        let keys = [&FeatureKind::ALL.map(FeatureKind::name)[..], &["except"]].concat();
        let table = reader.table(node, "`needs`", &keys);
        let mut names = |key| reader.optional(table, key, |r, n| r.list(n, Reader::nonempty));

        let mut features = BTreeSet::new();
        for kind in FeatureKind::ALL {
            features.extend(names(kind.name()).into_iter().flatten().map(|name| kind.of(name)));
        }
        Some(Needs { features, except: names("except").into_iter().flatten().collect() })
    }

    /// Serializes the table, without its empty lists.
    pub(crate) fn document(&self) -> Json {
        let features = self.features.iter().map(|feature| (feature.kind.name(), &feature.name));
        let mut document = serde_json::Map::new();
        for (key, name) in features.chain(self.except.iter().map(|name| ("except", name))) {
            let names = document.entry(key).or_insert(json!([]));
            names.as_array_mut().expect("each value is a list").push(json!(name));
        }
        document.into()
    }

    /// Returns the JSON schema of the table.
    pub(crate) fn schema() -> Json {
        let mut fields = properties! {
            /// The features, settings and faults that the bug doesn't need.
            "except": list(text()),
        };
        fields.extend(FeatureKind::ALL.map(|kind| (kind.name(), list(text()))));
        table(&[], fields)
    }
}

impl Expectation {
    /// Returns `true` if only Raft events can reveal one of the failures that the test is about.
    #[doc(hidden)]
    #[must_use]
    pub fn is_found_in_raft_events(&self) -> bool {
        self.signatures.iter().any(|bug| {
            bug.checks().all(|check| match check.category() {
                CheckCategory::Protocol => true,
                CheckCategory::Divergence => check.awaited_by().is_none(),
                _ => check == CheckId::Resources,
            })
        })
    }
}
