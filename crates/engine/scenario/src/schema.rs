//! JSON schemas of scenario and case files, for completion and validation in editors.
//!
//! The schemas use draft-07, which TOML language servers support. They are weaker than the parser:
//! for example, they don't check that a node exists or that a range is ordered.

pub(crate) mod build;
mod case;
mod definitions;

use build::{described, list, one_of, one_or_more, table, text};
use serde_json::{Value, json};
use squall_system::options::OptionValue as Plain;
use squall_system::{OptionSpec, PortableSettings};
use squall_trace::CoveragePoint;

use crate::expect::expect_schema;
use crate::faults::{LinkOptions, fault_schema, swarm_schema};
use crate::parse::codec::{Section as _, ValueCodec};
use crate::parse::draw::DRAW_SECTIONS;
use crate::parse::settings::write_option;
use crate::scenario::{Budget, ClusterOptions, DiskOptions, Limits};
use crate::workload::{Workload, op_schema};
pub use case::case_schema;
use definitions::definitions;

const PROFILE: &str = "The behavior of the reference node: `correct`, or `raftexample` to imitate etcd's \
     raftexample as of 2018, which loses acknowledged writes.";

const SUT: &str =
    "The system under test. See `squall list systems`; the default is the first one listed.";

const DRAW: &str = "Options that each seed samples. An entry maps quoted key paths, such as \"cluster.nodes\", \
     to lists of values. With several keys, a seed uses the same index in every list.";

/// Returns the JSON Schema of scenario files for a system with the given system-specific `options`.
///
/// Without options, the schema accepts any additional key in `[node]`.
#[must_use]
pub fn scenario_schema(options: &[OptionSpec]) -> Value {
    let mut top = table(
        &["about"],
        [
            (
                "name",
                described(
                    text(),
                    "The scenario's name. Default: the file name without its extension.",
                ),
            ),
            (
                "about",
                described(text(), "A one- or two-sentence description of what the scenario tests."),
            ),
            ("profile", described(one_of(&["correct", "raftexample"]), PROFILE)),
            (
                "flaw",
                described(
                    text(),
                    "The id of a bug to inject into the system under test. See `squall list \
                         bugs`.",
                ),
            ),
            ("sut", described(text(), SUT)),
            ("cluster", ClusterOptions::schema()),
            ("node", PortableSettings::schema()),
            ("workload", Workload::schema()),
            (
                "op",
                list(
                    op_schema(),
                    "Scripted client operations. If there are any, they replace the random workload.",
                ),
            ),
            ("net", LinkOptions::network_schema()),
            ("disk", DiskOptions::schema()),
            ("budget", Budget::schema()),
            ("draw", draw()),
            (
                "swarm",
                list(
                    swarm_schema(),
                    "Random faults. Each seed samples its own schedule from these entries.",
                ),
            ),
            (
                "fault",
                list(
                    fault_schema(),
                    "Scripted faults, which start at a fixed time or on a trigger.",
                ),
            ),
            ("require", require()),
            ("limits", Limits::schema()),
            ("expect", expect_schema()),
            ("excuse", excuse()),
        ],
    );
    top["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    top["title"] = "Squall scenario".into();
    top["definitions"] = definitions();
    add_options(&mut top, options);
    top
}

/// Adds system-specific options to `[node]` and to the `setup` of restarts.
fn add_options(top: &mut Value, options: &[OptionSpec]) {
    let node = &mut top["properties"]["node"];
    node["additionalProperties"] = options.is_empty().into();
    for option in options {
        let mut schema = described(ValueCodec::<Plain>::schema(&option.kind), option.about);
        schema["default"] = write_option(option.default).into();
        node["properties"][option.key] = schema;
    }
    for list in ["fault", "swarm"] {
        let path = format!("/properties/{list}/items/properties/restart/properties/setup");
        let setup = top.pointer_mut(&path).expect("the schema of a restart has a setup");
        setup["additionalProperties"] = options.is_empty().into();
        for option in options.iter().filter(|option| option.per_node) {
            let values = one_or_more(ValueCodec::<Plain>::schema(&option.kind));
            setup["properties"][option.key] = described(values, option.about);
        }
    }
}

fn draw() -> Value {
    let sections = DRAW_SECTIONS.join("|");
    let entry = json!({
        "type": "object",
        "minProperties": 1,
        "patternProperties": {
            format!("^({sections})\\.[a-z0-9.-]+$"): { "type": "array", "minItems": 1 },
        },
        "additionalProperties": false,
    });
    list(entry, DRAW)
}

fn require() -> Value {
    let names: Vec<&str> = CoveragePoint::ALL.iter().map(|point| point.name()).collect();
    let situations = list(
        one_of(&names),
        "The coverage points that a sweep must reach. See `squall list coverage`.",
    );
    table(&[], [("situations", situations)])
}

fn excuse() -> Value {
    json!({
        "type": "object",
        "additionalProperties": { "type": "string", "minLength": 1 },
        "description": "Checks that a sweep need not exercise, each mapped to the reason. Violations of \
             these checks still fail the run.",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::sections::TOP_KEYS;
    use squall_system::OpKind;

    #[test]
    fn schema_keys_match_parser() {
        let schema = scenario_schema(&[]);
        let pairs: [(&str, &[&str], &[&str]); 2] = [
            ("", TOP_KEYS, &[]),
            ("/properties/op/items", &OpKind::NAMES, &["client", "at", "to"]),
        ];
        for (pointer, keys, more) in pairs {
            let properties = schema.pointer(&format!("{pointer}/properties")).unwrap();
            let mut found: Vec<&str> =
                properties.as_object().unwrap().keys().map(String::as_str).collect();
            let mut known = [keys, more].concat();
            found.sort_unstable();
            known.sort_unstable();
            assert_eq!(found, known, "{pointer}");
        }
    }
}
