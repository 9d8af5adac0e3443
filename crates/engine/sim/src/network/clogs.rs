use squall_system::Nanos;

use super::cuts::Cuts;

/// The active clogs. A link that several faults clog is released when the last of them ends.
#[derive(Clone, Debug, Default)]
pub(super) struct Clogs {
    /// The links that each fault clogs.
    links: Cuts,
    /// The end time of each fault.
    ends: Vec<(u32, Nanos)>,
}

impl Clogs {
    /// Returns the time at which the link is released, or 0 if it isn't clogged.
    #[inline]
    pub(super) fn free_at(&self, from: u64, to: u64) -> Nanos {
        if self.ends.is_empty() {
            return 0;
        }
        let clogging = self.ends.iter().filter(|(fault, _)| self.links.holds(*fault, from, to));
        clogging.map(|&(_, end)| end).max().unwrap_or(0)
    }

    pub(super) fn add(
        &mut self,
        fault: u32,
        pairs: impl IntoIterator<Item = (u64, u64)>,
        end: Nanos,
    ) {
        let known = self.ends.iter().find(|&&(other, _)| other == fault);
        assert!(known.is_none(), "fault {fault} cannot clog until {end}: it already has the clog {known:?}");
        self.ends.push((fault, end));
        self.links.add(fault, pairs);
    }

    pub(super) fn remove(&mut self, fault: u32) {
        self.ends.retain(|&(other, _)| other != fault);
        self.links.remove(fault);
        let (clogs, layers) = (self.ends.len(), self.links.len());
        assert!(clogs == layers, "{clogs} clogs have an end time, but {layers} have links");
    }
}
