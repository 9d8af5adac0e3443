//! Network addresses, and the links between them that a scenario selects.

use std::collections::BTreeSet;

use squall_environment::network::FIRST_CLIENT_ADDRESS;
use squall_environment::partition::DirectedLink;
use squall_environment::{RngStream, partition};
use squall_scenario::{Endpoint, FaultTarget, LinkGroup, LinkSelector};
use squall_system::{NodeId, NodeSet};
use squall_trace::FaultDetail;

/// Returns a client's network address. Client addresses are higher than all node IDs.
pub(crate) fn client_endpoint(client: u64) -> u64 {
    FIRST_CLIENT_ADDRESS + client
}

/// Returns the nodes in a random order.
pub(crate) fn shuffled(nodes: NodeSet, stream: &mut RngStream) -> Vec<NodeId> {
    let mut order: Vec<NodeId> = nodes.iter().collect();
    for i in (1..order.len()).rev() {
        order.swap(i, stream.uniform_below(i as u64 + 1) as usize);
    }
    order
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
            let groups = resolve_roles(groups, all, |role| victim(role, stream));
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

/// Adds a node to the groups for each of their roles, skipping a role that has no node left.
fn resolve_roles(
    groups: &[LinkGroup],
    all: NodeSet,
    mut pick: impl FnMut(FaultTarget) -> NodeId,
) -> Vec<LinkGroup> {
    let mut resolved = groups.to_vec();
    let mut free = groups.iter().fold(all, |free, group| free.difference(group.nodes));
    let roles = groups
        .iter()
        .enumerate()
        .flat_map(|(index, group)| group.roles.iter().map(move |role| (*role, index)));
    let mut roles: Vec<(FaultTarget, usize)> = roles.collect();
    // A random role must not take the leader first, and the rest is only known at the end.
    roles.sort_by_key(|(role, _)| (*role == FaultTarget::All, role.is_random()));
    for (role, index) in roles {
        // With this many draws, the chance of missing the last free node is below one in 10^13.
        let draws = (0..30 * all.len()).map(|_| pick(role));
        let nodes = match role {
            FaultTarget::All => free,
            _ => draws.filter(|node| free.contains(*node)).take(1).collect(),
        };
        free = free.difference(nodes);
        resolved[index].nodes = resolved[index].nodes.union(nodes);
    }
    resolved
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
        Some(client) => Endpoint::Client(client).to_string(),
        None => format!("n{address}"),
    };
    let names = client_links.iter().map(|&(from, to)| format!("{}>{}", name(from), name(to)));
    detail.with_text("client-links", names.collect::<Vec<_>>().join(" "))
}
