//! Node settings in the subprocess protocol.
//!
//! A program declares its settings in its response to `describe`. All three keys are optional, and
//! durations are in nanoseconds:
//!
//! ```json
//! {"honors": ["election_timeout", "heartbeat_interval"],
//!  "fixed": {"pre_vote": false},
//!  "options": [{"key": "batch-size", "about": "Entries per message.", "type": "integer",
//!               "default": 64, "min": 1, "max": 1024, "per_node": true}]}
//! ```
//!
//! The `boot` request then contains every portable setting and the value of every declared option.

use serde::Deserialize;
use serde_json::{Value as Json, json};
use squall_system::options::{INT_OPTION_MAX, OptionKind, OptionValue, Options as _};
use squall_system::{
    NodeSettings, OptionSpec, PortableSettings, ReadMode, SettingsSupport, Support,
};

const PORTABLE: [&str; 7] = [
    "election_timeout",
    "heartbeat_interval",
    "pre_vote",
    "check_quorum",
    "snapshot_every",
    "catch_up_entries",
    "read_mode",
];

#[derive(Deserialize)]
struct Declaration {
    honors: Option<Vec<String>>,
    fixed: Option<serde_json::Map<String, Json>>,
    options: Option<Vec<DeclaredOption>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeclaredOption {
    key: String,
    about: String,
    #[serde(rename = "type")]
    kind: DeclaredType,
    default: Json,
    min: Option<u64>,
    max: Option<u64>,
    #[serde(default)]
    per_node: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum DeclaredType {
    Boolean,
    Integer,
    Duration,
}

/// Parses the node settings that a program declares in its response to `describe`. An error is a
/// phrase to be appended to the program's name.
///
/// The option declarations are leaked so that the contract can be `Copy`. This is harmless, because
/// each program is described only once.
pub(crate) fn parse_declaration(response: &Json) -> Result<SettingsSupport, String> {
    let mut declaration = Declaration::deserialize(response)
        .map_err(|error| format!("declares invalid settings: {error}"))?;
    let fixed = declaration.fixed.iter().flat_map(|fixed| fixed.keys());
    let mut names = declaration.honors.iter().flatten().chain(fixed);
    if let Some(name) = names.find(|name| !PORTABLE.contains(&name.as_str())) {
        let known = PORTABLE.join(", ");
        return Err(format!("declares the unknown setting `{name}`; expected one of {known}"));
    }
    let options = declaration.options.take().into_iter().flatten().map(DeclaredOption::into_spec);
    Ok(SettingsSupport {
        election_timeout: declaration.support("election_timeout", Json::as_u64)?,
        heartbeat_interval: declaration.support("heartbeat_interval", Json::as_u64)?,
        pre_vote: declaration.support("pre_vote", Json::as_bool)?,
        check_quorum: declaration.support("check_quorum", Json::as_bool)?,
        snapshot_every: declaration.support("snapshot_every", Json::as_u64)?,
        catch_up_entries: declaration.support("catch_up_entries", Json::as_u64)?,
        read_mode: declaration.support("read_mode", |mode| ReadMode::named(mode.as_str()?))?,
        options: options.collect::<Result<Vec<_>, _>>()?.leak(),
        profiles: &[],
    })
}

impl Declaration {
    fn support<T>(&self, name: &str, parse: fn(&Json) -> Option<T>) -> Result<Support<T>, String> {
        let is_honored = self.honors.iter().flatten().any(|honored| honored == name);
        match (is_honored, self.fixed.as_ref().and_then(|fixed| fixed.get(name))) {
            (true, Some(_)) => Err(format!("lists `{name}` in both `honors` and `fixed`")),
            (true, None) => Ok(Support::Honored),
            (false, Some(value)) => parse(value)
                .map(Support::Fixed)
                .ok_or_else(|| format!("declares the invalid value {value} for `{name}`")),
            (false, None) => Ok(Support::Unknown),
        }
    }
}

impl DeclaredOption {
    fn into_spec(self) -> Result<OptionSpec, String> {
        let DeclaredOption { key, about, kind, default, min, max, per_node } = self;
        if PortableSettings::FIELDS.iter().any(|field| field.key == key) {
            return Err(format!("declares the option `{key}`, which is a portable setting"));
        }
        let (min, max) = (min.unwrap_or(0), max.unwrap_or(INT_OPTION_MAX));
        let (kind, value) = match kind {
            DeclaredType::Boolean => (OptionKind::Flag, default.as_bool().map(OptionValue::Flag)),
            DeclaredType::Integer => {
                (OptionKind::Int(min, max), default.as_u64().map(OptionValue::Int))
            }
            DeclaredType::Duration => {
                (OptionKind::Duration(min), default.as_u64().map(OptionValue::Duration))
            }
        };
        let Some(default) = value.filter(|value| kind.is_valid_value(*value)) else {
            return Err(format!("declares the invalid default {default} for the option `{key}`"));
        };
        Ok(OptionSpec { key: key.leak(), about: about.leak(), kind, default, per_node })
    }
}

/// Adds the settings to the body of a `boot` request.
pub(crate) fn add_to_boot_request(
    settings: &NodeSettings,
    support: &SettingsSupport,
    boot: &mut Json,
) {
    for field in PortableSettings::FIELDS {
        boot[field.key.replace('-', "_")] = to_json((field.get)(&settings.portable));
    }
    boot["read_mode"] = settings.read_mode.name().into();
    boot["options"] = json!({});
    for option in support.options {
        let value =
            settings.options.get(option.key).filter(|value| option.kind.is_valid_value(*value));
        boot["options"][option.key] = to_json(value.unwrap_or(option.default));
    }
}

fn to_json(value: OptionValue) -> Json {
    match value {
        OptionValue::Flag(flag) => flag.into(),
        OptionValue::Int(number) | OptionValue::Duration(number) => number.into(),
        OptionValue::Limit(_) | OptionValue::Delay(_) => {
            unreachable!("no node setting has this type")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(key: &str, default: u64) -> Json {
        json!({ "key": key, "about": "A test.", "type": "integer", "default": default, "max": 9 })
    }

    #[test]
    fn boot_request_has_portable_settings_and_declared_options() {
        let support = parse_declaration(&json!({
            "honors": ["snapshot_every"],
            "fixed": { "pre_vote": false },
            "options": [option("batch-size", 4), option("window", 2)],
        }))
        .unwrap();
        let mut settings = NodeSettings::default();
        settings.portable.snapshot_every = 3;
        settings.options.set("window", OptionValue::Int(7));
        settings.options.set("other", OptionValue::Int(1));
        assert_eq!(support.unsupported(&settings), ["node.pre-vote", "node.other"]);

        let mut boot = json!({});
        add_to_boot_request(&settings, &support, &mut boot);
        assert_eq!([&boot["snapshot_every"], &boot["election_ticks"]], [3, 15]);
        assert_eq!(boot["options"], json!({ "batch-size": 4, "window": 7 }));
    }

    #[test]
    fn invalid_declarations_are_rejected() {
        for (response, expected) in [
            (json!({ "honors": ["prevote"] }), "unknown setting `prevote`"),
            (json!({ "honors": "pre_vote" }), "invalid settings"),
            (json!({ "fixed": { "pre_vote": 1 } }), "invalid value 1"),
            (json!({ "honors": ["pre_vote"], "fixed": { "pre_vote": true } }), "in both"),
            (json!({ "options": [option("window", 10)] }), "invalid default 10"),
            (json!({ "options": [option("tick", 1)] }), "is a portable setting"),
        ] {
            let error = parse_declaration(&response).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
