//! Where a message is lost, duplicated, damaged, held back or cut off.
//!
//! The network moves no message: it returns the [`Fate`] of one, and the testbed puts the message
//! into the queue. Each directed link has its own stream and takes the same four words for every
//! message, whatever its fate: no other link and no fault can change the words of the n-th
//! message. Damage, which most runs never see, has a stream of its own.
//!
//! **Not done here:** the damaged bytes themselves, mailboxes.

mod clogs;
mod cuts;
mod layers;
mod link;
mod options;

use squall_system::Nanos;

use crate::chance::{Chance, MILLION, StreamName, hits};
use clogs::Clogs;
use cuts::Cuts;
use layers::Layers;
pub use layers::Scope;
pub use link::{BACKLOG_MAX, Fate, LossCause, damage};
use link::{Link, MessageDraws};
pub use options::{BANDWIDTH_MAX, NetworkOptions, Quality};

/// The largest number of an endpoint: nodes are 1 to 63, client `c` is 64 + `c`.
pub const ENDPOINT_MAX: u64 = (1 << 16) - 1;

/// What the network sees of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// Its size.
    pub bytes: u32,
    /// A number for its kind, below [`Load::NO_KIND`]: what it means, the caller knows.
    pub kind: u8,
}

impl Load {
    /// Messages that only a change for all kinds concerns.
    pub const NO_KIND: u8 = 63;
}

impl From<u32> for Load {
    /// So many bytes, of no kind.
    fn from(bytes: u32) -> Self {
        Load { bytes, kind: Load::NO_KIND }
    }
}

/// The number and the fate of a message that is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// Counts the messages of its directed link, from 1.
    pub number: u64,
    /// Its fate.
    pub fate: Fate,
}

/// All links of a run.
///
/// * The random words of a message depend on the seed, its link and its number alone.
/// * On an in-order link no two messages arrive at the same time.
#[derive(Clone, Debug)]
pub struct Network {
    layers: Layers,
    cuts: Cuts,
    /// Whether a message on a link that is cut gets an arrival all the same.
    holds: bool,
    clogs: Clogs,
    /// By sender, then by receiver; a link is created by its first message.
    links: Vec<Vec<Option<Box<Link>>>>,
    chance: Chance,
}

impl Network {
    /// A network that is whole.
    ///
    /// # Panics
    ///
    /// If an option is out of its range.
    #[must_use]
    pub fn new(options: NetworkOptions, chance: &Chance) -> Self {
        assert_ne!(options.bandwidth, Some(0), "a link without bandwidth");
        let chances = [options.loss, options.duplicate, options.reorder, options.corrupt];
        assert!(chances.iter().all(|&ppm| ppm <= MILLION), "a chance above a million: {chances:?}");
        Network {
            layers: Layers::new(options),
            cuts: Cuts::default(),
            holds: false,
            clogs: Clogs::default(),
            links: Vec::new(),
            chance: chance.clone(),
        }
    }

    /// The same network, in which a cut loses nothing: each message gets an arrival as if its link
    /// were whole, and the host holds it while [`Network::is_cut`].
    #[must_use]
    pub fn holding(self) -> Self {
        Network { holds: true, ..self }
    }

    /// The fate of a message that is sent at `now`.
    ///
    /// A partition may begin while the message is on its way: ask [`Network::is_cut`] again when
    /// it arrives.
    ///
    /// # Panics
    ///
    /// If an endpoint is above [`ENDPOINT_MAX`].
    #[inline]
    pub fn send(&mut self, now: Nanos, from: u64, to: u64, load: impl Into<Load>) -> Sent {
        let load = load.into();
        let cut = if self.holds { None } else { self.cuts.find(from, to) };
        let free_at = self.clogs.free_at(from, to);
        let options = self.layers.quality(from, to, load);
        let link = self.link(from, to);
        link.sent += 1;
        let draws = MessageDraws::draw(&mut link.stream);
        let departure = link.depart(now, load.bytes, options.bandwidth);
        let lost = match cut {
            Some(fault) => Some(LossCause::Cut(fault)),
            None if departure.is_none() => Some(LossCause::Backlog),
            None if hits(draws.loss, options.loss) => Some(LossCause::Chance),
            None => None,
        };
        let fate = match (lost, departure) {
            (None, Some(departure)) => link.arrive(departure, free_at, &draws, &options),
            _ => Fate { arrival: None, copy: None, lost, damage: None },
        };
        let (arrival, why) = (fate.arrival, fate.lost);
        assert!(arrival.is_some() != why.is_some(), "arrives at {arrival:?}, is lost by {why:?}");
        assert!(arrival.is_none_or(|at| at >= now), "sent at {now}, arrives at {arrival:?}");
        assert!(why.is_none() || fate.copy.is_none(), "lost by {why:?}, but a copy arrives");
        Sent { number: link.sent, fate }
    }

    /// The fault that cuts the link now; the oldest, if there are several.
    #[inline]
    #[must_use]
    pub fn is_cut(&self, from: u64, to: u64) -> Option<u32> {
        self.cuts.find(from, to)
    }

    /// Cuts directed links (from, to), in the layer of this fault. Layers overlap freely.
    ///
    /// # Panics
    ///
    /// If an endpoint is above [`ENDPOINT_MAX`].
    pub fn cut(&mut self, fault: u32, pairs: impl IntoIterator<Item = (u64, u64)>) {
        self.cuts.add(fault, pairs);
    }

    /// Takes the cuts of this fault away, if there are any; those of other faults stay.
    pub fn heal(&mut self, fault: u32) {
        self.cuts.remove(fault);
    }

    /// Lets directed links (from, to) hold all messages that are sent from now on and release them
    /// at `end`, in the layer of this fault.
    ///
    /// # Panics
    ///
    /// If an endpoint is above [`ENDPOINT_MAX`].
    pub fn clog(&mut self, fault: u32, pairs: impl IntoIterator<Item = (u64, u64)>, end: Nanos) {
        self.clogs.add(fault, pairs, end);
    }

    /// Ends the clog of this fault, if there is one. What it held arrives when it was to end.
    pub fn unclog(&mut self, fault: u32) {
        self.clogs.remove(fault);
    }

    /// Changes the quality of links for some messages, in the layer of this fault. Where several
    /// layers change the same option, the last one set wins.
    ///
    /// # Panics
    ///
    /// If an option is out of its range.
    pub fn set_quality(&mut self, fault: u32, scope: &Scope, quality: Quality) {
        assert_valid(&quality);
        self.layers.add(Some(fault), scope, quality);
    }

    /// Gives links a quality of their own for good, below that of all faults.
    ///
    /// # Panics
    ///
    /// If an option is out of its range.
    pub fn place_quality(&mut self, scope: &Scope, quality: Quality) {
        assert_valid(&quality);
        self.layers.add(None, scope, quality);
    }

    /// Takes the change of quality of this fault away, if there is one.
    pub fn clear_quality(&mut self, fault: u32) {
        self.layers.remove(fault);
    }

    /// Takes all cuts, clogs and changes of quality by faults away.
    pub fn heal_all(&mut self) {
        self.cuts = Cuts::default();
        self.clogs = Clogs::default();
        self.layers.heal();
    }

    #[inline]
    fn link(&mut self, from: u64, to: u64) -> &mut Link {
        let [row, column] = [from as usize, to as usize];
        let known =
            self.links.get(row).and_then(|row| row.get(column)).is_some_and(Option::is_some);
        if !known {
            self.connect(from, to);
        }
        self.links[row][column].as_mut().expect("the link is there now")
    }

    #[cold]
    fn connect(&mut self, from: u64, to: u64) {
        assert!(from.max(to) <= ENDPOINT_MAX, "endpoint {} is out of range", from.max(to));
        let [row, column] = [from as usize, to as usize];
        if self.links.len() <= row {
            self.links.resize_with(row + 1, Vec::new);
        }
        if self.links[row].len() <= column {
            self.links[row].resize_with(column + 1, || None);
        }
        let stream = self.chance.stream(StreamName::Link { from, to });
        let damage = self.chance.stream(StreamName::Damage { from, to });
        let link = Link { stream, damage, sent: 0, free_at: 0, last_arrival: 0 };
        // A second link would draw the same words again.
        assert!(self.links[row][column].is_none(), "{from} and {to} are connected already");
        self.links[row][column] = Some(Box::new(link));
    }

    /// Gives every link the random words of another seed, from its next message on.
    pub fn reseed(&mut self, chance: &Chance) {
        self.chance = chance.clone();
        for (from, row) in (0..).zip(&mut self.links) {
            for (to, link) in (0..).zip(row) {
                if let Some(link) = link {
                    link.stream = chance.stream(StreamName::Link { from, to });
                    link.damage = chance.stream(StreamName::Damage { from, to });
                }
            }
        }
    }
}

/// A link carries something, and no chance is above certainty.
fn assert_valid(quality: &Quality) {
    assert_ne!(quality.bandwidth, Some(0), "a link without bandwidth");
    let chances = [quality.loss, quality.duplicate, quality.reorder, quality.corrupt];
    let is_chance = |ppm: &Option<u32>| ppm.is_none_or(|ppm| ppm <= MILLION);
    assert!(chances.iter().all(is_chance), "a chance above a million: {chances:?}");
}
