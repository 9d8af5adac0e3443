//! Memory usage reports, used to detect unbounded growth.

/// The current size and the limit of one of a node's in-memory collections.
///
/// If the size exceeds the limit, the run fails with `liveness/backlog`. This detects leaks long
/// before they would exhaust a real machine's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Table {
    /// A plural noun for the collection's contents, such as "pending reads".
    pub name: &'static str,
    /// The current size, in the unit implied by `name`.
    pub size: u64,
    /// The largest acceptable size.
    pub most: TableBound,
}

/// The limit on the size of an in-memory collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableBound {
    /// A constant limit.
    Size(u64),
    /// The number of requests that this incarnation has received but not yet replied to, as counted
    /// by the host.
    Requests,
}

impl Table {
    /// Reports a collection with a constant limit.
    #[must_use]
    pub fn up_to(most: u64, name: &'static str, size: u64) -> Self {
        Table { name, size, most: TableBound::Size(most) }
    }

    /// Reports a collection that holds at most one item per pending request.
    #[must_use]
    pub fn of_requests(name: &'static str, size: usize) -> Self {
        Table { name, size: size as u64, most: TableBound::Requests }
    }
}
