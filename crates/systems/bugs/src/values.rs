//! Bugs that only appear with boundary values, such as empty values or very long keys.

use squall_system::{Op, Request};

use crate::Plant;
use crate::planted::Input;
use squall::InjectedBug;

pub(crate) static FLAWS: &[InjectedBug<Plant>] = &[
    InjectedBug {
        id: "empty-value-deletes",
        about: "a key to which an empty value is written counts as deleted",
        origin: "common: a tombstone that is an empty value",
        trigger: "a client writes an empty value",
        expected: &["linearizable"],
        scenario: "bounds",
        max_seeds: 5,
        injection: Plant::Input(|_, input| {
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
        about: "the length of a key is stored in one byte, so a key of 300 bytes loses all but its first 44",
        origin: "common: a length field that is too narrow",
        trigger: "a key is longer than 255 bytes",
        expected: &["linearizable", "durability"],
        scenario: "bounds",
        max_seeds: 5,
        injection: Plant::Input(|_, input| {
            if let Some(op) = operation(input) {
                let key = op.key().slice(..op.key().len() % 256);
                let expect = op.expect().flatten().cloned();
                *op = op.kind().op(key, expect, op.value().cloned().unwrap_or_default());
            }
        }),
    },
];

/// Returns the operation if `input` is a client request.
fn operation(input: &mut Input) -> Option<&mut Op> {
    match input {
        Input::Request { request: Request::Op { op, .. }, .. } => Some(op),
        _ => None,
    }
}
