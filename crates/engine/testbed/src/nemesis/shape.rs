use squall_scenario::{LinkShape, Target};
use squall_sim::partition::DirectedLink;
use squall_sim::{RngStream, partition};
use squall_system::{MessageKind, NodeId, NodeSet};
use squall_trace::FaultDetail;

/// Resolves a shape to directed links among the nodes in `all`. Returns the links and their
/// description for the trace.
///
/// `victim` resolves the shape's targets. If it returns `None`, a random node is used.
///
/// # Panics
///
/// May panic if `all` has fewer than two nodes.
pub fn resolve(
    shape: &LinkShape,
    all: NodeSet,
    victim: impl Fn(Target, &mut RngStream) -> Option<NodeId>,
    stream: &mut RngStream,
) -> (Vec<DirectedLink>, FaultDetail) {
    let mut order: Vec<NodeId> = all.iter().collect();
    for i in (1..order.len()).rev() {
        order.swap(i, stream.below(i as u64 + 1) as usize);
    }
    let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
    let victim = |target, stream: &mut RngStream| victim(target, stream).unwrap_or(order[0]);
    let separate = |groups: Vec<NodeSet>| FaultDetail { groups, ..FaultDetail::default() };
    let strike = |how, nodes: &[NodeId]| FaultDetail::for_nodes(how, set(nodes));
    let (pairs, detail) = match shape {
        LinkShape::Groups(groups) => (partition::groups(groups, all), separate(groups.clone())),
        LinkShape::Halves => {
            let small = 1 + stream.below((order.len() as u64 / 2).max(1)) as usize;
            let groups = [set(&order[..small]), set(&order[small..])];
            (partition::groups(&groups, all), separate(groups.into()))
        }
        LinkShape::Isolate(target) => {
            let node = victim(*target, stream);
            (partition::isolate(node, all), strike("isolation", &[node]))
        }
        LinkShape::Mute(target) => {
            let node = victim(*target, stream);
            (partition::mute(node, all), strike("muteness", &[node]))
        }
        LinkShape::Deaf(target) => {
            let node = victim(*target, stream);
            (partition::deaf(node, all), strike("deafness", &[node]))
        }
        LinkShape::Pair => {
            let (a, b) = (order[0], order[order.len() - 1]);
            (partition::pair(a, b), strike("pair", &[a, b]))
        }
        LinkShape::OneWay => {
            let (from, to) = (order[0], order[order.len() - 1]);
            (partition::one_way(from, to), FaultDetail::new("one-way"))
        }
        LinkShape::Bridge => {
            let middle = order.len() / 2;
            let (left, right) = (set(&order[..middle]), set(&order[middle + 1..]));
            let detail = strike("bridge", &[order[middle]]);
            let detail = FaultDetail { groups: vec![left, right], ..detail };
            (partition::bridge(order[middle], left, right), detail)
        }
        LinkShape::Pairs(named) => {
            let pairs = named.iter().flat_map(|&(a, b)| partition::pair(a, b)).collect();
            let ends = named.iter().flat_map(|&(a, b)| [a, b]).collect::<Vec<_>>();
            (pairs, strike("pair", &ends))
        }
        LinkShape::FromTo(from, to) => {
            let mut ends = |targets: &[Target]| {
                let of = |&target: &Target| match target {
                    Target::All => all,
                    one => set(&[victim(one, stream)]),
                };
                targets.iter().map(of).fold(NodeSet::EMPTY, NodeSet::union)
            };
            let (from, to) = (ends(from), ends(to));
            (partition::from_to(from, to), FaultDetail::new("one-way"))
        }
        LinkShape::MajorityRing => (partition::majority_ring(&order), strike("ring", &order)),
    };
    let links = pairs.clone();
    (pairs, FaultDetail { links, ..detail })
}

/// Converts message types to the bit mask that the network uses. An empty list selects all types.
pub(crate) fn kinds(kinds: &[MessageKind]) -> u64 {
    match kinds {
        [] => u64::MAX,
        some => some.iter().fold(0, |bits, &kind| bits | 1 << kind as u64),
    }
}
