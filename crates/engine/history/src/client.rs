//! The IDs and names of clients.
//!
//! The built-in clients `c1`, `c2` and so on have their numbers as IDs. The clients of a system's own
//! workload, `w1`, `w2` and so on, have a much higher range. An ID therefore shows which check
//! judges the operation, and shrinking can remove built-in clients without renumbering the workload's.

use std::fmt;

use squall_system::ClientId;

/// The most clients that a workload may have.
pub const MAX_WORKLOAD_CLIENTS: u64 = 64;

/// The ID before that of `w1`. It leaves room for the process numbers of an imported history.
const WORKLOAD_BASE: ClientId = 1 << 23;

/// The [slot] before that of `w1`.
const WORKLOAD_SLOT_BASE: u64 = 128;

/// Returns the ID of the workload's client with this `number`, which starts at 1.
#[must_use]
pub fn workload_client(number: u64) -> ClientId {
    WORKLOAD_BASE + number
}

/// Returns the number of a workload's client, such as 2 for `w2`, or `None` for any other client.
#[inline]
#[must_use]
pub fn workload_number(client: ClientId) -> Option<u64> {
    let number = client.wrapping_sub(WORKLOAD_BASE);
    (1..=MAX_WORKLOAD_CLIENTS).contains(&number).then_some(number)
}

/// Returns a small number that is unique to `client`, for use as an index into a table.
///
/// The workload's clients get the slots after that of `c128`, and any further built-in clients follow.
#[inline]
#[must_use]
pub fn slot(client: ClientId) -> u64 {
    if client <= WORKLOAD_SLOT_BASE {
        return client;
    }
    match workload_number(client) {
        Some(number) => WORKLOAD_SLOT_BASE + number,
        None => client.saturating_add(MAX_WORKLOAD_CLIENTS),
    }
}

/// Returns the client that has this [`slot`].
#[must_use]
pub fn client_in_slot(slot: u64) -> ClientId {
    match slot.saturating_sub(WORKLOAD_SLOT_BASE) {
        0 => slot,
        number @ ..=MAX_WORKLOAD_CLIENTS => workload_client(number),
        _ => slot - MAX_WORKLOAD_CLIENTS,
    }
}

/// A client's ID, which is displayed as its name, such as `c2` or `w1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientName(pub ClientId);

impl ClientName {
    /// Parses a name such as `c2` or `w1`, and returns the client's ID.
    #[must_use]
    pub fn parse(text: &str) -> Option<ClientId> {
        match parse_prefixed_number(text, 'w') {
            Some(number @ 1..=MAX_WORKLOAD_CLIENTS) => Some(workload_client(number)),
            _ => parse_prefixed_number(text, 'c'),
        }
    }
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match workload_number(self.0) {
            Some(number) => write!(f, "w{number}"),
            None => write!(f, "c{}", self.0),
        }
    }
}

/// Parses a decimal number that has no sign and no leading zeros.
#[must_use]
pub fn parse_canonical_number(text: &str) -> Option<u64> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit());
    let canonical = text == "0" || !text.starts_with('0');
    if plain && canonical { text.parse().ok() } else { None }
}

/// Parses the character `tag` followed by a decimal number without a sign or leading zeros. For
/// example, `"n12"` with tag `'n'` yields 12.
#[must_use]
pub fn parse_prefixed_number(text: &str, tag: char) -> Option<u64> {
    parse_canonical_number(text.strip_prefix(tag)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_client_has_its_own_name_and_slot() {
        for client in (0..=10_100).chain((1..=MAX_WORKLOAD_CLIENTS).map(workload_client)) {
            assert_eq!(ClientName::parse(&ClientName(client).to_string()), Some(client));
            assert_eq!(client_in_slot(slot(client)), client);
        }
        assert_eq!(ClientName(workload_client(2)).to_string(), "w2");
        assert_eq!(["w0", "w65", "w01"].map(ClientName::parse), [None; 3]);
    }
}
