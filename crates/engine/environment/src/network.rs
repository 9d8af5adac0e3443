//! A simulated network that delays, loses, duplicates, reorders and corrupts messages.
//!
//! The network doesn't carry messages. [`Network::send`] returns a [`MessageOutcome`], and the
//! caller schedules the delivery, applies any corruption and enforces mailbox limits. A message
//! goes through these stages:
//!
//! 1. If bandwidth is limited, it waits for the earlier messages on its link. It is dropped if the
//!    wait would exceed [`MAX_BACKLOG_DELAY`].
//! 2. It is dropped if the link is partitioned, or at random.
//! 3. It gets a random delay, and possibly a duplicate with a delay of its own.
//! 4. If the link is clogged, it is held until the clog ends.
//! 5. On an in-order link, it arrives after all earlier messages. On other links, it may be held
//!    back so that later ones overtake it.
//! 6. It may be marked for corruption.
//!
//! Each directed link has its own random stream, and consumes exactly four words per message,
//! whatever the outcome. Faults and other links therefore can't change the random numbers of a
//! link's n-th message. Corruption uses a separate stream, which is only evaluated if corruption is
//! enabled.
//!
//! Partitions, clogs and changes to link conditions are each tagged with a fault number. Faults can
//! overlap, and removing one leaves the others in place.

mod layers;
mod link;
mod options;

use squall_system::{Nanos, NodeSet};

use crate::rng::{KeyedRng, MILLION, StreamKey, hits};
pub use layers::MessageScope;
use layers::{Clogs, Layers, LinkSets};
use link::{Link, MessageRandomness};
pub use link::{LossCause, MAX_BACKLOG_DELAY, MessageOutcome, corrupt_bytes};
pub use options::{LinkConditions, MAX_BANDWIDTH, NetworkOptions};

/// The highest network address. Nodes use addresses 1 to 63, and client `c` uses `64 + c`.
pub const MAX_ENDPOINT_ID: u64 = (1 << 16) - 1;

/// The network address of client 0. All lower addresses belong to nodes.
pub const FIRST_CLIENT_ADDRESS: u64 = 64;

/// The properties of a message that the network needs to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageInfo {
    /// The message's size in bytes.
    pub bytes: u32,
    /// A caller-defined message type, at most [`MessageInfo::NO_KIND`]. [`MessageScope::kinds`]
    /// selects messages by this number.
    pub kind: u8,
    /// An optional second caller-defined message type, independent of `kind`.
    /// [`MessageScope::names`] selects messages by this number.
    pub name: Option<usize>,
}

impl MessageInfo {
    /// The kind of a message that has no specific type.
    pub const NO_KIND: u8 = 63;
}

impl From<u32> for MessageInfo {
    /// Creates the properties of a message that is `bytes` bytes long and has no specific type.
    fn from(bytes: u32) -> Self {
        MessageInfo { bytes, kind: MessageInfo::NO_KIND, name: None }
    }
}

/// The result of [`Network::send`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentMessage {
    /// The message's number on its directed link, starting at 1.
    pub number: u64,
    /// Whether and when the message arrives, and whether it is duplicated or corrupted.
    pub outcome: MessageOutcome,
}

/// The directed links between all nodes and clients of a run. See the [module documentation](self).
#[derive(Clone, Debug)]
pub struct Network {
    layers: Layers,
    cuts: LinkSets,
    /// Whether the caller is responsible for holding back messages on partitioned links. If so,
    /// `send` doesn't drop them.
    holds: bool,
    clogs: Clogs,
    /// The links on which the caller holds back arriving messages.
    blocked: LinkSets,
    /// Indexed by sender and then by receiver. A link is created when it is first used.
    links: Vec<Vec<Option<Box<Link>>>>,
    rng: KeyedRng,
}

impl Network {
    /// Creates a network with no active faults.
    ///
    /// # Panics
    ///
    /// Panics if the bandwidth is 0 or a probability exceeds 100% (1,000,000 ppm).
    #[must_use]
    pub fn new(options: NetworkOptions, rng: &KeyedRng) -> Self {
        assert_ne!(options.bandwidth, Some(0), "the bandwidth must be positive");
        let chances = [options.loss, options.duplicate, options.reorder, options.corrupt];
        assert!(
            chances.iter().all(|&ppm| ppm <= MILLION),
            "a probability exceeds one million ppm: {chances:?}"
        );

        Network {
            layers: Layers::new(options),
            cuts: LinkSets::default(),
            holds: false,
            clogs: Clogs::default(),
            blocked: LinkSets::default(),
            links: Vec::new(),
            rng: rng.clone(),
        }
    }

    /// Makes [`Network::send`] ignore partitions. The caller is then responsible for holding each
    /// message until [`Network::partitioning_fault`] returns `None`.
    #[must_use]
    pub fn with_caller_managed_partitions(self) -> Self {
        Network { holds: true, ..self }
    }

    /// Decides the outcome of a message that is sent at time `now`.
    ///
    /// A partition may start while the message is in flight, so check
    /// [`Network::partitioning_fault`] again when it arrives.
    ///
    /// # Panics
    ///
    /// Panics if an endpoint exceeds [`MAX_ENDPOINT_ID`].
    #[inline]
    pub fn send(
        &mut self,
        now: Nanos,
        from: u64,
        to: u64,
        message: impl Into<MessageInfo>,
    ) -> SentMessage {
        // Look up the faults and conditions that apply to this message.
        let message = message.into();
        let cut = if self.holds { None } else { self.cuts.find(from, to) };
        let free_at = self.clogs.free_at(from, to);
        let options = self.layers.effective_options(from, to, message);

        // Even a message that will be lost draws its random numbers and uses bandwidth.
        let link = self.link(from, to);
        link.sent += 1;
        let randomness = MessageRandomness::draw(&mut link.stream);
        let departure = link.depart(now, message.bytes, options.bandwidth);

        // Decide whether the message is lost and, if it isn't, when it arrives.
        let lost = match cut {
            Some(fault) => Some(LossCause::Partition(fault)),
            None if departure.is_none() => Some(LossCause::Backlog),
            None if hits(randomness.loss, options.loss) => Some(LossCause::Random),
            None => None,
        };
        let outcome = match (lost, departure) {
            (None, Some(departure)) => link.arrive(departure, free_at, &randomness, &options),
            _ => MessageOutcome { arrival: None, duplicate: None, lost, corruption: None },
        };
        outcome.assert_consistent(now);

        SentMessage { number: link.sent, outcome }
    }

    /// Returns the ID of the oldest fault that currently cuts the link from `from` to `to`, if any.
    #[inline]
    #[must_use]
    pub fn partitioning_fault(&self, from: u64, to: u64) -> Option<u32> {
        self.cuts.find(from, to)
    }

    /// Returns `true` if the link delivers nothing at the time `now`, because it is partitioned,
    /// clogged or loses every message.
    #[must_use]
    pub fn is_blocked(&self, now: Nanos, from: u64, to: u64) -> bool {
        self.cuts.find(from, to).is_some()
            || self.clogs.free_at(from, to) > now
            || self.is_delivery_blocked(from, to)
            || self.layers.loses_everything(from, to)
    }

    /// Returns `true` if a fault overrides the conditions of all messages on the link.
    #[must_use]
    pub fn is_degraded(&self, from: u64, to: u64) -> bool {
        self.layers.is_degraded(from, to)
    }

    /// Cuts the directed `(from, to)` links in `pairs` on behalf of `fault`. A link stays cut until
    /// every fault that cuts it has been healed.
    ///
    /// # Panics
    ///
    /// Panics if an endpoint exceeds [`MAX_ENDPOINT_ID`].
    pub fn partition(&mut self, fault: u32, pairs: impl IntoIterator<Item = (u64, u64)>) {
        self.cuts.add(fault, pairs);
    }

    /// Removes the partition that `fault` created, if any.
    pub fn heal_partition(&mut self, fault: u32) {
        self.cuts.remove(fault);
    }

    /// Clogs the directed `(from, to)` links in `pairs`: messages sent from now on arrive no
    /// earlier than `end`.
    ///
    /// # Panics
    ///
    /// Panics if an endpoint exceeds [`MAX_ENDPOINT_ID`], or if `fault` already has a clog.
    pub fn clog(&mut self, fault: u32, pairs: impl IntoIterator<Item = (u64, u64)>, end: Nanos) {
        self.clogs.add(fault, pairs, end);
    }

    /// Blocks delivery on the directed `(from, to)` links in `pairs` until [`Network::unclog`] is
    /// called. Unlike [`Network::clog`], this also affects messages that are already in flight: the
    /// caller must hold each arriving message while [`Network::is_delivery_blocked`] is true.
    ///
    /// # Panics
    ///
    /// Panics if an endpoint exceeds [`MAX_ENDPOINT_ID`].
    pub fn block_delivery(&mut self, fault: u32, pairs: impl IntoIterator<Item = (u64, u64)>) {
        self.blocked.add(fault, pairs);
    }

    /// Returns `true` if messages that arrive on the link from `from` to `to` must be held back.
    #[inline]
    #[must_use]
    pub fn is_delivery_blocked(&self, from: u64, to: u64) -> bool {
        self.blocked.find(from, to).is_some()
    }

    /// Stops holding messages on the links that `fault` clogged or blocked, if any. Messages that
    /// were already sent keep their arrival times.
    pub fn unclog(&mut self, fault: u32) {
        self.clogs.remove(fault);
        self.blocked.remove(fault);
    }

    /// Returns the active faults that apply to a message on the link from `from` to `to`. Link
    /// conditions are applied when a message is sent, so pass `None` for one that is arriving.
    /// An override of link conditions is only included if it makes a difference to the message.
    pub fn faults_on_link(
        &self,
        from: u64,
        to: u64,
        message: Option<MessageInfo>,
    ) -> impl Iterator<Item = u32> {
        // A message that a partition drops is never delayed or altered.
        let is_dropped = message.is_some() && !self.holds && self.cuts.find(from, to).is_some();
        let at_departure = message.into_iter().flat_map(move |message| {
            self.clogs.faults_on(from, to).chain(self.layers.faults_on(from, to, message))
        });
        let others = self.blocked.faults_on(from, to).chain(at_departure);
        self.cuts.faults_on(from, to).chain(others.filter(move |_| !is_dropped))
    }

    /// Returns the permanent overrides that apply to a message, numbered from 0 in the order in
    /// which they were set.
    pub fn permanent_conditions_on_link(
        &self,
        from: u64,
        to: u64,
        message: MessageInfo,
    ) -> impl Iterator<Item = usize> {
        self.layers.permanent_on(from, to, message)
    }

    /// Overrides the link conditions for the messages in `scope`, replacing any earlier override by
    /// `fault`. If several overrides set the same field, the most recent one wins.
    ///
    /// # Panics
    ///
    /// Panics if the bandwidth is 0 or a probability exceeds 100% (1,000,000 ppm).
    pub fn set_conditions(&mut self, fault: u32, scope: &MessageScope, conditions: LinkConditions) {
        assert_valid(&conditions);
        self.layers.add(Some(fault), scope, conditions);
    }

    /// Overrides the link conditions for the rest of the run, for example to model distant regions.
    /// Call this before injecting faults, so that the faults' overrides take precedence.
    ///
    /// # Panics
    ///
    /// Panics if the bandwidth is 0 or a probability exceeds 100% (1,000,000 ppm).
    pub fn set_permanent_conditions(&mut self, scope: &MessageScope, conditions: LinkConditions) {
        assert_valid(&conditions);
        self.layers.add(None, scope, conditions);
    }

    /// Removes the link conditions that `fault` set, if any.
    pub fn clear_conditions(&mut self, fault: u32) {
        self.layers.remove(fault);
    }

    /// Removes all partitions, clogs and link conditions that faults created.
    pub fn heal_all(&mut self) {
        self.unblock_all();
        self.layers.heal();
    }

    /// Removes all partitions and clogs.
    pub fn unblock_all(&mut self) {
        self.cuts = LinkSets::default();
        self.clogs = Clogs::default();
        self.blocked = LinkSets::default();
    }

    /// Restores the baseline options on the links among `nodes` and on the links of clients, until
    /// [`Network::heal_all`] is called. The other links keep the faults that affect all of their
    /// messages.
    pub fn spare(&mut self, nodes: NodeSet) {
        self.layers.spare(nodes);
    }

    /// Replaces the baseline options, and removes the permanent overrides.
    pub fn set_baseline(&mut self, options: NetworkOptions) {
        self.layers.set_base(options);
    }

    /// Returns the time until which earlier messages hold up a new one on an in-order link.
    #[must_use]
    pub fn busy_until(&self, from: u64, to: u64) -> Nanos {
        let link = self.links.get(from as usize).and_then(|row| row.get(to as usize)?.as_ref());
        link.map_or(0, |link| link.last_arrival)
    }

    /// Returns the directed link from `from` to `to`, and creates it on first use.
    #[inline]
    fn link(&mut self, from: u64, to: u64) -> &mut Link {
        let row = from as usize;
        let column = to as usize;
        let known =
            self.links.get(row).and_then(|row| row.get(column)).is_some_and(Option::is_some);
        if !known {
            self.connect(from, to);
        }
        self.links[row][column].as_mut().expect("the link was just created")
    }

    #[cold]
    fn connect(&mut self, from: u64, to: u64) {
        assert!(from.max(to) <= MAX_ENDPOINT_ID, "endpoint {} is out of range", from.max(to));

        // Grow the table to include the link.
        let row = from as usize;
        let column = to as usize;
        if self.links.len() <= row {
            self.links.resize_with(row + 1, Vec::new);
        }
        if self.links[row].len() <= column {
            self.links[row].resize_with(column + 1, || None);
        }

        // Key the link's randomness by its endpoints, so that the order of creation doesn't matter.
        let stream = self.rng.stream(StreamKey::Link { from, to });
        let corruption = self.rng.stream(StreamKey::Corruption { from, to });
        let link = Link { stream, corruption, sent: 0, free_at: 0, last_arrival: 0 };

        // Recreating a link would restart its random stream.
        assert!(self.links[row][column].is_none(), "the link from {from} to {to} already exists");
        self.links[row][column] = Some(Box::new(link));
    }
}

/// Asserts that the bandwidth is positive and that no probability exceeds 100% (1,000,000 ppm).
fn assert_valid(conditions: &LinkConditions) {
    assert_ne!(conditions.bandwidth, Some(0), "the bandwidth must be positive");
    let chances = [conditions.loss, conditions.duplicate, conditions.reorder, conditions.corrupt];
    for ppm in chances.into_iter().flatten() {
        assert!(ppm <= MILLION, "a probability exceeds one million ppm: {chances:?}");
    }
}
