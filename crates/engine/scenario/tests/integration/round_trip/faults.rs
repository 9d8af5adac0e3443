//! Proptest strategies that generate arbitrary faults.

use proptest::collection::{btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use squall_environment::PathPrefix;
use squall_scenario::{
    ClockSkewDirection, Clog, Crash, CrashLoop, CrashMode, CrashPoint, CrashPointDistribution,
    Disk, DiskFaultKind, DiskFaultOptions, Drift, EffectClass, EffectStage, Endpoint, Fault,
    FaultDistribution, FaultTarget, Flap, Jump, LinkConditionsDistribution, LinkFault, LinkGroup,
    LinkOptions, LinkSelector, Links, Load, LoadChange, MemberChange, MemberChangeDistribution,
    MemberChangeKind, Membership, MessageSelector, Pacing, PacingOverride, Partition, Pause,
    RandomFaultGenerator, Reconfigure, Restart, RestartSettingChoices, ScriptedFault, Task,
    ThreadStall, TickStall, Transfer, Trigger, TriggerCondition, VoterBounds,
};
use squall_system::options::OptionValue;
use squall_system::{
    ConfChange, ConfTransition, ConfigOverrides, MessageKind, MessageName, NodeSet,
};
use squall_trace::{CoveragePoint, Query};

use crate::round_trip::{INT_MAX, NODES, delay, nanos, positive, ppm};

fn target() -> impl Strategy<Value = FaultTarget> {
    prop_oneof![
        (1..=NODES).prop_map(FaultTarget::Node),
        Just(FaultTarget::Leader),
        Just(FaultTarget::Follower),
        Just(FaultTarget::Any),
        Just(FaultTarget::All),
        Just(FaultTarget::NonVoter),
        Just(FaultTarget::Tier(squall_scenario::TierName::new("proxy").unwrap())),
    ]
}

fn groups() -> impl Strategy<Value = LinkSelector> {
    (btree_set(1..=NODES, 2..6), 1..2_usize).prop_map(|(nodes, cut)| {
        let nodes: Vec<u64> = nodes.into_iter().collect();
        let (left, right) = nodes.split_at(cut);
        let set = |ids: &[u64]| ids.iter().copied().collect::<NodeSet>();
        let clients = (1..=left.len() as u64 % 3).collect();
        LinkSelector::Groups(vec![
            LinkGroup { nodes: set(left), roles: Vec::new(), clients },
            LinkGroup { nodes: set(right), roles: Vec::new(), clients: Vec::new() },
        ])
    })
}

fn shape() -> impl Strategy<Value = LinkSelector> {
    prop_oneof![
        groups(),
        Just(LinkSelector::Halves),
        Just(LinkSelector::MajorityRing),
        Just(LinkSelector::Bridge),
        Just(LinkSelector::Pair),
        Just(LinkSelector::OneWay),
        target().prop_map(LinkSelector::Isolate),
        target().prop_map(LinkSelector::Mute),
        target().prop_map(LinkSelector::Deaf),
        vec(
            (endpoint(), target().prop_map(Endpoint::Nodes))
                .prop_filter("distinct", |(a, b)| a != b),
            1..3
        )
        .prop_map(LinkSelector::Pairs),
        (vec(endpoint(), 1..3), vec(endpoint(), 1..3))
            .prop_map(|(a, b)| LinkSelector::FromTo(a, b)),
    ]
}

fn endpoint() -> impl Strategy<Value = Endpoint> {
    prop_oneof![target().prop_map(Endpoint::Nodes), (1..=3_u64).prop_map(Endpoint::Client)]
}

fn kinds() -> impl Strategy<Value = Vec<MessageSelector>> {
    let kind = select(MessageKind::ALL.to_vec()).prop_map(MessageSelector::Kind);
    let name = "[A-Za-z]{1,12}".prop_filter_map("empty", |name| MessageName::new(&name));
    (vec(kind, 0..3), vec(name.prop_map(MessageSelector::Name), 0..3))
        .prop_map(|(kinds, names)| [kinds, names].concat())
}

/// Generates a `[[net.link]]` entry.
pub(crate) fn link_options() -> impl Strategy<Value = LinkOptions> {
    let conditions =
        (links(), ppm()).prop_map(|(links, loss)| LinkFault { loss: Some(loss), ..links });
    let node = || (1..=NODES).prop_map(|id| Endpoint::Nodes(FaultTarget::Node(id)));
    let shape = prop_oneof![
        groups(),
        (vec(node(), 1..3), vec(node(), 1..3)).prop_map(|(a, b)| LinkSelector::FromTo(a, b)),
    ];
    (shape, kinds(), conditions, any::<bool>()).prop_map(|(shape, kinds, quality, optional)| {
        LinkOptions { shape, kinds, quality, optional }
    })
}

fn crash_how() -> impl Strategy<Value = CrashMode> {
    prop_oneof![Just(CrashMode::Power), Just(CrashMode::Kill), Just(CrashMode::Stop)]
}

fn links() -> impl Strategy<Value = LinkFault> {
    let rest = (option::of(ppm()), option::of(1..1_u64 << 40), option::of(any::<bool>()));
    (option::of(delay()), option::of(ppm()), option::of(ppm()), option::of(ppm()), rest)
        .prop_map(|(delay, loss, duplicate, reorder, (corrupt, bandwidth, in_order))| LinkFault {
            delay,
            loss,
            duplicate,
            reorder,
            corrupt,
            bandwidth,
            in_order,
        })
        .boxed()
}

fn range<T: Ord + Copy + std::fmt::Debug>(
    of: impl Strategy<Value = T> + Clone,
) -> impl Strategy<Value = (T, T)> {
    (of.clone(), of).prop_map(|(a, b)| (a.min(b), a.max(b)))
}

fn link_ranges() -> impl Strategy<Value = LinkConditionsDistribution> {
    (links(), option::of(range(0..=1_000_000_u32)), option::of(range(1..1_u64 << 40))).prop_map(
        |(links, loss, bandwidth)| LinkConditionsDistribution { loss, bandwidth, ..links.into() },
    )
}

fn directions() -> impl Strategy<Value = Vec<ClockSkewDirection>> {
    vec(prop_oneof![Just(ClockSkewDirection::Ahead), Just(ClockSkewDirection::Behind)], 1..3)
}

/// Generates restart settings, in the order in which the parser returns them.
fn setup() -> impl Strategy<Value = RestartSettingChoices> {
    let ints = || option::of(vec((512..=INT_MAX).prop_map(OptionValue::Int), 1..3));
    let flags = || option::of(vec(any::<bool>().prop_map(OptionValue::Flag), 1..3));
    let members =
        option::of((1..=1_u64 << (NODES - 1)).prop_map(|bits| vec![OptionValue::Int(2 * bits)]));
    let options = (ints(), ints(), flags(), flags(), members);
    options.prop_map(|(snapshots, segments, pre_vote, quorum, members)| {
        let lists = [
            ("snapshot-every", snapshots),
            ("segment-bytes", segments),
            ("pre-vote", pre_vote),
            ("check-quorum", quorum),
            (ConfigOverrides::MEMBERS_KEY, members),
        ];
        RestartSettingChoices(
            lists.into_iter().filter_map(|(key, values)| Some((key.into(), values?))).collect(),
        )
    })
}

fn up() -> impl Strategy<Value = (u64, u64)> {
    range(1_000_000..10_000_000_000_u64)
}

fn random_process_or_clock_fault() -> impl Strategy<Value = FaultDistribution> {
    let targets = || vec(target(), 1..3);
    let how = || vec(crash_how(), 1..3);
    prop_oneof![
        (vec(shape(), 1..4), any::<bool>())
            .prop_map(|(shape, in_flight)| FaultDistribution::Clog { shape, in_flight }),
        (vec(shape(), 1..4), up())
            .prop_map(|(shape, period)| FaultDistribution::Flap { shape, period }),
        (targets(), 0..=1_000_000_u32)
            .prop_map(|(target, gradual)| FaultDistribution::Pause { target, gradual }),
        targets().prop_map(|target| FaultDistribution::TickStall { target }),
        (targets(), range(1..100_u64)).prop_map(|(target, call)| FaultDistribution::ThreadStall {
            target,
            call,
            function: (call.0 % 2 == 0).then(|| "*".to_owned()),
            late: (call.0 % 4 == 1).then_some((call.0 * 1000, call.1 * 1000)),
        }),
        ("[a-z]{1,4}", targets())
            .prop_map(|(name, target)| FaultDistribution::Task { name, target }),
        (targets(), how(), up()).prop_map(|(target, how, up)| FaultDistribution::CrashLoop {
            target,
            how,
            up
        }),
        (targets(), how(), setup()).prop_map(|(target, how, setup)| FaultDistribution::Restart {
            target,
            how,
            setup
        }),
        (targets(), range(0..=900_000_u32), directions()).prop_map(|(target, rate, directions)| {
            FaultDistribution::Drift { target, rate, directions }
        }),
        (targets(), range(0..3_600_000_000_000_u64), directions()).prop_map(
            |(target, by, directions)| FaultDistribution::Jump { target, by, directions }
        ),
    ]
    .boxed()
}

const PACES: [PacingOverride; 4] = [
    PacingOverride::Unchanged,
    PacingOverride::Paused,
    PacingOverride::Custom(Pacing::Closed { think: 0 }),
    PacingOverride::Custom(Pacing::Open { every: 2_000 }),
];

fn scripted_process_or_clock_fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        (shape(), any::<bool>())
            .prop_map(|(shape, in_flight)| Fault::Clog(Clog { shape, in_flight })),
        (shape(), positive()).prop_map(|(shape, period)| Fault::Flap(Flap { shape, period })),
        (target(), any::<bool>())
            .prop_map(|(target, gradual)| Fault::Pause(Pause { target, gradual })),
        target().prop_map(|target| Fault::TickStall(TickStall { target })),
        (target(), 1..100_u64).prop_map(|(target, call)| Fault::ThreadStall(ThreadStall {
            target,
            call,
            function: (call % 2 == 0).then(|| "(*Log).Sync".to_owned()),
            late: (call % 4 == 1).then_some(call * 1000),
        })),
        ("[a-z]{1,4}", target()).prop_map(|(name, target)| Fault::Task(Task { name, target })),
        (vec(1..=3_u64, 0..3), select(PACES.to_vec()), 1..=NODES).prop_map(
            |(clients, pace, to)| {
                let to = (pace == PacingOverride::Unchanged || to > 2).then_some(to);
                Fault::Load(Load { orders: LoadChange { clients, pace, to } })
            }
        ),
        (target(), crash_how(), up()).prop_map(|(target, how, up)| Fault::CrashLoop(CrashLoop {
            target,
            how,
            up
        })),
        (target(), crash_how(), setup()).prop_map(|(target, how, setup)| Fault::Restart(Restart {
            target,
            how,
            setup: setup.choose(|_| 0)
        })),
        (target(), range(0..=900_000_u32), directions()).prop_map(|(target, rate, directions)| {
            Fault::Drift(Drift { target, rate, directions })
        }),
        (target(), range(0..3_600_000_000_000_u64), directions())
            .prop_map(|(target, by, directions)| Fault::Jump(Jump { target, by, directions })),
    ]
    .boxed()
}

fn effect_class() -> impl Strategy<Value = EffectClass> {
    use EffectClass::{Any, Name, Send, Sync, Write};
    select(vec![Any, Write, Sync, Name, Send])
}

/// Generates a disk fault with all parameters set, including those that its kind ignores.
fn disk_fault() -> impl Strategy<Value = DiskFaultOptions> {
    let numbers = (ppm(), 0..1_u64 << 40, 1..=1_000_u32, 2..=1_000_000_u32);
    let files = option::of("[a-z*/]{1,6}".prop_map(|text| PathPrefix::new(&text)));
    (select(DiskFaultKind::ALL.to_vec()), numbers, any::<bool>(), files)
        .prop_map(|(kind, (chance, room, count, times), unnoticed, files)| DiskFaultOptions {
            kind,
            chance,
            room,
            count,
            unnoticed,
            times,
            sync: room,
            age: room + 1,
            from: unnoticed.then_some(u64::from(count) % NODES + 1),
            files,
        })
        .boxed()
}

fn one(kind: DiskFaultKind, like: &DiskFaultOptions) -> DiskFaultOptions {
    use DiskFaultKind::{
        BitRot, Full, IoError, LyingSync, Misdirect, Restore, Slow, Stall, SyncDrops, SyncKeeps,
        Unreadable, Wipe,
    };
    let default = DiskFaultOptions::new(kind);
    let some = DiskFaultOptions { files: like.files.clone(), ..default.clone() };
    match kind {
        IoError | SyncDrops | SyncKeeps | LyingSync | Misdirect => {
            DiskFaultOptions { chance: like.chance, ..some }
        }
        BitRot | Unreadable => DiskFaultOptions { count: like.count, ..some },
        Slow => DiskFaultOptions { times: like.times, sync: like.sync, ..some },
        Restore => DiskFaultOptions { age: like.age, from: like.from, ..default },
        Full => DiskFaultOptions { room: like.room, ..default },
        Wipe => DiskFaultOptions { unnoticed: like.unnoticed, ..default },
        Stall => default,
    }
}

pub(crate) fn swarm() -> impl Strategy<Value = RandomFaultGenerator> {
    let fault = prop_oneof![
        vec(shape(), 1..4).prop_map(|shape| FaultDistribution::Partition { shape }),
        ((vec(target(), 1..3), vec(crash_how(), 1..3), ppm()), vec(effect_class(), 0..3)).prop_map(
            |((target, how, chance), of)| FaultDistribution::Crash {
                target,
                how,
                point: CrashPointDistribution { chance, classes: of },
            }
        ),
        (vec(target(), 1..3), subsequence(DiskFaultKind::ALL.to_vec(), 1..5), disk_fault())
            .prop_map(|(target, whats, like)| FaultDistribution::Disk {
                target,
                fault: whats.into_iter().map(|what| one(what, &like)).collect(),
            }),
        (link_ranges(), vec(shape(), 0..3), kinds()).prop_map(|(conditions, shape, kinds)| {
            FaultDistribution::Links { quality: conditions, shape, kinds }
        }),
        (vec(member_kind(), 1..4), ppm(), voters()).prop_map(|(kinds, joint, voters)| {
            FaultDistribution::Membership {
                change: MemberChangeDistribution { kinds, joint, voters },
            }
        }),
        random_process_or_clock_fault(),
    ];
    let every = (positive(), positive()).prop_map(|(a, b)| (a.min(b), a.max(b)));
    let duration = (nanos(), nanos());
    (ppm(), every, duration, vec(when(), 0..3), fault)
        .prop_map(|(on, every, (a, b), when, fault)| RandomFaultGenerator {
            probability: on,
            every: (!on.is_multiple_of(6) || when.is_empty()).then_some(every),
            duration: (a.min(b), a.max(b)),
            when,
            limit: on.is_multiple_of(3).then_some(u64::from(on / 3) + 1),
            aimed: on / 2,
            fault,
        })
        .boxed()
}

/// Generates a `when` condition that triggers at most once.
pub(crate) fn when_once() -> impl Strategy<Value = TriggerCondition> {
    when().prop_map(|when| TriggerCondition { times: 1, cooldown: 0, ..when })
}

fn when() -> impl Strategy<Value = TriggerCondition> {
    let query = select(vec!["k:raft.role node:n2 candidate", "type:Append from:n1 -to:n3"]);
    let what = prop_oneof![
        query.prop_map(|text| Trigger::Event(Query::parse(text).expect("valid filter"))),
        select(CoveragePoint::ALL.to_vec()).prop_map(Trigger::Coverage),
        Just(Trigger::Call("apply".to_owned())),
    ];
    let numbers = (1..=u32::MAX, nanos(), 1..=1_000_u32, nanos());
    (what, numbers).prop_map(|(what, (nth, after, times, every))| TriggerCondition {
        trigger: what,
        nth,
        after,
        times,
        cooldown: every,
    })
}

fn member_kind() -> impl Strategy<Value = MemberChangeKind> {
    select(MemberChangeKind::ALL.to_vec())
}

fn voters() -> impl Strategy<Value = VoterBounds> {
    (1..=63_u64, 1..=63_u64).prop_map(|(a, b)| VoterBounds { min: a.min(b), max: a.max(b) })
}

fn change() -> impl Strategy<Value = Fault> {
    let change = (0..3, 1..=NODES).prop_map(|(kind, id)| match kind {
        0 => ConfChange::AddVoter(id),
        1 => ConfChange::AddLearner(id),
        _ => ConfChange::Remove(id),
    });
    prop_oneof![
        (1..=NODES).prop_map(|to| Fault::Transfer(Transfer { to })),
        (vec(change, 1..5), any::<bool>()).prop_map(|(changes, joint)| Fault::Reconfigure(
            Reconfigure {
                changes,
                transition: if joint { ConfTransition::Joint } else { ConfTransition::Auto },
            }
        )),
    ]
}

pub(crate) fn fault() -> impl Strategy<Value = ScriptedFault> {
    let stage = proptest::sample::select(&EffectStage::ALL);
    let point = prop_oneof![
        Just(CrashPoint::Now),
        (1..=u32::MAX, effect_class(), stage).prop_map(|(n, of, stage)| CrashPoint::Effect {
            n,
            class: of,
            stage
        }),
    ];
    let fault = prop_oneof![
        shape().prop_map(|shape| Fault::Partition(Partition { shape })),
        (target(), crash_how(), point).prop_map(|(target, how, point)| {
            let point = if how == CrashMode::Stop { CrashPoint::Now } else { point };
            Fault::Crash(Crash { target, how, point })
        }),
        (links(), option::of(shape()), kinds()).prop_map(
            |(conditions, shape, kinds)| Fault::Links(Links { quality: conditions, shape, kinds })
        ),
        (target(), disk_fault())
            .prop_map(|(target, like)| Fault::Disk(Disk { target, fault: one(like.kind, &like) })),
        change(),
        (member_kind(), any::<u64>(), any::<bool>(), voters()).prop_map(
            |(kind, draw, joint, voters)| {
                Fault::Membership(Membership {
                    change: MemberChange { kind, seed: draw, joint, voters },
                })
            }
        ),
        scripted_process_or_clock_fault(),
    ];
    let times = (nanos(), nanos(), option::of(when()), option::of(when_once()));
    (times, any::<bool>(), fault)
        .prop_map(|((at, duration, when, until), optional, fault)| ScriptedFault {
            id: String::new(),
            stream: None,
            at,
            when,
            duration,
            until: until.filter(|_| matches!(fault, Fault::Partition(_) | Fault::Crash(_))),
            optional,
            fault,
        })
        .boxed()
}
