//! The quality of links at this moment: the options of the network, and the changes on top of them.

use super::cuts::Matrix;
use super::{Load, NetworkOptions, Quality};

/// Which messages a change of quality concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The directed links (from, to); `None`: all, those of clients too.
    pub links: Option<Vec<(u64, u64)>>,
    /// The kinds of message, a bit for each [`Load::kind`].
    pub kinds: u64,
}

impl Scope {
    /// Every message.
    pub const ALL: Scope = Scope { links: None, kinds: u64::MAX };
}

/// A change of quality.
#[derive(Clone, Debug)]
struct Layer {
    /// Its fault; `None` for one that is never healed.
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

/// All changes of quality, the last one uppermost.
#[derive(Clone, Debug)]
pub(super) struct Layers {
    base: NetworkOptions,
    layers: Vec<Layer>,
    /// The quality of every message, unless some layer has a scope.
    everywhere: Option<NetworkOptions>,
}

impl Layers {
    pub(super) fn new(base: NetworkOptions) -> Self {
        Layers { base, layers: Vec::new(), everywhere: Some(base) }
    }

    /// The quality that a message meets.
    #[inline]
    pub(super) fn quality(&self, from: u64, to: u64, load: Load) -> NetworkOptions {
        match self.everywhere {
            Some(options) => options,
            None => self.overlay(|layer| layer.concerns(from, to, load.kind)),
        }
    }

    /// Puts a change on top, in place of the one that its fault made before.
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

    /// Takes away what faults have changed.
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
