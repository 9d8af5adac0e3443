//! What a node keeps in memory, and how much of it there may be.

/// Something of which a node keeps more or less. If it ever keeps more than it declares, the run
/// fails with `liveness/backlog`: memory that grows without a bound ends every node one day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Table {
    /// What is in it, in the plural.
    pub name: &'static str,
    /// How much there is: entries, or whatever the name says.
    pub size: u64,
    /// How much there may be.
    pub most: TableBound,
}

/// How much of something there may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableBound {
    /// So much.
    Size(u64),
    /// As many as there are requests that the node took in this life and has not answered. The host
    /// counts them.
    Requests,
}

impl Table {
    /// Something with a bound of its own.
    #[must_use]
    pub fn up_to(most: u64, name: &'static str, size: u64) -> Self {
        Table { name, size, most: TableBound::Size(most) }
    }

    /// Something that is kept for requests.
    #[must_use]
    pub fn of_requests(name: &'static str, size: usize) -> Self {
        Table { name, size: size as u64, most: TableBound::Requests }
    }
}
