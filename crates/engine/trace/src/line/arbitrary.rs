//! Proptest strategies for events. The declaration macros combine the per-type strategies in this
//! module, so new event kinds are covered automatically.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use squall_history::{CowStr, OpId, Outcome};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskError, DiskFault, EffectKind, EntryKind,
    HaltReason, MessageKind, MessageName, MessageSummary, NodeSet, Op, OpKind, Output, RaftEvent,
    RaftEventKind, RaftEventKinds, RaftVariation, ReadPath, Role,
};

use crate::codec::DISK_KINDS;
use crate::event::{CrashKind, DropReason, Event, EventKind, Phase, ReplyKind};
use crate::fault::FaultParameter;
use crate::subject::MessageId;
use crate::violation::Violation;

/// A type with a default proptest strategy.
pub(crate) trait AnyValue: Sized {
    /// Returns a strategy that generates arbitrary values of this type.
    fn any() -> BoxedStrategy<Self>;
}

/// Builds nested pairs from a list of identifiers, as an expression or a pattern. This works around
/// proptest's limit of twelve elements per tuple.
macro_rules! all {
    ($last:ident) => { $last };
    ($first:ident, $($rest:ident),*) => {
        ($first, $crate::line::arbitrary::all!($($rest),*))
    };
}

/// Implements [`AnyValue`] for a boxed struct with the given fields.
macro_rules! any_fields {
    ($Type:ident { $($field:ident: $Value:ty,)* }) => {
        impl $crate::line::arbitrary::AnyValue for Box<$Type> {
            fn any() -> proptest::strategy::BoxedStrategy<Self> {
                use proptest::strategy::Strategy;
                $(let $field = <$Value as $crate::line::arbitrary::AnyValue>::any();)*
                let fields = $crate::line::arbitrary::all!($($field),*);
                let build = |$crate::line::arbitrary::all!($($field),*)| Box::new($Type { $($field),* });
                fields.prop_map(build).boxed()
            }
        }
    };
}

pub(crate) use {all, any_fields};

macro_rules! any {
    ($($Type:ty: $values:expr;)*) => {
        $(impl AnyValue for $Type {
            fn any() -> BoxedStrategy<Self> {
                $values.boxed()
            }
        })*
    };
}

any! {
    u64: prop_oneof![1..64_u64, any::<u64>()];
    Option<u64>: option::of(u64::any());
    Option<bool>: any::<Option<bool>>();
    Option<CowStr>: option::of(CowStr::any());
    Vec<String>: vec(String::any(), 0..3);
    Vec<RaftVariation>: vec(select(RaftVariation::ALL.to_vec()), 0..3);
    ReplyKind: select(ReplyKind::ALL.to_vec());
    Option<Box<str>>: option::of(Box::<str>::any());
    Option<MessageName>: String::any().prop_map(|name| MessageName::new(&name));
    RaftEventKinds: vec(select(RaftEventKind::ALL.to_vec()), 0..4).prop_map(RaftEventKinds::from_iter);
    u32: any::<u32>();
    bool: any::<bool>();
    NodeSet: any::<u64>().prop_map(NodeSet::from_bits);
    String: prop_oneof!["[ -~]{0,12}", ".{0,6}", Just("\u{0}\u{1f}\u{7f}\"\\\n\u{2028}😀".to_string())];
    Option<String>: option::of(String::any());
    CowStr: String::any().prop_map(CowStr::from);
    Box<str>: String::any().prop_map(Into::into);
    Arc<str>: String::any().prop_map(Into::into);
    Option<Arc<str>>: option::of(Arc::<str>::any());
    bytes::Bytes: prop_oneof![
        vec(any::<u8>(), 0..6).prop_map(Into::into),
        String::any().prop_map(Into::into),
    ];
    Vec<(u64, u64)>: vec(any::<(u64, u64)>(), 0..4);
    Vec<NodeSet>: vec(NodeSet::any(), 0..3);
    Vec<(CowStr, FaultParameter)>: vec((CowStr::any(), FaultParameter::any()), 0..3);
    FaultParameter: prop_oneof![
        any::<i64>().prop_map(FaultParameter::Number),
        CowStr::any().prop_map(FaultParameter::Text),
        any::<bool>().prop_map(FaultParameter::Flag),
        NodeSet::any().prop_map(FaultParameter::Nodes),
    ];
    BTreeMap<String, u64>: proptest::collection::btree_map("[a-z.]{1,8}", any::<u64>(), 0..3);
    squall_system::diagnostics::Level: select(squall_system::diagnostics::Level::ALL.to_vec());
    Role: select(Role::ALL.to_vec());
    EntryKind: select(EntryKind::ALL.to_vec());
    ReadPath: select(ReadPath::ALL.to_vec());
    MessageKind: select(MessageKind::ALL.to_vec());
    HaltReason: select(HaltReason::ALL.to_vec());
    Option<DiskError>: option::of(select(DiskError::ALL.to_vec()));
    DiskFault: select(DiskFault::ALL.to_vec());
    EffectKind: select(DISK_KINDS.map(|(_, act, _)| act).to_vec());
    Option<EffectKind>: option::of(select(EffectKind::ALL.to_vec()));
    CrashKind: select(CrashKind::ALL.to_vec());
    DropReason: select(DropReason::ALL.to_vec());
    Phase: select(Phase::ALL.to_vec());
    MessageId: any::<[u32; 3]>().prop_map(|[from, to, number]| MessageId {
        from: from.into(),
        to: to.into(),
        number: number.into(),
    });
    OpId: any::<[u64; 2]>().prop_map(|[client, number]| OpId { client, number });
    Box<Op>: op().prop_map(Box::new);
    Box<Outcome>: outcome().prop_map(Box::new);
    Box<AdminRequest>: admin().prop_map(Box::new);
    Box<Violation>: violation().prop_map(Box::new);
    MessageSummary: summary();
}

fn op() -> BoxedStrategy<Op> {
    let bytes = bytes::Bytes::any;
    (select(&OpKind::ALL[..]), bytes(), option::of(bytes()), bytes())
        .prop_map(|(kind, key, expect, value)| kind.to_op(key, expect, value))
        .boxed()
}

fn outcome() -> BoxedStrategy<Outcome> {
    let output = prop_oneof![
        option::of(bytes::Bytes::any()).prop_map(Output::Value),
        Just(Output::Done),
        any::<bool>().prop_map(Output::Swapped),
    ];
    prop_oneof![
        (output, ReadPath::any(), any::<u64>()).prop_map(|(output, path, index)| Outcome::Ok {
            output,
            path,
            index
        }),
        CowStr::any().prop_map(Outcome::Failed),
        CowStr::any().prop_map(Outcome::Unknown),
    ]
    .boxed()
}

fn admin() -> BoxedStrategy<AdminRequest> {
    let node = || 1..=NodeSet::MAX;
    let change = prop_oneof![
        node().prop_map(ConfChange::AddVoter),
        node().prop_map(ConfChange::AddLearner),
        node().prop_map(ConfChange::Remove),
    ];
    let transition = select(vec![ConfTransition::Auto, ConfTransition::Joint]);
    prop_oneof![
        node().prop_map(|to| AdminRequest::Transfer { to }),
        (vec(change, 0..4), transition)
            .prop_map(|(changes, transition)| AdminRequest::Reconfigure { changes, transition }),
    ]
    .boxed()
}

fn summary() -> BoxedStrategy<MessageSummary> {
    let head = (MessageKind::any(), any::<Option<bool>>(), any::<Option<u32>>(), any::<u32>());
    (head, Option::<MessageName>::any(), any::<[Option<u64>; 4]>())
        .prop_map(|((kind, reject, entries, bytes), name, [term, index, log_term, commit])| {
            MessageSummary { kind, name, reject, entries, bytes, term, index, log_term, commit }
        })
        .boxed()
}

fn violation() -> BoxedStrategy<Violation> {
    let numbers = || vec(any::<u64>(), 0..3);
    let lists = (vec(OpId::any(), 0..3), vec(u64::any(), 0..3), numbers(), numbers());
    (CowStr::any(), String::any(), String::any(), any::<u64>(), lists)
        .prop_map(|(check, kind, message, at, (ops, nodes, indexes, core))| Violation {
            check,
            kind,
            message,
            at,
            ops,
            nodes,
            indexes,
            core,
        })
        .boxed()
}

/// Returns a strategy for arbitrary events, about half of which are Raft events.
pub(crate) fn event() -> BoxedStrategy<Event> {
    let noted = (u64::any(), RaftEvent::any())
        .prop_map(|(node, raft_event)| EventKind::Raft { node, raft_event });
    let kind = prop_oneof![EventKind::any(), noted];
    let cause = prop_oneof![Just(Event::NO_CAUSE), any::<u64>()];
    (any::<u64>(), any::<u64>(), cause, kind)
        .prop_map(|(seq, at, cause, kind)| Event { seq, at, cause, kind })
        .boxed()
}
