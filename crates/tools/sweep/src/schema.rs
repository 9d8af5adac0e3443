//! The JSON Schema of a sweep summary.

use schemars::generate::SchemaSettings;
use serde_json::Value;

use crate::summary::SweepSummary;

/// Returns the JSON Schema of a [`Summary`], which is the last line of
/// `squall sweep --format json`.
#[must_use]
pub fn summary_schema() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let mut schema = settings.into_generator().into_root_schema_for::<SweepSummary>().to_value();
    schema["title"] = "Squall sweep summary".into();
    schema
}
