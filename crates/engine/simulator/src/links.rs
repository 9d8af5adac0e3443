//! Network addresses, and the links between them that a scenario selects.

use std::collections::BTreeSet;

use squall_environment::network::FIRST_CLIENT_ADDRESS;
use squall_environment::partition::DirectedLink;
use squall_environment::{KeyedRng, RngStream, StreamKey, partition};
use squall_history::client::{client_in_slot, slot};
use squall_scenario::{Endpoint, FaultTarget, LinkGroup, LinkSelector};
use squall_system::{NodeId, NodeSet};
use squall_trace::FaultDetail;

/// Returns a client's network address. Client addresses are higher than all node IDs.
pub(crate) fn client_endpoint(client: u64) -> u64 {
    FIRST_CLIENT_ADDRESS + slot(client)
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
    let mut resolver = Resolver { all, order, pick: &victim, stream };

    let (links, detail) = resolver.resolve(shape);
    let detail = with_links(detail, &links);
    (links, detail)
}

/// The links of a shape, and a description of the shape that doesn't list them yet.
type Resolved = (Vec<DirectedLink>, FaultDetail);

/// Makes the choices that turn one shape into links.
struct Resolver<'a> {
    all: NodeSet,
    /// All nodes in a random order, from which the shapes without targets take theirs.
    order: Vec<NodeId>,
    pick: &'a dyn Fn(FaultTarget, &mut RngStream) -> Option<NodeId>,
    stream: &'a mut RngStream,
}

impl Resolver<'_> {
    fn resolve(&mut self, shape: &LinkSelector) -> Resolved {
        match shape {
            LinkSelector::Groups(groups) => self.groups(groups),
            LinkSelector::Halves => self.halves(),
            LinkSelector::Bridge => self.bridge(),
            LinkSelector::Pairs(pairs) => self.pairs(pairs),
            LinkSelector::Isolate(target) => {
                let node = self.victim(*target);
                (partition::isolate(node, self.all), affects("isolation", &[node]))
            }
            LinkSelector::Mute(target) => {
                let node = self.victim(*target);
                (partition::cut_outgoing(node, self.all), affects("mute", &[node]))
            }
            LinkSelector::Deaf(target) => {
                let node = self.victim(*target);
                (partition::cut_incoming(node, self.all), affects("deaf", &[node]))
            }
            LinkSelector::Pair => {
                let (a, b) = self.random_link();
                (partition::cut_between(a, b), affects("pair", &[a, b]))
            }
            LinkSelector::OneWay => {
                let (from, to) = self.random_link();
                (partition::cut_one_way(from, to), FaultDetail::new("one-way"))
            }
            LinkSelector::FromTo(from, to) => {
                let from = self.addresses(from);
                let to = self.addresses(to);
                (links_between(&from, &to).collect(), FaultDetail::new("one-way"))
            }
            LinkSelector::MajorityRing => {
                (partition::majority_ring(&self.order), affects("ring", &self.order))
            }
        }
    }

    /// Separates the given groups of nodes and clients.
    fn groups(&mut self, groups: &[LinkGroup]) -> Resolved {
        let all = self.all;
        let groups = resolve_roles(groups, all, |role| self.victim(role));
        let mut sides: Vec<NodeSet> =
            groups.iter().map(|group| group.nodes).filter(|nodes| !nodes.is_empty()).collect();

        let mut links = partition::split_into_groups(&sides, all);
        links.extend(groups.iter().flat_map(|group| links_leaving(group, all)));

        // A node in no group is cut off from all others, so the event shows it as a side of its own.
        let grouped = sides.iter().fold(NodeSet::EMPTY, |nodes, side| nodes.union(*side));
        sides.extend(all.difference(grouped).iter().map(|node| node_set(&[node])));
        (links, FaultDetail { groups: sides, ..FaultDetail::default() })
    }

    /// Separates up to half of the nodes from the others.
    fn halves(&mut self) -> Resolved {
        let half = (self.order.len() as u64 / 2).max(1);
        let size = 1 + self.stream.uniform_below(half) as usize;
        let groups = vec![node_set(&self.order[..size]), node_set(&self.order[size..])];

        let links = partition::split_into_groups(&groups, self.all);
        (links, FaultDetail { groups, ..FaultDetail::default() })
    }

    /// Separates two groups of nodes, both of which stay connected to one remaining node.
    fn bridge(&self) -> Resolved {
        let middle = self.order.len() / 2;
        let bridge = self.order[middle];
        let left = node_set(&self.order[..middle]);
        let right = node_set(&self.order[middle + 1..]);

        let detail = FaultDetail { groups: vec![left, right], ..affects("bridge", &[bridge]) };
        (partition::cut_with_bridge(bridge, left, right), detail)
    }

    /// Cuts both directions between the two ends of each pair.
    fn pairs(&mut self, pairs: &[(Endpoint, Endpoint)]) -> Resolved {
        let mut links = Vec::new();
        for &(a, b) in pairs {
            let a = self.addresses(&[a]);
            let b = self.addresses(&[b]);
            links.extend(links_between(&a, &b).flat_map(|(a, b)| partition::cut_between(a, b)));
        }

        let between_nodes = links.iter().filter(|link| is_between_nodes(link));
        let ends: Vec<NodeId> = between_nodes.map(|link| link.0).collect();
        (links, affects("pair", &ends))
    }

    fn random_link(&self) -> DirectedLink {
        (self.order[0], self.order[self.order.len() - 1])
    }

    /// Resolves a target to a node, or to a random one if no node matches.
    fn victim(&mut self, target: FaultTarget) -> NodeId {
        (self.pick)(target, self.stream).unwrap_or(self.order[0])
    }

    /// Resolves endpoints to network addresses.
    fn addresses(&mut self, ends: &[Endpoint]) -> BTreeSet<u64> {
        let mut addresses = BTreeSet::new();
        for end in ends {
            match *end {
                Endpoint::Nodes(FaultTarget::All) => addresses.extend(self.all.iter()),
                Endpoint::Nodes(target) => addresses.extend([self.victim(target)]),
                Endpoint::Client(id) => addresses.extend([client_endpoint(id)]),
            }
        }
        addresses
    }
}

fn node_set(ids: &[NodeId]) -> NodeSet {
    ids.iter().copied().collect()
}

fn affects(how: &'static str, nodes: &[NodeId]) -> FaultDetail {
    FaultDetail::for_nodes(how, node_set(nodes))
}

/// Resolves the shape of a `[[net.link]]` entry, like [`resolve_links`].
pub(crate) fn resolve_named_links(
    shape: &LinkSelector,
    all: NodeSet,
    rng: &KeyedRng,
) -> (Vec<DirectedLink>, FaultDetail) {
    let named = |target, _: &mut RngStream| match target {
        FaultTarget::Node(id) => Some(id),
        _ => None,
    };

    // These entries name their nodes, so the random stream doesn't affect the result.
    resolve_links(shape, all, named, &mut rng.stream(StreamKey::Target(0)))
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
        Some(slot) => Endpoint::Client(client_in_slot(slot)).to_string(),
        None => format!("n{address}"),
    };
    let names = client_links.iter().map(|&(from, to)| format!("{}>{}", name(from), name(to)));
    detail.with_text("client-links", names.collect::<Vec<_>>().join(" "))
}
