use serde_json::{Value as Json, json};

use squall_system::{Model, model};

use super::{KeyDistribution, LargeValues, Mix, ModelRef, Pace};
use crate::parse::codec::{Section as _, ValueCodec};
use crate::parse::quantity::{write_duration, write_ppm};
use crate::parse::reader::Reader;
use crate::parse::source::{Node, Value};
use crate::schema::build::{int, one_of, reference, table};

/// The codec for `pace`: `{ closed = { think = ... } }` or `{ open = { every = ... } }`.
pub(crate) struct PaceCodec;

impl ValueCodec<Pace> for PaceCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Pace> {
        let table = reader.table_of(node, "`pace`", &["closed", "open"], ("S010", "pace"));
        let kind = reader.exactly_one(table, &["closed", "open"])?;
        let inner = table.get(kind)?;
        if kind == "closed" {
            let table = reader.table(inner, "`closed`", &["think"]);
            reader.required(table, "think", Reader::duration).map(|think| Pace::Closed { think })
        } else {
            let table = reader.table(inner, "`open`", &["every"]);
            let every = reader.required(table, "every", |r, n| r.duration_at_least(n, 1_000));
            every.map(|every| Pace::Open { every })
        }
    }

    fn write(&self, pace: &Pace) -> Option<Json> {
        Some(match *pace {
            Pace::Closed { think } => json!({ "closed": { "think": write_duration(think) } }),
            Pace::Open { every } => json!({ "open": { "every": write_duration(every) } }),
        })
    }

    fn schema(&self) -> Json {
        let closed = table(&["think"], [("think", reference("duration"))]);
        let open = table(&["every"], [("every", reference("duration"))]);
        json!({ "anyOf": [
            table(&["closed"], [("closed", closed)]),
            table(&["open"], [("open", open)]),
        ]})
    }
}

/// The codec for `distribution`: `uniform`, `zipf` or `{ hot = ... }`.
pub(crate) struct DistributionCodec;

impl ValueCodec<KeyDistribution> for DistributionCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<KeyDistribution> {
        if matches!(node.value, Value::Table(_)) {
            let table = reader.table(node, "`distribution`", &["hot"]);
            return reader.required(table, "hot", Reader::ppm).map(KeyDistribution::Hot);
        }
        let words = [("uniform", KeyDistribution::Uniform), ("zipf", KeyDistribution::Zipf)];
        reader.keyword(node, "distribution", &words)
    }

    fn write(&self, distribution: &KeyDistribution) -> Option<Json> {
        Some(match *distribution {
            KeyDistribution::Uniform => json!("uniform"),
            KeyDistribution::Zipf => json!("zipf"),
            KeyDistribution::Hot(share) => json!({ "hot": write_ppm(share) }),
        })
    }

    fn schema(&self) -> Json {
        let hot = table(&["hot"], [("hot", reference("chance"))]);
        json!({ "anyOf": [one_of(&["uniform", "zipf"]), hot] })
    }
}

/// The codec for `large-values`: `{ chance = ..., bytes = ... }`.
pub(crate) struct LargeValuesCodec;

impl ValueCodec<Option<LargeValues>> for LargeValuesCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Option<LargeValues>> {
        let keys = ["chance", "bytes"];
        let table = reader.table_of(node, "`large-values`", &keys, ("S010", "key"));
        let chance = reader.required(table, "chance", Reader::ppm);
        let bytes = reader.required(table, "bytes", |r, n| r.int32(n, 1..=1 << 20));
        Some(Some(LargeValues { probability: chance?, bytes: bytes? }))
    }

    fn write(&self, large: &Option<LargeValues>) -> Option<Json> {
        large.map(
            |LargeValues { probability: chance, bytes }| json!({ "chance": write_ppm(chance), "bytes": bytes }),
        )
    }

    fn schema(&self) -> Json {
        let bytes = int(1, 1 << 20, "The length of a large value, in bytes.");
        table(&["chance", "bytes"], [("chance", reference("chance")), ("bytes", bytes)])
    }
}

/// The codec for `model`: the name of a model, or `kv`.
pub(crate) struct ModelCodec;

/// The value of `model` that selects the plain key-value store.
const STORE: &str = "kv";

impl ValueCodec<Option<ModelRef>> for ModelCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Option<ModelRef>> {
        // Only the system under test knows its custom models, so the name is validated later.
        let name = reader.nonempty(node)?;
        Some((name != STORE).then(|| ModelRef::named(&name)))
    }

    fn write(&self, model: &Option<ModelRef>) -> Option<Json> {
        Some(model.as_ref().map_or(STORE, ModelRef::name).into())
    }

    /// Accepts any string, because users can register their own models.
    fn schema(&self) -> Json {
        json!({ "type": "string", "examples": model::all().map(Model::name).collect::<Vec<_>>() })
    }
}

/// The codec for `mix`, which requires at least one positive weight.
pub(crate) struct MixCodec;

impl ValueCodec<Mix> for MixCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Mix> {
        let before = reader.diagnostics.len();
        let table = reader.table_of(node, "`mix`", &Mix::keys(), ("S010", "operation"));
        let mix = Mix::read(reader, table);
        let sum = mix.get + mix.put + mix.delete + mix.cas + mix.append;
        if sum == 0 && reader.diagnostics.len() == before {
            let message = "all weights in `mix` are zero".to_owned();
            reader.error("S024", message, node.span, "expected at least one positive weight");
        }
        Some(mix)
    }

    fn write(&self, mix: &Mix) -> Option<Json> {
        Some(mix.document())
    }

    fn schema(&self) -> Json {
        Mix::schema()
    }
}
