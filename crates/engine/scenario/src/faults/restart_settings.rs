//! The `setup` field of a `restart` fault: the settings that a node restarts with.

use std::borrow::Cow;

use serde_json::{Value as Json, json};
use squall_environment::RngStream;
use squall_system::options::{OptionField, OptionValue, Options as _};
use squall_system::{ConfigOverrides, NodeSet, PortableSettings, ReadMode};

use super::field::FaultField;
use crate::syntax::codec::ValueCodec;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    described, int, one_or_more, properties, reference, table as table_of,
};
use crate::syntax::settings::{cannot_change, check_ticks, open_table, read_option, write_option};
use crate::syntax::source::Span;

/// The candidate values for each node setting that a `restart` fault changes. Each restart picks
/// one value per setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartSettingChoices(pub Vec<(Cow<'static, str>, Vec<OptionValue>)>);

/// The order in which restart settings are sampled and recorded. Settings that are not listed
/// follow in alphabetical order.
///
/// This is part of the trace format: changing it would change the run that an existing seed
/// produces.
const SAMPLING_ORDER: [&str; 10] = [
    "snapshot-every",
    "catch-up-entries",
    "segment-bytes",
    "pre-vote",
    "forward",
    "check-quorum",
    "election-ticks",
    "heartbeat-ticks",
    "uncommitted-bytes-max",
    "format",
];

fn sampling_position(key: &str) -> usize {
    SAMPLING_ORDER.iter().position(|known| *known == key).unwrap_or(usize::MAX)
}

const MEMBERS: &str = "Overrides the voters recorded in the log, for this restart only. Use it to recover a \
     cluster that has permanently lost its quorum. Data held only by the other nodes is lost.";

/// The key that sets the tick length. Of the settings common to all systems, this is the only one
/// that must be the same on all nodes.
pub(crate) const TICK: &str = "tick";

/// Returns the portable (system-independent) node settings that a restart can change.
fn fields() -> impl Iterator<Item = &'static OptionField<PortableSettings>> {
    PortableSettings::FIELDS.iter().filter(|field| field.key != TICK)
}

impl RestartSettingChoices {
    /// Picks one value per setting. `choose` receives the number of candidates and returns an
    /// index.
    pub fn choose(&self, mut choose: impl FnMut(usize) -> usize) -> ConfigOverrides {
        ConfigOverrides(
            self.0
                .iter()
                .map(|(key, values)| (key.clone(), values[choose(values.len())]))
                .collect(),
        )
    }

    /// Adds the candidate values in `settings`, skipping settings that already have candidates.
    pub(crate) fn add_missing(&mut self, settings: &[(String, Vec<OptionValue>)]) {
        for (key, values) in settings {
            if self.0.iter().all(|(known, _)| known != key) {
                self.0.push((key.clone().into(), values.clone()));
            }
        }
        self.0.sort_by_key(|(key, _)| (sampling_position(key), key.clone()));
    }

    /// Reports an error if some combination of the candidate values is invalid in a scenario with
    /// the settings `node` and the read mode `read`.
    pub(crate) fn check(
        &self,
        reader: &mut Reader,
        node: &PortableSettings,
        read: ReadMode,
        span: Span,
    ) {
        let choices_for = |key: &'static str| self.0.iter().filter(move |(known, _)| known == key);
        let ticks = |key, default: u32| {
            let values = choices_for(key).flat_map(|(_, values)| values).map(|value| match value {
                OptionValue::Int(ticks) => *ticks,
                _ => u64::from(default),
            });
            let values: Vec<u64> = values.collect();
            if values.is_empty() { vec![default.into()] } else { values }
        };

        let elections = ticks("election-ticks", node.election_ticks).into_iter().min();
        let heartbeats = ticks("heartbeat-ticks", node.heartbeat_ticks).into_iter().max();
        // If the restart changes neither setting, a conflict is reported for the [node] table.
        let changes_ticks =
            choices_for("election-ticks").chain(choices_for("heartbeat-ticks")).next().is_some();
        if changes_ticks && let (Some(election), Some(heartbeat)) = (elections, heartbeats) {
            check_ticks(reader, election, heartbeat, span);
        }

        if read == ReadMode::Lease && choices_for("election-ticks").next().is_some() {
            let message = "lease reads require the same `election-ticks` on all nodes";
            let label = "this restart changes `election-ticks` on only some nodes";
            reader.error("S018", message, span, label);
        }
    }
}

impl From<&ConfigOverrides> for RestartSettingChoices {
    /// Converts fixed settings to choices that have a single candidate per setting.
    fn from(setup: &ConfigOverrides) -> Self {
        RestartSettingChoices(
            setup.0.iter().map(|(key, value)| (key.clone(), vec![*value])).collect(),
        )
    }
}

impl FaultField for ConfigOverrides {
    type Range = RestartSettingChoices;
    type One = ConfigOverrides;
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&["setup"], &["setup"]];

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        let options = fields().map(|field| {
            let values = one_or_more(ValueCodec::<OptionValue>::schema(&field.kind));
            (field.key, described(values, field.description))
        });
        let members = described(one_or_more(reference("node")), MEMBERS);
        let release = "The release to restart with, for a system that provides two: 1 for the old \
            release or 2 for the new one.";
        let options = options.chain([
            (ConfigOverrides::RELEASE_KEY, described(int(1, 2), release)),
            (ConfigOverrides::MEMBERS_KEY, members),
        ]);

        properties! {
            /// The node settings that apply after the restart. If a setting has a list of values,
            /// one is chosen at random.
            "setup": table_of(&[], options),
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<RestartSettingChoices> {
        let node = reader.required(table, "setup", |_, node| Some(node.clone()))?;
        let known = fields()
            .map(|field| field.key)
            .chain([ConfigOverrides::RELEASE_KEY, ConfigOverrides::MEMBERS_KEY]);
        let (table, others) = open_table(reader, &node, "`setup`", &known.collect::<Vec<_>>());

        let choices = fields().filter_map(|field| {
            let values = |r: &mut Reader, n: &_| r.nonempty_list(n, |r, n| field.kind.read(r, n));
            Some((Cow::from(field.key), reader.optional(table, field.key, values)?))
        });
        let mut choices: Vec<_> = choices.collect();
        for field in others {
            if field.name == TICK {
                cannot_change(reader, field);
            } else if let Some(values) = reader.nonempty_list(&field.node, read_option) {
                choices.push((field.name.clone().into(), values));
            }
        }
        choices.sort_by_key(|(key, _)| sampling_position(key));

        let release = reader.optional(table, ConfigOverrides::RELEASE_KEY, |r, n| r.int(n, 1..=2));
        if let Some(release) = release {
            choices.push((ConfigOverrides::RELEASE_KEY.into(), vec![OptionValue::Int(release)]));
        }

        let node_ids = |r: &mut Reader, n: &_| r.nonempty_list(n, Reader::node_id);
        if let Some(ids) = reader.optional(table, ConfigOverrides::MEMBERS_KEY, node_ids) {
            let members = OptionValue::Int(NodeSet::from_iter(ids).bits());
            choices.push((ConfigOverrides::MEMBERS_KEY.into(), vec![members]));
        }

        Some(RestartSettingChoices(choices))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<ConfigOverrides> {
        let choices = ConfigOverrides::read_range(reader, table)?;
        if choices.0.iter().any(|(_, values)| values.is_empty()) {
            return None;
        }
        Some(choices.choose(|_| 0))
    }

    fn write_range(setup: &RestartSettingChoices, table: &mut Json) {
        table["setup"] = json!({});
        for (key, values) in &setup.0 {
            let key = key.as_ref();
            table["setup"][key] = match (key, &values[..]) {
                (ConfigOverrides::MEMBERS_KEY, [OptionValue::Int(bits)]) => {
                    NodeSet::from_bits(*bits).iter().map(|id| format!("n{id}")).collect()
                }
                (ConfigOverrides::RELEASE_KEY, [OptionValue::Int(release)]) => (*release).into(),
                _ => values.iter().copied().filter_map(write_option).collect(),
            };
        }
    }

    fn write(setup: &ConfigOverrides, table: &mut Json) {
        ConfigOverrides::write_range(&RestartSettingChoices::from(setup), table);
    }

    fn draw(setup: &RestartSettingChoices, stream: &mut RngStream) -> ConfigOverrides {
        setup.choose(|count| stream.uniform_below(count as u64) as usize)
    }
}
