//! The random words of one operation, and what they decide: how much of it takes place, and what
//! a loss of power leaves of it.

use super::DiskOptions;
use crate::chance::{Stream, hits, mix, scale};

/// The words of one operation. Those that decide after a loss of power stay with the change.
#[derive(Clone, Copy, Debug)]
pub(super) struct OperationDraws {
    /// Whether the change survives a loss of power, and else, whether it is torn.
    pub(super) survive: u64,
    /// Which sectors of a torn write survive.
    pub(super) sectors: u64,
    /// How far the operation gets if a crash falls inside it.
    pub(super) inside: u64,
    /// Which faults strike it.
    pub(super) fault: u64,
}

/// How much of an operation takes place.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fate {
    /// All of it.
    Whole,
    /// Some of it, chosen by these bits; then the node crashes.
    Inside(u64),
    /// An error of the medium; of a write, perhaps a prefix, chosen by these bits.
    Fails(u64),
    /// A sync fails: what was dirty stays so.
    Keeps,
    /// A sync fails: what was dirty counts as clean, and is perhaps no longer shown.
    Drops { evicts: bool },
    /// A sync does nothing.
    Lies,
    /// A write goes elsewhere, chosen by these bits.
    Misdirected(u64),
}

/// What a loss of power does to one change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survival {
    Whole,
    Torn(Tear),
    Vanished,
}

/// Which sectors of a write survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tear {
    /// These bits choose.
    Drawn(u64),
    /// The first half.
    Start,
    /// The second half.
    End,
}

impl Tear {
    /// Whether a sector survives, of a write to those from `first` to before `end`.
    pub(super) fn spares(self, sector: usize, first: usize, end: usize) -> bool {
        match self {
            Tear::Drawn(bits) => mix(bits ^ sector as u64) & 1 == 1,
            Tear::Start => sector < first.midpoint(end),
            Tear::End => sector >= first.midpoint(end),
        }
    }
}

/// What decides which changes a loss of power takes.
pub(super) enum Survivors<'a> {
    /// The words that each change drew.
    Drawn(&'a DiskOptions),
    /// One of all possible outcomes, by its number: a change is a digit of it.
    Chosen {
        /// What is left of the number.
        number: u64,
        /// How many outcomes the changes so far have.
        outcomes: u64,
    },
}

impl Survivors<'_> {
    /// The outcome with this number, from 0: there nothing survives.
    pub(super) fn outcome(number: u64) -> Self {
        Survivors::Chosen { number, outcomes: 1 }
    }

    /// How many outcomes there were, if one was chosen.
    pub(super) fn outcomes(&self) -> u64 {
        match self {
            Survivors::Drawn(_) => 0,
            Survivors::Chosen { outcomes, .. } => *outcomes,
        }
    }

    /// Decides on a change that concerns so many sectors, and may therefore be torn or not.
    pub(super) fn decide(&mut self, draws: OperationDraws, sectors: usize) -> Survival {
        const WAYS: [Survival; 4] = [
            Survival::Vanished,
            Survival::Whole,
            Survival::Torn(Tear::Start),
            Survival::Torn(Tear::End),
        ];
        match self {
            Survivors::Drawn(options) => draws.survival(options),
            Survivors::Chosen { number, outcomes } => {
                let ways = if sectors > 1 { 4 } else { 2 };
                let survival = WAYS[(*number % ways) as usize];
                *number /= ways;
                *outcomes = outcomes.saturating_mul(ways);
                survival
            }
        }
    }
}

impl OperationDraws {
    /// Takes four words.
    #[inline]
    pub(super) fn draw(stream: &mut Stream) -> Self {
        let [survive, sectors] = [stream.next_u64(), stream.next_u64()];
        let [inside, fault] = [stream.next_u64(), stream.next_u64()];
        OperationDraws { survive, sectors, inside, fault }
    }

    /// The words for the name that a write creates: name and content survive independently.
    pub(super) fn of_name(self) -> Self {
        OperationDraws { survive: mix(self.survive), sectors: mix(self.sectors), ..self }
    }

    pub(super) fn survival(self, options: &DiskOptions) -> Survival {
        if hits((self.survive >> 32) as u32, options.survive) {
            Survival::Whole
        } else if hits(self.survive as u32, options.tear) {
            Survival::Torn(Tear::Drawn(self.sectors))
        } else {
            Survival::Vanished
        }
    }
}

impl Fate {
    /// How many of `len` bytes are written.
    #[inline]
    pub(super) fn prefix(self, len: usize) -> usize {
        let prefix = match self {
            Fate::Inside(bits) => scale(bits, len as u64 + 1) as usize,
            // Mostly nothing is done, else some of it.
            Fate::Fails(bits) if bits & 3 == 0 => scale(mix(bits), len as u64) as usize,
            Fate::Fails(_) => 0,
            _ => len,
        };
        assert!(prefix <= len, "{prefix} of {len} bytes are written");
        prefix
    }

    /// Whether an operation that cannot be done in part is done.
    #[inline]
    pub(super) fn happens(self) -> bool {
        match self {
            Fate::Inside(bits) => bits & 1 == 1,
            Fate::Fails(_) => false,
            _ => true,
        }
    }
}
