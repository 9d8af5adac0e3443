//! Parsing and resolution of `[[draw]]` entries, which let each seed sample scenario options.
//!
//! An entry maps one or more keys to value lists of equal length. A seed picks one index per entry
//! and uses the value at that index for all of the entry's keys.
//!
//! The parser checks that each choice yields a valid scenario on its own, and that the smallest
//! cluster that can be drawn has every node that the scenario names. If a seed's choices in two
//! entries conflict in another way, the later choice is skipped.

use serde_json::{Map, Number, Value as Json};
use squall_system::options::OptionValue;
use squall_system::{NodeSet, SettingsSupport};

use super::overrides;
use super::sections::{TOP_KEYS, check_setups, entries, scenario};
use crate::diagnostic::quoted;
use crate::faults::FaultDistribution;
use crate::scenario::{SampledOptions, Scenario, key_paths_overlap};
use crate::syntax::codec::Section;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::settings::{read_option, write_option};
use crate::syntax::source::{Field, Node, Span, Value};

/// The scenario sections whose keys a `[[draw]]` table may randomize.
pub(crate) const DRAW_SECTIONS: &[&str] =
    &["cluster", "node", "workload", "net", "disk", "allow", "limits"];

/// The key for the number of [harsh](SampledOptions::harsh) choices.
const HARSH: &str = "harsh";

/// The factor by which a value must be below an option's default to count as a small limit. A value
/// that is closer, such as format 1 instead of 2, is just another mode.
const SMALL_LIMIT_FACTOR: u64 = 4;

/// The keys of a `[[draw]]` entry, each with its list of values.
type ValueLists<'a> = Vec<(&'a Field, &'a [Node])>;

/// Restricts each `[[draw]]` table to the choices that agree with the `--set` flags, which must
/// already have been applied to `root`.
///
/// The keys of a table depend on each other. For example, a table may turn off clock errors
/// whenever it draws lease reads, and `--set workload.read=lease` should then do the same. The
/// overridden keys are removed from the table, and the first remaining choice supplies the base
/// values of the other keys. A table is left unchanged if none of its choices agrees.
pub(super) fn restrict_to_overrides(root: &mut Node, flags: &[(String, String)]) {
    if flags.is_empty() {
        return;
    }

    let overridden: Vec<_> = flags.iter().map(|(key, _)| key).collect();
    // Invalid tables are reported later, by `draws`.
    let reader = &mut Reader::new();
    let tables = root.get("draw").map_or(&[][..], Node::items).to_vec();
    for (position, table) in tables.iter().enumerate() {
        let lists = value_lists(reader, table).unwrap_or_default();
        let is_overlapped =
            |key: &Field| overridden.iter().any(|flag| key_paths_overlap(flag, &key.name));
        let (fixed, free): (ValueLists<'_>, ValueLists<'_>) =
            lists.into_iter().partition(|(key, _)| is_overlapped(key));
        let is_partly_overridden = fixed.iter().any(|(key, _)| !overridden.contains(&&key.name));
        if fixed.is_empty() || free.is_empty() || is_partly_overridden {
            continue;
        }

        let mut choices: Vec<usize> = (0..fixed[0].1.len()).collect();
        for (key, values) in &fixed {
            let given = key.name.split('.').try_fold(&*root, Node::get);
            choices.retain(|nth| {
                given.is_some_and(|given| json(&given.value) == json(&values[*nth].value))
            });
        }
        let Some(&first) = choices.first() else { continue };

        let mut fields = Vec::new();
        for (key, values) in free {
            overrides::put(reader, root, &key.name, key.span, values[first].clone());
            let mut field = key.clone();
            field.node.value =
                Value::List(choices.iter().map(|nth| values[*nth].clone()).collect());
            fields.push(field);
        }
        if let Some(harsh) = table.fields().iter().find(|field| field.name == HARSH) {
            let total = fixed[0].1.len();
            let Some(count) = harsh_count(reader, table, total) else { continue };
            let remaining = choices.iter().filter(|nth| **nth >= total - count).count();
            let mut field = harsh.clone();
            field.node.value = Value::Int(remaining as i128);
            fields.push(field);
        }

        let restricted = Node { span: table.span, value: Value::Table(fields) };
        overrides::put(reader, root, &format!("draw.{position}"), table.span, restricted);
    }
}

/// Parses the number of harsh choices in a `[[draw]]` table that has `total` choices.
fn harsh_count(reader: &mut Reader, table: &Node, total: usize) -> Option<usize> {
    let Some(count) = table.get(HARSH) else { return Some(0) };
    reader.int(count, 0..=total as u64).map(|count| count as usize)
}

/// Parses the `[[draw]]` tables of an otherwise valid scenario. A table is dropped if it still has
/// an overridden key after [`restrict_to_overrides`].
pub(super) fn draws(
    reader: &mut Reader,
    root: &Node,
    stem: &str,
    flags: &[(String, String)],
) -> Vec<SampledOptions> {
    let top = reader.table(root, "the scenario", TOP_KEYS);
    let draws = entries(reader, top, "draw", |reader, entry, _| {
        let lines = value_lists(reader, entry)?;
        let keys = lines.iter().map(|(key, _)| key.name.clone()).collect();
        let choices: Vec<_> =
            (0..lines[0].1.len()).map(|nth| choice(reader, &lines, nth)).collect();
        let harsh = harsh_count(reader, entry, choices.len())?;
        let draw =
            SampledOptions { keys, choices: choices.into_iter().collect::<Option<_>>()?, harsh };

        if flags.iter().any(|(key, _)| draw.affects_key(key)) {
            return None;
        }
        validate_choices(reader, root, stem, &lines);
        Some(draw)
    });

    if reader.diagnostics.is_empty() {
        let tables = root.get("draw").map_or(&[][..], Node::items).iter();
        let mut smallest: ValueLists<'_> = tables.flat_map(smallest_cluster).collect();
        smallest.retain(|(key, _)| draws.iter().any(|draw| draw.keys.contains(&key.name)));
        if smallest.len() > 1 {
            validate_choices(reader, root, stem, &smallest);
        }
    }
    draws
}

/// Returns the choice in a valid `[[draw]]` table that makes the cluster smallest, restricted to the
/// keys that set its size.
fn smallest_cluster(entry: &Node) -> ValueLists<'_> {
    let is_size = |key: &&Field| {
        ["cluster.nodes", "cluster.learners", "cluster.spares"].contains(&&*key.name)
    };
    let keys = entry.fields().iter().filter(is_size);
    let size = |nth: &usize| {
        keys.clone().filter_map(|key| json(&key.node.items()[*nth].value)?.as_u64()).sum::<u64>()
    };
    let count = keys.clone().next().map_or(0, |key| key.node.items().len());
    let nth = (0..count).min_by_key(size).unwrap_or(0);
    keys.map(|key| (key, &key.node.items()[nth..=nth])).collect()
}

/// Returns `true` if `path` is a key path that a `[[draw]]` table may contain.
fn can_be_drawn(path: &str) -> bool {
    let Some((section, _)) = path.split_once('.') else { return false };
    DRAW_SECTIONS.contains(&section) && !path.ends_with('.') && !key_paths_overlap(path, "net.link")
}

/// Checks that a `[[draw]]` table has valid keys and value lists of equal length, and returns the
/// lists sorted by key.
fn value_lists<'a>(reader: &mut Reader, entry: &'a Node) -> Option<ValueLists<'a>> {
    let Value::Table(fields) = &entry.value else {
        return reader.wrong_type(entry, "a table");
    };

    let mut lines = ValueLists::new();
    for field in fields.iter().filter(|field| field.name != HARSH) {
        if !can_be_drawn(&field.name) {
            let message = format!("`{}` cannot be used in [[draw]]", field.name);
            let help = format!(
                "expected a quoted key path such as \"cluster.nodes\" in one of the \
                     sections {}",
                quoted(DRAW_SECTIONS)
            );
            reader.error("S031", message, field.span, "").help = Some(help);
            return None;
        }

        match &field.node.value {
            Value::List(values) if !values.is_empty() => lines.push((field, values)),
            Value::List(_) => {
                let message = format!("`{}` has no values to choose from", field.name);
                return reader.reject("S024", message, field.node.span, "");
            }
            _ => return reader.wrong_type(&field.node, "a list of values"),
        }
    }

    // Sort, because the order of keys in a table is not significant.
    lines.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
    let Some(((first, values), rest)) = lines.split_first() else {
        return reader.reject("S031", "this [[draw]] entry has no keys", entry.span, "");
    };

    if let Some((other, other_values)) =
        rest.iter().find(|(_, other_values)| other_values.len() != values.len())
    {
        let message = format!(
            "`{}` and `{}` have different numbers of values ({} and {})",
            first.name,
            other.name,
            values.len(),
            other_values.len()
        );
        let label = "all lists in an entry must have the same length";
        return reader.reject("S031", message, other.node.span, label);
    }
    Some(lines)
}

fn choice(reader: &mut Reader, lines: &ValueLists<'_>, nth: usize) -> Option<Vec<Json>> {
    let expected = "a string, number, boolean, list or table";
    let nodes = lines.iter().map(|(_, values)| &values[nth]);
    nodes.map(|node| json(&node.value).or_else(|| reader.wrong_type(node, expected))).collect()
}

/// Checks that each alternative in a `[[draw]]` table yields a valid scenario. For each invalid
/// alternative, reports its first error at the alternative's location.
fn validate_choices(reader: &mut Reader, root: &Node, stem: &str, lines: &ValueLists<'_>) {
    const HELP: &str = "each [[draw]] entry is checked on its own, so keys that depend on each other \
        belong in the same entry";

    let has_other_tables = root.get("draw").is_some_and(|tables| tables.items().len() > 1);
    let mut checked = Vec::new();
    for nth in 0..lines[0].1.len() {
        // A list repeats a value to make it likelier.
        let choice = Vec::from_iter(lines.iter().map(|(_, values)| json(&values[nth].value)));
        if checked.contains(&choice) {
            continue;
        }
        checked.push(choice);

        let mut tree = affected_by(lines, root);
        let mut scratch = Reader::new();
        for (key, values) in lines {
            overrides::put(&mut scratch, &mut tree, &key.name, key.span, values[nth].clone());
        }
        let _ = scenario(&mut scratch, &tree, stem);
        let Some(diagnostic) = scratch.diagnostics.first() else { continue };

        let is_culprit = |span: &Span| {
            span.source == diagnostic.source
                && (span.start..span.end).contains(&diagnostic.span.start)
        };
        let mut spans = lines.iter().map(|(_, values)| values[nth].span);
        let span = spans.find(is_culprit).unwrap_or(lines[0].1[nth].span);

        let message =
            format!("drawing this value makes the scenario invalid: {}", diagnostic.message);
        let error = reader.error(diagnostic.code, message, span, diagnostic.label.clone());
        error.help.clone_from(&diagnostic.help);
        if error.help.is_none() && has_other_tables {
            error.help = Some(HELP.to_owned());
        }
    }
}

/// Returns a copy of a valid scenario without the parts that a choice of `lines` cannot
/// invalidate.
///
/// A `[[swarm]]` entry depends on the cluster, because it may name nodes and clients.
/// A random restart also depends on the settings that it changes.
fn affected_by(lines: &ValueLists<'_>, root: &Node) -> Node {
    let changes_cluster = lines.iter().any(|(key, _)| key.name.starts_with("cluster."));
    let is_affected = |entry: &&Node| changes_cluster || entry.get("restart").is_some();

    let copy = |field: &Field| {
        if field.name != "swarm" {
            return field.clone();
        }
        let entries = field.node.items().iter().filter(is_affected);
        let node = Node { span: field.node.span, value: Value::List(entries.cloned().collect()) };
        Field { name: field.name.clone(), span: field.span, node }
    };

    let fields = root.fields().iter().filter(|field| field.name != "draw").map(copy);
    Node { span: root.span, value: Value::Table(fields.collect()) }
}

fn json(value: &Value) -> Option<Json> {
    Some(match value {
        Value::String(text) => text.as_str().into(),
        Value::Int(number) => Json::Number(number.to_string().parse::<Number>().ok()?),
        Value::Decimal(digits) => Json::Number(digits.parse::<Number>().ok()?),
        Value::Bool(value) => (*value).into(),
        Value::List(items) => items.iter().map(|item| json(&item.value)).collect::<Option<_>>()?,
        Value::Table(fields) => {
            let fields =
                fields.iter().map(|field| Some((field.name.clone(), json(&field.node.value)?)));
            Json::Object(fields.collect::<Option<Map<_, _>>>()?)
        }
        Value::Other(_) => return None,
    })
}

impl Scenario {
    /// If the scenario has `sample-options = true`, replaces that key with a `[[draw]]` entry for
    /// each option in `support` that the scenario neither sets nor draws.
    ///
    /// Each entry lists the option's [sampled values](squall_system::OptionSpec::sampled_values),
    /// with the default given double weight if there are more than two values. Small limits
    /// are its [harsh](SampledOptions::harsh) choices. Random `restart`
    /// faults get the same choices for every setting that has its own `[[draw]]` entry and may
    /// differ between nodes.
    ///
    /// In any scenario, a `[[swarm]]` entry that waits for any storage call becomes one entry for each
    /// of the `methods`. If there are none, `sample-options` removes the entry. Without that key, its
    /// faults are reported as unsupported.
    pub fn add_declared_options(&mut self, support: &SettingsSupport, methods: &[&str]) {
        if self.sampler.is_some() {
            return;
        }
        if self.sample_options || !methods.is_empty() {
            let entries = std::mem::take(&mut self.swarm).into_iter();
            self.swarm = entries.flat_map(|entry| entry.for_each_method(methods)).collect();
        }
        if !std::mem::take(&mut self.sample_options) {
            return;
        }

        let mut per_node: Vec<(String, Vec<OptionValue>)> = Vec::new();
        for draw in &self.draws {
            let [path] = &draw.keys[..] else { continue };
            let Some(key) = path.strip_prefix("node.") else { continue };
            let plain = |choice: &Vec<Json>| {
                let flag = choice[0].as_bool().map(OptionValue::Flag);
                flag.or(choice[0].as_u64().map(OptionValue::Int))
            };
            // These two settings constrain each other, so a restart can't vary them independently.
            if !["election-ticks", "heartbeat-ticks"].contains(&key) {
                per_node.push((key.to_owned(), draw.choices.iter().filter_map(plain).collect()));
            }
        }

        for option in support.options {
            let path = format!("node.{}", option.key);
            let is_given = self.system_options.get(option.key).is_some()
                || self.draws.iter().any(|draw| draw.affects_key(&path));
            let mut values = option.sampled_values();
            if is_given || values.len() == 1 {
                continue;
            }

            if values.len() > 2 {
                values.insert(0, option.default);
            }

            // With every limit small at once, a cluster gets little done. The harsh choices therefore
            // include one other value.
            values.sort_by_key(|value| is_small_limit(*value, option.default));
            let small =
                values.iter().filter(|value| is_small_limit(**value, option.default)).count();
            let harsh = if small > 0 { small + 1 } else { 0 };

            let choices = values.iter().filter_map(|value| Some(vec![write_option(*value)?]));
            self.draws.push(SampledOptions { keys: vec![path], choices: choices.collect(), harsh });
            per_node.push((option.key.to_owned(), values));
        }

        per_node.retain(|(key, values)| {
            !values.is_empty() && values.iter().all(|value| support.can_change(key, *value))
        });
        for generator in &mut self.swarm {
            if let FaultDistribution::Restart { setup, .. } = &mut generator.fault {
                setup.add_missing(&per_node);
            }
        }
    }

    /// Returns one scenario for each alternative of each `[[draw]]` table, with only that
    /// alternative applied.
    pub fn sampled_variants(&self) -> impl Iterator<Item = Scenario> {
        self.draws.iter().flat_map(|draw| {
            (0..draw.choices.len()).map(|choice| {
                let alone = Scenario { draws: vec![draw.clone()], ..self.clone() };
                alone.resolve_sampled_options(|_, _| choice).0
            })
        })
    }

    /// Resolves the `[[draw]]` entries. Returns the resulting scenario and the applied choices as
    /// `key=value` strings.
    ///
    /// `pick` receives the index of an entry and its number of choices, and returns the index of a
    /// choice. A choice that conflicts with earlier ones is skipped.
    pub fn resolve_sampled_options(
        &self,
        mut pick: impl FnMut(usize, usize) -> usize,
    ) -> (Scenario, Vec<String>) {
        if self.draws.is_empty() {
            return (self.clone(), Vec::new());
        }

        let picked: Vec<(&SampledOptions, usize)> = (self.draws.iter().enumerate())
            .map(|(entry, draw)| (draw, pick(entry, draw.choices.len())))
            .collect();
        if let Some(scenario) = self.with_choices(&picked) {
            return (scenario, describe_choices(&picked));
        }

        let mut applied = Vec::new();
        for choice in picked {
            applied.push(choice);
            if self.with_choices(&applied).is_none() {
                applied.pop();
            }
        }
        let scenario = self.with_choices(&applied).expect("only valid choices were applied");
        (scenario, describe_choices(&applied))
    }

    /// Returns this scenario with one choice of each given `[[draw]]` entry applied, or `None` if
    /// the choices conflict.
    fn with_choices(&self, choices: &[(&SampledOptions, usize)]) -> Option<Scenario> {
        let mut scenario = Scenario { draws: Vec::new(), ..self.clone() };
        for (draw, choice) in choices {
            for (key, value) in draw.keys.iter().zip(&draw.choices[*choice]) {
                scenario.set_option(key, value)?;
            }
        }

        let mut reader = Reader::new();
        check_setups(&mut reader, Table::absent("the scenario"), &scenario);
        let is_valid = reader.diagnostics.is_empty()
            && scenario.cluster.total_nodes() <= NodeSet::MAX
            && scenario.node.heartbeat_ticks < scenario.node.election_ticks;
        is_valid.then_some(scenario)
    }

    /// Sets the option at `path`, such as `net.loss`. Returns `None` if the value is invalid.
    fn set_option(&mut self, path: &str, value: &Json) -> Option<()> {
        match path.split_once('.')? {
            ("cluster", key) => set_key(&mut self.cluster, key, value),
            ("workload", key) => set_key(&mut self.workload, key, value),
            ("net", key) => set_key(&mut self.net, key, value),
            ("disk", key) => set_key(&mut self.disk, key, value),
            ("allow", key) => set_key(&mut self.allow, key, value),
            ("limits", key) => set_key(&mut self.limits, key, value),
            (_, key) => set_key(&mut self.node, key, value).or_else(|| {
                let value = read_option(&mut Reader::new(), &node(value))?;
                self.system_options.set(key, value);
                Some(())
            }),
        }
    }
}

fn is_small_limit(value: OptionValue, default: OptionValue) -> bool {
    let (OptionValue::Int(value), OptionValue::Int(default)) = (value, default) else {
        return false;
    };
    value < default / SMALL_LIMIT_FACTOR
}

/// Formats one choice of each given `[[draw]]` entry as `key=value` strings.
fn describe_choices(choices: &[(&SampledOptions, usize)]) -> Vec<String> {
    choices.iter().flat_map(|(draw, choice)| draw.describe_choice(*choice)).collect()
}

/// Sets the key of `section` at `path`, or a part of that key's value if the path continues.
fn set_key<S: Section>(section: &mut S, path: &str, value: &Json) -> Option<()> {
    let mut keys = path.split('.');
    let key = keys.next()?;
    let entry = S::entries().into_iter().find(|entry| entry.key() == key)?;

    // An entry can only parse a whole value, so replace the part in its serialized form.
    let mut whole = if key == path { Json::Null } else { entry.write(section).unwrap_or_default() };
    let mut part = &mut whole;
    for key in keys {
        if !part.is_object() && !part.is_null() {
            return None;
        }
        part = &mut part[key];
    }
    *part = value.clone();

    let mut reader = Reader::new();
    entry.read(&mut reader, &node(&whole), section);
    reader.diagnostics.is_empty().then_some(())
}

/// The inverse of [`json`]. The result has no location.
fn node(value: &Json) -> Node {
    let span = Span { source: 0, start: 0, end: 0 };
    let field = |(name, value): (&String, _)| Field { name: name.clone(), span, node: node(value) };
    let value = match value {
        Json::Null => Value::Other("null"),
        Json::Bool(flag) => Value::Bool(*flag),
        Json::Number(number) => {
            number.as_i128().map_or_else(|| Value::Decimal(number.to_string()), Value::Int)
        }
        Json::String(text) => Value::String(text.clone()),
        Json::Array(items) => Value::List(items.iter().map(node).collect()),
        Json::Object(fields) => Value::Table(fields.iter().map(field).collect()),
    };
    Node { span, value }
}

/// Serializes the `[[draw]]` entries.
pub(super) fn document(draws: &[SampledOptions]) -> Json {
    let entry = |draw: &SampledOptions| {
        let column = |nth: usize| draw.choices.iter().map(|choice| choice[nth].clone()).collect();
        let fields = draw.keys.iter().enumerate().map(|(nth, key)| (key.clone(), column(nth)));
        let harsh = (draw.harsh > 0).then(|| (HARSH.to_owned(), draw.harsh.into()));
        Json::Object(fields.chain(harsh).collect())
    };
    draws.iter().map(entry).collect()
}
