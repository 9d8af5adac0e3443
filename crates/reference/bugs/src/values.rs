//! Bugs that only appear with boundary values, such as empty values or very long keys.

use squall::InjectedBug;
use squall_system::{Op, Request};

use crate::InjectionPoint;
use crate::filter::NodeInput;

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "empty-value-deletes",
        description: "writing an empty value deletes the key",
        origin: "a common design error: using the empty value as a tombstone",
        trigger: "a client writes an empty value",
        expected: &["linearizable"],
        scenario: "boundary-values",
        max_seeds: 5,
        injection: InjectionPoint::Input(|_, input| {
            if let Some(op) = operation(input)
                && let Op::Put { key, value } = op
                && value.is_empty()
            {
                *op = Op::Delete { key: std::mem::take(key) };
            }
        }),
    },
    InjectedBug {
        id: "key-length-in-a-byte",
        description: "the key length is stored in one byte, so a 300-byte key is truncated to 44 bytes",
        origin: "a common overflow of a narrow length field",
        trigger: "a key is longer than 255 bytes",
        expected: &["linearizable", "durability"],
        scenario: "boundary-values",
        max_seeds: 5,
        injection: InjectionPoint::Input(|_, input| {
            if let Some(op) = operation(input) {
                let key = op.key().slice(..op.key().len() % 256);
                let expect = op.expected_value().flatten().cloned();
                *op = op.kind().to_op(key, expect, op.value().cloned().unwrap_or_default());
            }
        }),
    },
];

/// Returns the operation if `input` is a client request.
fn operation(input: &mut NodeInput) -> Option<&mut Op> {
    match input {
        NodeInput::Request { request: Request::Op { op, .. }, .. } => Some(op),
        _ => None,
    }
}
