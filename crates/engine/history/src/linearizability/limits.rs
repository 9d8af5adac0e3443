//! How much may be spent on an answer, and by which method it is looked for.

/// How an answer is looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Zones where they can decide, the search elsewhere.
    Both,
    /// Zones alone.
    Zones,
    /// Both searches.
    Search,
    /// The frontier alone ([`super::search`]).
    Frontier,
    /// The search in the depth alone ([`super::depth`]).
    Depth,
}

impl Method {
    /// Whether zones are asked.
    pub(super) fn has_zones(self) -> bool {
        matches!(self, Method::Both | Method::Zones)
    }

    /// Whether the frontier is asked.
    pub(super) fn has_frontier(self) -> bool {
        matches!(self, Method::Both | Method::Search | Method::Frontier)
    }

    /// Whether the search in the depth is asked.
    pub(super) fn has_depth(self) -> bool {
        matches!(self, Method::Both | Method::Search | Method::Depth)
    }
}

/// The memory that the searches may hold by default: 1 GiB.
pub const BYTES_MAX: u64 = 1 << 30;

/// How much may be spent on an answer, and how it is looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How many configurations are tried, all keys together.
    pub configurations_max: u64,
    /// How many bytes the searches may hold at once.
    pub bytes_max: u64,
    /// By which method.
    pub method: Method,
    /// Whether the order of the log may be taken as a witness: it can only answer "yes", and
    /// sooner. Some runs should be judged without it, so that it hides nothing.
    pub witness: bool,
}

impl Limits {
    /// All methods, no witness, no more than [`BYTES_MAX`].
    #[must_use]
    pub fn new(configurations_max: u64) -> Limits {
        Limits { configurations_max, bytes_max: BYTES_MAX, method: Method::Both, witness: false }
    }
}
