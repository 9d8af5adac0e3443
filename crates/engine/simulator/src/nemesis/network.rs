//! Injection of network faults: partitions, clogs, held messages, flapping partitions and changed
//! link conditions.

use std::collections::BTreeSet;

use squall_environment::network::FIRST_CLIENT_ADDRESS;
use squall_environment::partition::DirectedLink;
use squall_environment::{RngStream, partition};
use squall_scenario::{
    Clog, Endpoint, FaultTarget, Flap, Hold, LinkGroup, LinkSelector, Links, MessageSelector,
    Partition,
};
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::{FaultDetail, FaultId};

use super::conditions::Action;
use super::{Inject, Injection, Injector, StartResult, shuffled};
use crate::nemesis::missed::MissReason;
use crate::world::{MessageHold, ScheduledEvent, client_endpoint};

/// The network links that are currently blocked by faults. Nodes isolated by these links count
/// toward `budget.unavailable`.
#[derive(Default)]
pub(super) struct Cuts {
    /// The directed links that each fault cuts, clogs or flaps.
    blocked: Vec<(FaultId, Vec<DirectedLink>)>,
    flapping: Vec<Flapping>,
}

/// The state of a flapping partition.
struct Flapping {
    fault: FaultId,
    pairs: Vec<DirectedLink>,
    period: Nanos,
    on: bool,
}

impl Cuts {
    /// Returns `true` if an active fault cuts, clogs or flaps the link.
    pub(super) fn contains(&self, pair: DirectedLink) -> bool {
        self.blocked.iter().any(|(_, pairs)| pairs.contains(&pair))
    }

    /// Removes the links of a fault that has ended.
    pub(super) fn end(&mut self, fault: FaultId) {
        self.blocked.retain(|(other, _)| *other != fault);
        self.flapping.retain(|flapping| flapping.fault != fault);
    }
}

impl Inject for Partition {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let pairs = injector.start_link_fault(injection, &self.shape, "partition", None)?;
        injector.world.network_mut().partition(injection.number, pairs);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultId) {
        injector.world.network_mut().heal_partition(number);
    }
}

impl Inject for Links {
    const SUSPENDS_LIVENESS: bool = true;

    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let (links, mut detail) = match &self.shape {
            Some(shape) => {
                injector.links_of(shape, &mut injection.stream).map(|(l, d)| (Some(l), d))?
            }
            None => (None, FaultDetail::new("all links")),
        };
        for (key, value) in self.kinds.iter().map(MessageSelector::key_and_value) {
            detail = detail.with_text(key, value.to_owned());
        }
        let scope = injector.world.transport.scope(links, &self.kinds);
        injector.world.network_mut().set_conditions(injection.number, &scope, self.quality);
        injector.fault_started(injection.number, "links", detail);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultId) {
        injector.world.network_mut().clear_conditions(number);
    }
}

impl Inject for Clog {
    const SUSPENDS_LIVENESS: bool = true;

    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let pairs = injector.start_link_fault(injection, &self.shape, "clog", None)?;
        let until = injector.world.now() + injection.duration;
        let network = injector.world.network_mut();
        if self.in_flight {
            network.block_delivery(injection.number, pairs.iter().copied());
        }
        if !injection.may_end_early {
            network.clog(injection.number, pairs, until);
        }
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultId) {
        injector.world.network_mut().unclog(number);
    }
}

impl Inject for Hold {
    // The sender may be waiting for the message's delivery report.
    const SUSPENDS_LIVENESS: bool = true;

    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let fault = injection.number;
        let trigger = injector.world.triggering_event(Action::StartFault(fault));
        let message = trigger.and_then(|event| event.sent).ok_or(MissReason::NoMessage)?;
        injector.world.transport.holds.push(MessageHold { fault, message, needs_copy: self.copy });
        let detail = FaultDetail::new(if self.copy { "duplicate" } else { "original" });
        injector.fault_started(fault, "hold", detail.with_text("message", message.to_string()));
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultId) {
        injector.world.transport.holds.retain(|hold| hold.fault != number);
    }
}

impl Inject for Flap {
    const SUSPENDS_LIVENESS: bool = false;

    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let pairs = injector.start_link_fault(injection, &self.shape, "flap", Some(self.period))?;
        let (fault, period) = (injection.number, self.period);
        injector.nemesis.cuts.flapping.push(Flapping { fault, pairs, period, on: false });
        injector.flap(fault);
        Ok(())
    }

    fn end(&self, injector: &mut Injector<'_, '_>, number: FaultId) {
        injector.world.network_mut().heal_partition(number);
    }
}

impl Injector<'_, '_> {
    /// Toggles a flapping partition and schedules the next toggle, unless the fault has ended.
    pub(crate) fn flap(&mut self, fault: FaultId) {
        let now = self.world.now();
        let mut flapping = self.nemesis.cuts.flapping.iter_mut();
        let Some(flapping) = flapping.find(|flapping| flapping.fault == fault) else { return };
        flapping.on = !flapping.on;
        if flapping.on {
            self.world.network_mut().partition(fault, flapping.pairs.iter().copied());
        } else {
            self.world.network_mut().heal_partition(fault);
        }
        self.world.schedule(now + flapping.period, ScheduledEvent::Flap { fault });
    }

    /// Starts a fault that blocks links, and returns the affected links.
    ///
    /// This resolves the partition shape, checks that blocking its links stays within
    /// `budget.unavailable`, and records the start of the fault.
    fn start_link_fault(
        &mut self,
        injection: &mut Injection,
        shape: &LinkSelector,
        name: &'static str,
        every: Option<Nanos>,
    ) -> Result<Vec<DirectedLink>, MissReason> {
        let (pairs, detail) = self.links_of(shape, &mut injection.stream)?;
        if !self.budget_allows_cut(&pairs) {
            return Err(MissReason::Budget);
        }
        self.nemesis.cuts.blocked.push((injection.number, pairs.clone()));
        let detail =
            every.into_iter().fold(detail, |detail, every| detail.with_number("every_ns", every));
        self.fault_started(injection.number, name, detail);
        Ok(pairs)
    }

    /// Resolves a partition shape, such as "isolate the leader", for the current cluster state.
    /// Returns the affected links and a description of them for the trace.
    fn links_of(
        &self,
        shape: &LinkSelector,
        stream: &mut RngStream,
    ) -> Result<(Vec<DirectedLink>, FaultDetail), MissReason> {
        let all = NodeSet::first_n(self.cluster.len());
        if all.len() < 2 && shape.clients().is_empty() {
            return Err(MissReason::NoLink);
        }
        // An explicitly named node can be partitioned even while it is down.
        let victim = |target, stream: &mut RngStream| match target {
            FaultTarget::Node(named) => Some(named),
            _ => self.targets(target, stream).iter().next(),
        };
        let (pairs, detail) = resolve_links(shape, all, victim, stream);
        if pairs.is_empty() { Err(MissReason::NoLink) } else { Ok((pairs, detail)) }
    }
}

/// Resolves a partition shape to directed links. The links connect the nodes in `all` and any
/// clients that the shape names.
///
/// Returns the links, as pairs of network addresses, and their description for the trace. The
/// `victim` callback resolves each of the shape's targets to a node; if it returns `None`, a random
/// node is used.
///
/// # Panics
///
/// May panic if `all` has fewer than two nodes.
pub fn resolve_links(
    shape: &LinkSelector,
    all: NodeSet,
    victim: impl Fn(FaultTarget, &mut RngStream) -> Option<NodeId>,
    stream: &mut RngStream,
) -> (Vec<DirectedLink>, FaultDetail) {
    let order = shuffled(all, stream);
    let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
    let victim = |target, stream: &mut RngStream| victim(target, stream).unwrap_or(order[0]);
    let separate = |groups: Vec<NodeSet>| FaultDetail { groups, ..FaultDetail::default() };
    let affects = |how, nodes: &[NodeId]| FaultDetail::for_nodes(how, set(nodes));
    let addresses = |ends: &[Endpoint], stream: &mut RngStream| {
        let resolve = |end: &Endpoint| match *end {
            Endpoint::Nodes(FaultTarget::All) => all.iter().collect(),
            Endpoint::Nodes(one) => vec![victim(one, stream)],
            Endpoint::Client(id) => vec![client_endpoint(id)],
        };
        ends.iter().flat_map(resolve).collect::<BTreeSet<u64>>()
    };
    let (pairs, detail) = match shape {
        LinkSelector::Groups(groups) => {
            let sides: Vec<NodeSet> =
                groups.iter().map(|group| group.nodes).filter(|nodes| !nodes.is_empty()).collect();
            let mut links = partition::split_into_groups(&sides, all);
            links.extend(groups.iter().flat_map(|group| links_leaving(group, all)));
            (links, separate(sides))
        }
        LinkSelector::Halves => {
            let small = 1 + stream.uniform_below((order.len() as u64 / 2).max(1)) as usize;
            let groups = [set(&order[..small]), set(&order[small..])];
            (partition::split_into_groups(&groups, all), separate(groups.into()))
        }
        LinkSelector::Isolate(target) => {
            let node = victim(*target, stream);
            (partition::isolate(node, all), affects("isolation", &[node]))
        }
        LinkSelector::Mute(target) => {
            let node = victim(*target, stream);
            (partition::cut_outgoing(node, all), affects("mute", &[node]))
        }
        LinkSelector::Deaf(target) => {
            let node = victim(*target, stream);
            (partition::cut_incoming(node, all), affects("deaf", &[node]))
        }
        LinkSelector::Pair => {
            let (a, b) = (order[0], order[order.len() - 1]);
            (partition::cut_between(a, b), affects("pair", &[a, b]))
        }
        LinkSelector::OneWay => {
            let (from, to) = (order[0], order[order.len() - 1]);
            (partition::cut_one_way(from, to), FaultDetail::new("one-way"))
        }
        LinkSelector::Bridge => {
            let middle = order.len() / 2;
            let (left, right) = (set(&order[..middle]), set(&order[middle + 1..]));
            let detail = affects("bridge", &[order[middle]]);
            let detail = FaultDetail { groups: vec![left, right], ..detail };
            (partition::cut_with_bridge(order[middle], left, right), detail)
        }
        LinkSelector::Pairs(named) => {
            let mut links = Vec::new();
            for &(a, b) in named {
                let (a, b) = (addresses(&[a], stream), addresses(&[b], stream));
                links.extend(links_between(&a, &b).flat_map(|(a, b)| partition::cut_between(a, b)));
            }
            let between_nodes = links.iter().filter(|link| is_between_nodes(link));
            let ends: Vec<NodeId> = between_nodes.map(|link| link.0).collect();
            (links, affects("pair", &ends))
        }
        LinkSelector::FromTo(from, to) => {
            let (from, to) = (addresses(from, stream), addresses(to, stream));
            (links_between(&from, &to).collect(), FaultDetail::new("one-way"))
        }
        LinkSelector::MajorityRing => (partition::majority_ring(&order), affects("ring", &order)),
    };
    let detail = with_links(detail, &pairs);
    (pairs, detail)
}

/// Returns the links from every address in `from` to every address in `to`. Clients have no links
/// to each other.
fn links_between(from: &BTreeSet<u64>, to: &BTreeSet<u64>) -> impl Iterator<Item = DirectedLink> {
    let links = from.iter().flat_map(move |&a| to.iter().map(move |&b| (a, b)));
    links.filter(|&(a, b)| a != b && a.min(b) < FIRST_CLIENT_ADDRESS)
}

/// Returns the links, in both directions, between the clients in `group` and the nodes outside the
/// group.
fn links_leaving(group: &LinkGroup, all: NodeSet) -> impl Iterator<Item = DirectedLink> {
    let outside = all.difference(group.nodes);
    group.clients.iter().flat_map(move |&client| {
        outside.iter().flat_map(move |node| partition::cut_between(client_endpoint(client), node))
    })
}

fn is_between_nodes(&(from, to): &DirectedLink) -> bool {
    from.max(to) < FIRST_CLIENT_ADDRESS
}

/// Adds the affected links to a fault's description. The links of clients are listed in the
/// `client-links` parameter, as in `c1>n2 n2>c1`.
fn with_links(detail: FaultDetail, all_links: &[DirectedLink]) -> FaultDetail {
    let (links, client_links): (Vec<_>, Vec<_>) =
        all_links.iter().copied().partition(is_between_nodes);
    let detail = FaultDetail { links, ..detail };
    if client_links.is_empty() {
        return detail;
    }
    let name = |address: u64| match address.checked_sub(FIRST_CLIENT_ADDRESS) {
        Some(client) => format!("c{client}"),
        None => format!("n{address}"),
    };
    let names = client_links.iter().map(|&(from, to)| format!("{}>{}", name(from), name(to)));
    detail.with_text("client-links", names.collect::<Vec<_>>().join(" "))
}
