//! What a person wants to know of a failed run: the operations and faults around it, with the
//! role that each answering node had at that moment. Collected while the run goes.

use std::collections::BTreeMap;

use squall_history::{OpId, Outcome, Violation, Word};
use squall_scenario::Plan;
use squall_system::{Nanos, NodeId, Note, Op, Output, ReadPath, Role};
use squall_trace::{Event, FaultDetail, Kind, Verdict};

use crate::{program, words};

/// Lines of operations and of faults that a report shows at most.
const LINES_MAX: usize = 5;

/// Operations that are collected while it is not known whether the run fails.
const OPS_MAX: usize = 4096;

/// Operations, faults and roles, collected from the events.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    ops: BTreeMap<OpId, OperationRecord>,
    faults: Vec<FaultRecord>,
    /// Whether the run was too long, so that nothing is collected.
    is_dropped: bool,
    roles: BTreeMap<NodeId, (Role, u64)>,
}

/// What is known of an operation.
#[derive(Debug)]
struct OperationRecord {
    op: Op,
    invoked: Nanos,
    end: Option<OperationEnd>,
}

/// How an operation ended.
#[derive(Debug)]
struct OperationEnd {
    at: Nanos,
    outcome: Outcome,
    /// The node that answered; 0 for none.
    node: NodeId,
    /// What that node was, and in which term.
    role: Option<(Role, u64)>,
}

/// A fault that struck.
#[derive(Debug)]
struct FaultRecord {
    number: u32,
    name: Word,
    detail: Box<FaultDetail>,
    from: Nanos,
    to: Option<Nanos>,
}

impl Timeline {
    /// Takes in the next event.
    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            Kind::Note { node, note: Note::Role { role, term, .. } } => {
                self.roles.insert(*node, (*role, *term));
            }
            Kind::Crash { node, .. } | Kind::Halt { node, .. } => {
                self.roles.remove(node);
            }
            Kind::Invoke { id, op } => {
                let record = OperationRecord { op: (**op).clone(), invoked: event.at, end: None };
                self.ops.insert(*id, record);
            }
            Kind::Return { id, outcome, node } => {
                let role = self.roles.get(node).copied();
                if let Some(record) = self.ops.get_mut(id) {
                    let outcome = (**outcome).clone();
                    record.end = Some(OperationEnd { at: event.at, outcome, node: *node, role });
                }
            }
            Kind::FaultStart { fault, name, detail } => self.faults.push(FaultRecord {
                number: *fault,
                name: name.clone(),
                detail: detail.clone(),
                from: event.at,
                to: None,
            }),
            Kind::FaultEnd { fault, .. } => {
                for struck in self.faults.iter_mut().filter(|struck| struck.number == *fault) {
                    struck.to.get_or_insert(event.at);
                }
            }
            _ => {}
        }
    }

    /// As [`Timeline::observe`], but drops everything when the run becomes long: see
    /// [`Timeline::complete`].
    pub(crate) fn observe_short(&mut self, event: &Event) {
        if self.ops.len() > OPS_MAX {
            *self = Timeline { is_dropped: true, ..Timeline::default() };
        }
        if !self.is_dropped {
            self.observe(event);
        }
    }

    /// Runs the plan again if it has failed and its timeline was dropped.
    pub(crate) fn complete(&mut self, plan: &Plan, verdict: &Verdict) {
        if self.is_dropped && matches!(verdict, Verdict::Fail(_)) {
            *self = Timeline::default();
            program::run(plan, &mut |event| self.observe(event));
        }
    }

    /// The operations concerned, one line each, in the order of their invocations. If they are
    /// too many: those that the sentence names, and then the latest others.
    pub(crate) fn ops(&self, violation: &Violation) -> Vec<String> {
        let mut shown: Vec<(OpId, &OperationRecord)> = violation
            .ops
            .iter()
            .filter_map(|id| self.ops.get(id).map(|record| (*id, record)))
            .collect();
        shown.sort_by_key(|(id, record)| (record.invoked, *id));
        let mut hidden = 0;
        if shown.len() > LINES_MAX {
            let is_named = |(id, _): &(OpId, &OperationRecord)| names(&violation.message, *id);
            let (named, others): (Vec<_>, Vec<_>) = shown.into_iter().partition(is_named);
            hidden = others.len().saturating_sub(LINES_MAX.saturating_sub(named.len()));
            shown = named.into_iter().chain(others.into_iter().skip(hidden)).collect();
        }
        let mut lines: Vec<String> = shown.iter().map(|(id, record)| line(*id, record)).collect();
        if hidden > 0 {
            lines.push(format!("and {hidden} more"));
        }
        lines
    }

    /// The faults that struck before the violation, the last ones of them.
    pub(crate) fn faults(&self, before: Nanos) -> Vec<String> {
        let struck: Vec<&FaultRecord> = self.faults.iter().filter(|f| f.from <= before).collect();
        let hidden = struck.len().saturating_sub(LINES_MAX);
        let mut lines = Vec::new();
        if hidden > 0 {
            lines.push(format!("{hidden} earlier ones, then"));
        }
        lines.extend(struck[hidden..].iter().map(|struck| {
            let until =
                struck.to.map_or(String::new(), |to| format!("-{}", squall_trace::text::time(to)));
            let from = squall_trace::text::time(struck.from);
            let detail = words::cut(&struck.detail.to_string(), 60);
            format!("f{} {} {detail} {from}{until}", struck.number, struck.name)
        }));
        lines
    }

    /// When the proof of a violation was complete; of one without a time, the end of the run. Later
    /// faults have nothing to do with it.
    pub(crate) fn moment(violation: &Violation, end: Nanos) -> Nanos {
        if violation.at == 0 { end } else { violation.at }
    }
}

/// Whether a sentence has the name of an operation in it.
fn names(sentence: &str, id: OpId) -> bool {
    let name = id.to_string();
    let words = sentence.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
    words.map(|word| word.trim_end_matches('.')).any(|word| word == name)
}

fn line(id: OpId, record: &OperationRecord) -> String {
    let begin = format!(
        "c{}.{}  {:<24}  invoked {}",
        id.client,
        id.number,
        op(&record.op),
        squall_trace::text::time(record.invoked)
    );
    let Some(OperationEnd { at, outcome, node, role }) = &record.end else {
        return format!("{begin}  never returned");
    };
    let at = squall_trace::text::time(*at);
    let who = match (node, role) {
        (0, _) => String::new(),
        (node, Some((role, term))) => {
            format!("  by n{node}, {} of term {term}", words::role(*role))
        }
        (node, None) => format!("  by n{node}"),
    };
    match outcome {
        Outcome::Ok { output, path, .. } => {
            format!("{begin}  ok {at}{}{who}{}", answer(output), served(*path))
        }
        Outcome::Failed(why) => format!("{begin}  failed {at} ({why}){who}"),
        Outcome::Unknown(why) => format!("{begin}  unknown {at} ({why})"),
    }
}

fn op(op: &Op) -> String {
    op.words(words::bytes)
}

fn answer(output: &Output) -> String {
    match output {
        Output::Value(value) => format!(" -> {}", words::optional(value.as_deref())),
        Output::Done => String::new(),
        Output::Swapped(swapped) => format!(" -> {swapped}"),
    }
}

fn served(path: ReadPath) -> &'static str {
    match path {
        ReadPath::Log => "",
        ReadPath::Session => ", from its session",
        ReadPath::ReadIndex => ", by read index",
        ReadPath::FollowerReadIndex => ", by a follower's read index",
        ReadPath::Lease => ", by lease",
        ReadPath::Local => ", from its own map",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_is_collected_only_if_it_fails() {
        program::set_of_test(program::Program::store());
        let text = "about = \"Long.\"\n[workload]\npace = { closed = { think = \"1ms\" } }\n\
                    [limits]\nstorm = \"40s\"";
        let scenario = squall_scenario::parse_scenario("long.toml", text, &[]).unwrap();
        let plan = squall_testbed::plan(&scenario, 1);
        let (mut timeline, mut last) = (Timeline::default(), Violation::default());
        program::run(&plan, &mut |event| {
            timeline.observe_short(event);
            if let Kind::Invoke { id, .. } = event.kind {
                last.ops = vec![id];
            }
        });
        timeline.complete(&plan, &Verdict::Pass);
        assert!(timeline.ops.is_empty());
        timeline.complete(&plan, &Verdict::Fail(vec![last.clone()]));
        assert_eq!(timeline.ops(&last).len(), 1);
    }

    #[test]
    fn of_many_operations_those_that_the_sentence_names_are_told() {
        let mut timeline = Timeline::default();
        let id = |number| OpId { client: 1, number };
        for number in 1..20 {
            let op = Box::new(Op::Get { key: "x".into() });
            let kind = Kind::Invoke { id: id(number), op };
            timeline.observe(&Event { at: number, seq: number, cause: 0, kind });
        }
        let violation = Violation {
            check: "linearizable".into(),
            kind: "stale-read".into(),
            message: "c1.3 read x and got 1 at 9s, but c1.12's put x=2 had completed".into(),
            ops: (1..20).map(id).collect(),
            ..Violation::default()
        };
        let lines = timeline.ops(&violation);
        let names: Vec<&str> = lines.iter().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(names, ["c1.3", "c1.12", "c1.17", "c1.18", "c1.19", "and"]);
        assert_eq!(lines[5], "and 14 more");
    }
}
