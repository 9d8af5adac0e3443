//! The fields of faults: which node, how it ends, for how long at a time.

use serde_json::{Value as Json, json};
use squall_sim::Stream;
use squall_system::NodeId;

use crate::parse::reader::{Reader, Table};
use crate::parse::source::Node;
use crate::schema::build::described;

/// What a seed draws once, with its name: see [`crate::Swarm::strengths`].
pub type Strengths = Vec<(&'static str, u64)>;

/// A field of a fault, in both forms in which people write it: what each occurrence is drawn from
/// (`[[swarm]]`), and what one occurrence is (`[[fault]]`).
pub(crate) trait Part {
    /// What `[[swarm]]` has.
    type Range;
    /// What `[[fault]]` has.
    type One;

    /// Whether a seed can draw it.
    const IS_DRAWN: bool = true;
    /// The keys that must be there: in `[[swarm]]`, and in `[[fault]]`.
    const NEEDS: [&'static [&'static str]; 2] = [&[], &[]];

    /// What sets faults apart in this field, if a sweep should have seen each.
    fn variants() -> Vec<&'static str> {
        Vec::new()
    }
    /// Which of those one is.
    fn variants_of(_one: &Self::One) -> Vec<&'static str> {
        Vec::new()
    }

    /// Its keys, each with what an editor accepts.
    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)>;
    /// Reads the range; `None` with a problem noted.
    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Self::Range>;
    /// Reads one; `None` with a problem noted.
    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Self::One>;
    /// Writes what [`Part::read_range`] reads.
    fn write_range(range: &Self::Range, table: &mut Json);
    /// Writes what [`Part::read`] reads.
    fn write(one: &Self::One, table: &mut Json);

    /// The strengths of which each seed draws its own, and from which range, both ends included.
    fn strengths(_range: &Self::Range) -> Vec<(&'static str, (u64, u64))> {
        Vec::new()
    }
    /// Draws the strength of a seed.
    fn settle(_range: &mut Self::Range, _knobs: &mut Stream, _strengths: &mut Strengths) {}
    /// Draws one occurrence.
    fn draw(range: &Self::Range, stream: &mut Stream) -> Self::One;

    /// Aims at this node what is aimed at a kind of node, such as the leader.
    fn aim(_one: &mut Self::One, _node: NodeId) {}
}

/// The type that implements [`Part`] for a field: the field's own, unless another one is named.
macro_rules! part {
    ($one:ty) => {
        $one
    };
    ($one:ty, $part:ty) => {
        $part
    };
}
pub(super) use part;

/// The methods of a part that no seed draws: its range is uninhabited.
macro_rules! never_drawn {
    () => {
        type Range = std::convert::Infallible;
        const IS_DRAWN: bool = false;

        fn read_range(_: &mut Reader, _: Table<'_>) -> Option<Self::Range> {
            None
        }
        fn write_range(range: &Self::Range, _: &mut Json) {
            match *range {}
        }
        fn draw(range: &Self::Range, _: &mut Stream) -> Self::One {
            match *range {}
        }
    };
}
pub(super) use never_drawn;

/// A range that an occurrence keeps whole, because each node that it strikes draws from it. A seed
/// draws its end.
pub(crate) trait NodeRange {
    type Value: Copy + Into<u64> + TryFrom<u64>;
    const KEY: &'static str;
    const ABOUT: &'static str;

    fn schema() -> Json;
    fn read(reader: &mut Reader, node: &Node) -> Option<(Self::Value, Self::Value)>;
    fn write(value: Self::Value) -> String;
}

impl<T: NodeRange> Part for T {
    type Range = (T::Value, T::Value);
    type One = (T::Value, T::Value);
    const NEEDS: [&'static [&'static str]; 2] = [&[T::KEY], &[T::KEY]];

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        vec![(T::KEY, described(T::schema(), T::ABOUT))]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Self::Range> {
        reader.required(table, T::KEY, <T as NodeRange>::read)
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Self::One> {
        Self::read_range(reader, table)
    }

    fn write_range(range: &Self::Range, table: &mut Json) {
        table[T::KEY] = json!([<T as NodeRange>::write(range.0), <T as NodeRange>::write(range.1)]);
    }

    fn write(one: &Self::One, table: &mut Json) {
        Self::write_range(one, table);
    }

    fn strengths(range: &Self::Range) -> Vec<(&'static str, (u64, u64))> {
        vec![(T::KEY, (range.0.into(), range.1.into()))]
    }

    fn settle(range: &mut Self::Range, knobs: &mut Stream, strengths: &mut Strengths) {
        let most = knobs.between(range.0.into(), range.1.into());
        strengths.push((T::KEY, most));
        range.1 = T::Value::try_from(most).ok().expect("it is within the range");
    }

    fn draw(range: &Self::Range, _: &mut Stream) -> Self::One {
        *range
    }
}
