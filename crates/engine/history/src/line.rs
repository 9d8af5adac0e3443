//! Parses operations and their IDs, which look the same in history files and in traces.

use bytes::Bytes;
use squall_system::{Op, OpKind};

use crate::client::ClientName;
pub use crate::client::{parse_canonical_number, parse_prefixed_number};
use crate::json::{FieldError, JsonFields};
use crate::operation::OpId;

/// Reads an operation ID from the `op` field.
pub fn parse_op_id_field(line: JsonFields<'_>) -> Result<OpId, FieldError> {
    line.parse_field("op", "an operation ID like \"c2.5\"", parse_op_id)
}

/// Reads a request from the fields `f`, `key`, `expect` and `in`. Returns `Ok(None)` if `f` names
/// an unknown kind of operation.
pub fn parse_op(line: JsonFields<'_>) -> Result<Option<Op>, FieldError> {
    let kind = OpKind::from_name(line.string("f")?);
    let key = line.bytes("key")?.into();
    let Some(kind) = kind else { return Ok(None) };

    let expect = if kind.takes_expected_value() { line.optional_bytes("expect")? } else { None };
    let value = if kind.takes_value() { line.bytes("in")?.into() } else { Bytes::new() };
    Ok(Some(kind.to_op(key, expect, value)))
}

/// Parses an operation ID such as `c2.5`.
#[must_use]
pub fn parse_op_id(text: &str) -> Option<OpId> {
    let (client, number) = text.split_once('.')?;
    Some(OpId { client: ClientName::parse(client)?, number: parse_canonical_number(number)? })
}
