//! Arbitrary events for property tests. The declaration macros combine the per-type generators in
//! this module, so new event kinds are covered automatically.
//!
//! Values are generated directly and don't shrink. They are small, and a composition of proptest's
//! generic strategies for each kind would take longer to compile than the rest of the crate.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use squall_history::{CowStr, OpId, Outcome};
use squall_system::diagnostics::Level;
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskError, DiskFault, EffectKind, EntryKind,
    HaltReason, MessageKind, MessageName, MessageSummary, NodeSet, Op, OpKind, Output,
    RaftEventKind, RaftEventKinds, RaftVariation, ReadPath, Role,
};

use crate::any_value::{AnyValue, Source, any_fields};
use crate::check_id::HealthCheck;
use crate::codec::DISK_KINDS;
use crate::event::{CrashKind, DropReason, Event, EventKind, Phase, ReplyKind};
use crate::exemption::Exemption;
use crate::fault::{FaultKind, FaultParameter};
use crate::health::HealthResult;
use crate::signature::Circumstance;
use crate::signature::Signature;
use crate::subject::MessageId;
use crate::verdict::InconclusiveCause;
use crate::violation::{Moment, Status, Violation};

any_fields!(OpId { client, number });
any_fields!(Moment { seq, at });
any_fields!(Violation {
    signature,
    circumstances,
    status,
    key,
    message,
    remarks,
    deadline,
    at,
    happened,
    ops,
    nodes,
    indexes,
    core
});
any_fields!(MessageSummary { kind, name, reject, entries, bytes, term, index, log_term, commit });

macro_rules! any {
    ($source:ident; $($(impl<$($T:ident),*>)? for $Type:ty: $value:expr;)*) => {
        $(impl$(<$($T: AnyValue),*>)? AnyValue for $Type {
            fn generate($source: &mut Source) -> Self {
                $value
            }
        })*
    };
}

any! { source;
    impl<T> for Option<T>: source.any::<bool>().then(|| source.any());
    impl<T> for Vec<T>: source.list(3, T::generate);
    impl<T> for Box<T>: Box::new(source.any());
    impl<A, B> for (A, B): (source.any(), source.any());
    for u64: if source.any() { source.node() } else { source.0.next_u64() };
    for u32: source.0.next_u32();
    for bool: source.below(2) == 0;
    for NodeSet: NodeSet::from_bits(source.0.next_u64());
    for String: text(source);
    for CowStr: text(source).into();
    for Box<str>: text(source).into();
    for Arc<str>: text(source).into();
    for bytes::Bytes: match source.any() {
        true => source.list(5, |source| source.below(256) as u8).into(),
        false => text(source).into(),
    };
    for MessageName: MessageName::new(&format!("m{}", text(source))).expect("the name is not empty");
    for RaftEventKinds: source.list(3, |source| source.choose(&RaftEventKind::ALL)).into_iter().collect();
    for BTreeMap<String, Vec<String>>: source.any::<Vec<_>>().into_iter().collect();
    for BTreeMap<String, u64>: source.any::<Vec<_>>().into_iter().collect();
    for FaultParameter: match source.below(4) {
        0 => FaultParameter::Number(source.0.next_u64() as i64),
        1 => FaultParameter::Text(source.any()),
        2 => FaultParameter::Flag(source.any()),
        _ => FaultParameter::Nodes(source.any()),
    };
    for RaftVariation: source.choose(&RaftVariation::ALL);
    for Signature: Signature::new("check", &format!("kind#{}", text(source)));
    for Status: match source.below(3) {
        0 => Status::New,
        1 => Status::Expected,
        _ => Status::Known(source.any()),
    };
    for Circumstance: source.choose(&Circumstance::ALL);
    for ReplyKind: source.choose(&ReplyKind::ALL);
    for Level: source.choose(&Level::ALL);
    for Role: source.choose(&Role::ALL);
    for EntryKind: source.choose(&EntryKind::ALL);
    for ReadPath: source.choose(&ReadPath::ALL);
    for MessageKind: source.choose(&MessageKind::ALL);
    for HaltReason: source.choose(&HaltReason::ALL);
    for DiskError: source.choose(&DiskError::ALL);
    for DiskFault: source.choose(&DiskFault::ALL);
    for EffectKind: source.choose(&DISK_KINDS.map(|(_, act, _)| act));
    for FaultKind: source.choose(&FaultKind::ALL);
    for crate::FaultId: crate::FaultId::numbered(source.any());
    for InconclusiveCause: source.choose(&InconclusiveCause::ALL);
    for CrashKind: source.choose(&CrashKind::ALL);
    for Exemption: source.choose(&Exemption::ALL);
    for HealthCheck: source.choose(&HealthCheck::ALL);
    for HealthResult: source.choose(&HealthResult::ALL);
    for DropReason: source.choose(&DropReason::ALL);
    for Phase: source.choose(&Phase::ALL);
    for MessageId: MessageId {
        from: source.any::<u32>().into(),
        to: source.any::<u32>().into(),
        number: source.any::<u32>().into(),
    };
    for Op: source.choose(&OpKind::ALL).to_op(source.any(), source.any(), source.any());
    for Output: match source.below(3) {
        0 => Output::Value(source.any()),
        1 => Output::Swapped(source.any()),
        _ => Output::Done,
    };
    for Outcome: match source.below(3) {
        0 => Outcome::Ok { output: source.any(), path: source.any(), index: source.any() },
        1 => Outcome::Failed(source.any()),
        _ => Outcome::Unknown(source.any()),
    };
    for ConfChange: match source.below(3) {
        0 => ConfChange::AddVoter(source.node()),
        1 => ConfChange::AddLearner(source.node()),
        _ => ConfChange::Remove(source.node()),
    };
    for AdminRequest: match source.any() {
        true => AdminRequest::Transfer { to: source.node() },
        false => AdminRequest::Reconfigure {
            changes: source.any(),
            transition: source.choose(&[ConfTransition::Auto, ConfTransition::Joint]),
        },
    };
    for Event: Event {
        seq: source.any(),
        at: source.any(),
        cause: source.any::<Option<u64>>().unwrap_or(Event::NO_CAUSE),
        kind: match source.any() {
            true => EventKind::Raft { node: source.any(), raft_event: source.any() },
            false => source.any(),
        },
    };
}

fn text(source: &mut Source) -> String {
    let characters = match source.below(3) {
        0 => source.list(12, |source| char::from(b' ' + source.below(95) as u8)),
        1 => source.list(6, |source| char::from_u32(source.below(0x2_0000) as u32).unwrap_or('\n')),
        _ => return "\u{0}\u{1f}\u{7f}\"\\\n\u{2028}😀".to_owned(),
    };
    String::from_iter(characters)
}

/// Returns a strategy for arbitrary events, about half of which are Raft events.
pub(crate) fn event() -> impl Strategy<Value = Event> {
    Event::any()
}
