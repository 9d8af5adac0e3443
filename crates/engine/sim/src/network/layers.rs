//! The faults that are active on the network: partitions, clogs and overrides of link conditions.
//!
//! Each fault is stored separately, so that faults can overlap and be removed in any order.

use super::cuts::Matrix;
use super::{Load, NetworkOptions, Quality};

/// Selects the messages that an override of link conditions applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The directed `(from, to)` links, or `None` for all links, including those of clients.
    pub links: Option<Vec<(u64, u64)>>,
    /// A bit mask of message types, with one bit per [`MessageInfo::kind`].
    pub kinds: u64,
}

impl Scope {
    /// The scope that contains every message.
    pub const ALL: Scope = Scope { links: None, kinds: u64::MAX };
}

/// An override of link conditions.
#[derive(Clone, Debug)]
struct Layer {
    /// The fault that set the override, or `None` if it is permanent.
    fault: Option<u32>,
    links: Option<Matrix>,
    kinds: u64,
    quality: Quality,
}

impl Layer {
    fn concerns(&self, from: u64, to: u64, kind: u8) -> bool {
        let is_kind = self.kinds >> kind & 1 == 1;
        is_kind && self.links.as_ref().is_none_or(|links| links.get(from, to))
    }

    fn is_everywhere(&self) -> bool {
        self.links.is_none() && self.kinds == u64::MAX
    }
}

/// The baseline options and a stack of overrides, in which later ones take precedence.
#[derive(Clone, Debug)]
pub(super) struct Layers {
    base: NetworkOptions,
    layers: Vec<Layer>,
    /// The effective options, cached as long as every override applies to all messages.
    everywhere: Option<NetworkOptions>,
}

impl Layers {
    pub(super) fn new(base: NetworkOptions) -> Self {
        Layers { base, layers: Vec::new(), everywhere: Some(base) }
    }

    /// Returns the effective options for a message.
    #[inline]
    pub(super) fn quality(&self, from: u64, to: u64, load: Load) -> NetworkOptions {
        match self.everywhere {
            Some(options) => options,
            None => self.overlay(|layer| layer.concerns(from, to, load.kind)),
        }
    }

    /// Pushes an override, after removing any earlier one from the same fault.
    pub(super) fn add(&mut self, fault: Option<u32>, scope: &Scope, quality: Quality) {
        if fault.is_some() {
            self.layers.retain(|layer| layer.fault != fault);
        }
        let links = scope.links.as_deref().map(Matrix::of);
        self.layers.push(Layer { fault, links, kinds: scope.kinds, quality });
        self.settle();
    }

    pub(super) fn remove(&mut self, fault: u32) {
        self.layers.retain(|layer| layer.fault != Some(fault));
        self.settle();
    }

    /// Removes all overrides except the permanent ones.
    pub(super) fn heal(&mut self) {
        self.layers.retain(|layer| layer.fault.is_none());
        self.settle();
    }

    fn settle(&mut self) {
        let is_everywhere = self.layers.iter().all(Layer::is_everywhere);
        self.everywhere = is_everywhere.then(|| self.overlay(|_| true));
    }

    fn overlay(&self, concerns: impl Fn(&Layer) -> bool) -> NetworkOptions {
        let layers = self.layers.iter().filter(|layer| concerns(layer));
        layers.fold(self.base, |below, layer| layer.quality.on(below))
    }
}
