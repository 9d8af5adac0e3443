//! Performs operations and membership changes through a server's HTTP interface.
//!
//! This client runs on the node itself, so a request crosses the simulated network as an ordinary
//! request and then becomes a local connection.

use std::fmt;
use std::rc::Rc;

use squall_history::OpId;
use squall_posix::net::Network;
use squall_simulator::UNRECOGNIZED_ERROR;
use squall_system::diagnostics::format_truncated;
use squall_system::{
    Digest, Nanos, NodeId, NodeSet, Op, Output, ReadPath, Refusal, Reply, RequestId, Response,
};
use squall_trace::{AppliedExemption, EventKind, Exemption};

use super::http::{Completion, HttpClient, NoResponse};
use crate::operations::{
    CHANGED, ChangeKind, Endpoint, HttpRequest, Meaning, MemberChange, Operations, reply, success,
    unknown,
};
use crate::runner::deployment::Deployment;
use crate::template::{Captures, MissingFile, Placeholder, describe_node};

/// The ID of the reads with which a node tests whether its server has joined the cluster.
pub(crate) const READINESS_READ: RequestId = RequestId::MAX;

/// The length at which a request or response is truncated in a trace.
const MAX_WIRE_BYTES: usize = 2048;

/// The number of times that a compare-and-swap reads a key's version, if that keeps changing.
const MAX_VERSION_READS: u32 = 3;

/// A reply to a request of the simulator.
pub(crate) struct Answer {
    pub(crate) id: RequestId,
    pub(crate) reply: Reply,
}

/// Records the requests to one node's server, and their responses.
#[derive(Clone)]
pub(crate) struct Wire {
    pub(crate) deployment: Rc<Deployment>,
    pub(crate) node: NodeId,
}

impl Wire {
    pub(crate) fn request(&self, id: RequestId, text: impl fmt::Display) {
        self.report(id, text, |node, id, text| EventKind::WireRequest { node, id, text });
    }

    pub(crate) fn response(&self, id: RequestId, text: impl fmt::Display) {
        self.report(id, text, |node, id, text| EventKind::WireResponse { node, id, text });
    }

    fn report(
        &self,
        id: RequestId,
        text: impl fmt::Display,
        event: fn(NodeId, OpId, Box<str>) -> EventKind,
    ) {
        if id != READINESS_READ {
            let text = format_truncated(text, MAX_WIRE_BYTES).trim_end().into();
            self.deployment.report(event(self.node, OpId::from_request_id(id), text));
        }
    }
}

/// The step of a request that an HTTP exchange performs.
enum Step {
    Operation {
        op: Op,
        version_reads: u32,
    },
    /// Reads the version that a compare-and-swap must send.
    VersionRead {
        op: Op,
        version_reads: u32,
    },
    /// Lists the members, to learn whether a change is needed and what the server calls the node.
    Lookup(MemberChange),
    Change(MemberChange),
    /// Lists the members at a peer, to learn whether this node has been added.
    Admission,
}

pub(crate) struct Requests {
    wire: Wire,
    http: HttpClient<(RequestId, Step)>,
    answers: Vec<Answer>,
    /// The members that a peer has listed in response to [`ask_for_members`](Self::ask_for_members).
    listed_members: Option<NodeSet>,
}

fn operations(deployment: &Deployment) -> &Operations {
    deployment.config.description.operations().expect("the server has an HTTP interface")
}

impl Requests {
    pub(crate) fn new(wire: Wire) -> Self {
        let http = HttpClient::new(Rc::clone(&wire.deployment));
        Requests { wire, http, answers: Vec::new(), listed_members: None }
    }

    pub(crate) fn can_list_members(&self) -> bool {
        operations(&self.wire.deployment).members.is_some()
    }

    /// Returns the number that selects among equivalent requests. All attempts of an operation get the
    /// same one, so that a retry can't hide a request that never works.
    fn choice(&self, id: RequestId) -> usize {
        let config = &self.wire.deployment.config;
        let OpId { client, number } = OpId::from_request_id(id);
        let drawn = Digest::new().add_u64(config.seed).add_u64(client).add_u64(number).finish();
        config.calibration.request_on_trial.unwrap_or((drawn >> 32) as usize)
    }

    /// Starts an operation, which is abandoned at `deadline`.
    pub(crate) fn perform(&mut self, net: &mut Network, id: RequestId, op: Op, deadline: Nanos) {
        let step = match operations(&self.wire.deployment)
            .endpoint(&op, self.choice(id))
            .map(Endpoint::sends_version)
        {
            Some(true) => Step::VersionRead { op, version_reads: 1 },
            Some(false) => Step::Operation { op, version_reads: 0 },
            None => return self.answer(id, Reply::Failed(Refusal::Unsupported)),
        };
        self.send(net, id, step, "", deadline);
    }

    /// Starts a membership change, which is abandoned at `deadline`.
    pub(crate) fn change(
        &mut self,
        net: &mut Network,
        id: RequestId,
        change: MemberChange,
        deadline: Nanos,
    ) {
        let operations = operations(&self.wire.deployment);
        let step = match (operations.changes.get(&change.kind), &operations.members) {
            // With `auto-join`, only the list tells whether a node has been added.
            (None, Some(_)) if change.kind == ChangeKind::Add => Step::Lookup(change),
            (None, _) => return self.answer(id, Reply::Failed(Refusal::Unsupported)),
            (_, Some(_)) => Step::Lookup(change),
            (_, None) => Step::Change(change),
        };
        self.send(net, id, step, "", deadline);
    }

    /// Asks `peer` for the members of the cluster, and waits until `deadline`.
    pub(crate) fn ask_for_members(&mut self, net: &mut Network, peer: NodeId, deadline: Nanos) {
        if let Ok(request) = self.request(READINESS_READ, &Step::Admission, "") {
            let purpose = (READINESS_READ, Step::Admission);
            self.http.send(net, peer, &request, purpose, deadline);
        }
    }

    /// Returns the members that a peer has listed since the last call.
    pub(crate) fn take_listed_members(&mut self) -> Option<NodeSet> {
        self.listed_members.take()
    }

    /// Returns the request for a step. `known` is the key's version, or the server's name for the
    /// node that a change concerns.
    fn request(&self, id: RequestId, step: &Step, known: &str) -> Result<HttpRequest, MissingFile> {
        let operations = operations(&self.wire.deployment);
        self.wire.deployment.with_variables(|variables| match step {
            Step::Operation { op, .. } => {
                let endpoint =
                    operations.endpoint(op, self.choice(id)).expect("the operation is supported");
                endpoint.fill_operation(variables, op, known)
            }
            Step::VersionRead { op, .. } => {
                operations.read(self.choice(id)).fill_operation(variables, op, "")
            }
            Step::Change(change) => {
                let value = |placeholder| {
                    describe_node(change.node, placeholder).unwrap_or_else(|| known.to_owned())
                };
                operations.changes[&change.kind].fill(variables, &value)
            }
            Step::Lookup(_) | Step::Admission => {
                let list = operations.members.as_ref().expect("the server can list its members");
                list.endpoint.fill(variables, &|_| String::new())
            }
        })
    }

    fn send(&mut self, net: &mut Network, id: RequestId, step: Step, known: &str, deadline: Nanos) {
        match self.request(id, &step, known) {
            Ok(request) => {
                self.wire.request(id, format_args!("{} {}", request.line, request.body));
                self.http.send(net, self.wire.node, &request, (id, step), deadline);
            }
            Err(missing) => {
                self.wire.response(id, format_args!("({missing})"));
                self.answer(id, Reply::Failed(Refusal::Stopping));
            }
        }
    }

    fn answer(&mut self, id: RequestId, reply: Reply) {
        self.answers.push(Answer { id, reply });
    }

    /// Returns the answers for the requests that have ended.
    pub(crate) fn receive(&mut self, net: &mut Network, now: Nanos) -> Vec<Answer> {
        loop {
            let completions = self.http.receive(net, now);
            if completions.is_empty() {
                return std::mem::take(&mut self.answers);
            }

            for Completion { purpose: (id, step), response, deadline } in completions {
                match response {
                    Ok(response) => self.handle_response(net, id, step, &response, deadline),
                    Err(reason) => self.handle_failure(id, &step, reason),
                }
            }
        }
    }

    fn handle_failure(&mut self, id: RequestId, step: &Step, reason: NoResponse) {
        self.wire.response(id, reason);
        let reply = match (reason, step) {
            // The client has timed out too, so it needs no reply.
            (NoResponse::TimedOut, _) | (_, Step::Admission) => return,
            (NoResponse::NotListening(_), _) => Reply::Failed(Refusal::Stopping),
            (NoResponse::Closed, step) => step.unknown("connection closed"),
        };
        self.answer(id, reply);
    }

    fn interpret<'a>(
        &self,
        endpoint: &Endpoint,
        response: &'a str,
    ) -> Option<(Meaning, Captures<'a>)> {
        let interpretation = endpoint.interpret(response);

        // Errors need no pattern, but this response claims to be a success.
        if interpretation.is_none() && response.starts_with('2') {
            self.exempt_response(endpoint, response);
        }
        interpretation
    }

    fn exempt_response(&self, endpoint: &Endpoint, response: &str) {
        let node = self.wire.node;
        let response = format_truncated(response.trim_end(), MAX_WIRE_BYTES);
        let detail = format!("n{node} answered a {} with `{response}`", endpoint.name);
        self.wire
            .deployment
            .report(AppliedExemption::new(Exemption::UnusualResponse, [node], detail).into());
    }

    fn handle_response(
        &mut self,
        net: &mut Network,
        id: RequestId,
        step: Step,
        response: &str,
        deadline: Nanos,
    ) {
        self.wire.response(id, response);

        let deployment = Rc::clone(&self.wire.deployment);
        let operations = operations(&deployment);
        let next = match &step {
            Step::Operation { op, version_reads } => {
                self.continue_operation(id, op, *version_reads, response)
            }
            Step::VersionRead { op, version_reads } => {
                self.compare(id, op, *version_reads, response)
            }
            Step::Change(change) => {
                let endpoint = &operations.changes[&change.kind];
                endpoint.interpret(response).map(|(meaning, _)| match meaning {
                    Meaning::Ok => Next::Reply(CHANGED),
                    Meaning::Negative | Meaning::Refused => Next::refusal(Refusal::Overloaded),
                })
            }
            Step::Lookup(change) => look_up(operations, net.nodes, *change, response),
            Step::Admission => {
                let members =
                    operations.members.as_ref().map(|list| list.members(net.nodes, response));
                self.listed_members = members.filter(|members| !members.is_empty());
                return;
            }
        };

        match next {
            Some(Next::Step(step, known)) => self.send(net, id, step, &known, deadline),
            Some(Next::Reply(reply)) => self.answer(id, reply),
            None => self.answer(id, step.unrecognized(operations)),
        }
    }

    fn continue_operation(
        &self,
        id: RequestId,
        op: &Op,
        version_reads: u32,
        response: &str,
    ) -> Option<Next> {
        let endpoint = operations(&self.wire.deployment).endpoint(op, self.choice(id))?;
        let (meaning, captures) = self.interpret(endpoint, response)?;

        Some(match (meaning, version_reads) {
            (Meaning::Negative, MAX_VERSION_READS) => Next::refusal(Refusal::Overloaded),
            // The version has changed, which doesn't prove that the value has.
            (Meaning::Negative, 1..) => {
                let step = Step::VersionRead { op: op.clone(), version_reads: version_reads + 1 };
                Next::Step(step, String::new())
            }
            _ => Next::Reply(reply(op, meaning, &captures)),
        })
    }

    /// Continues a compare-and-swap whose key has been read.
    fn compare(&self, id: RequestId, op: &Op, version_reads: u32, response: &str) -> Option<Next> {
        let deployment = &self.wire.deployment;
        let (meaning, captures) =
            self.interpret(operations(deployment).read(self.choice(id)), response)?;
        let read = reply(&Op::Get { key: op.key().clone() }, meaning, &captures);
        let Reply::Ok { response: Response::Output(Output::Value(value)), .. } = read else {
            return Some(Next::Reply(read));
        };

        let expected = op.expected_value().flatten()?;
        let entry = (op.key().clone(), expected.clone());
        let mut version = None;
        if value.as_ref() == Some(expected) {
            let current = captures.get(Placeholder::Version)?;
            deployment.survey(|usage| _ = usage.versions.insert(entry, current.to_owned()));
            version = Some(current.to_owned());
        } else {
            // Only an outdated version shows a trial how the server reports a mismatch.
            deployment.survey(|usage| version = usage.versions.remove(&entry));
        }
        if let Some(version) = version {
            return Some(Next::Step(Step::Operation { op: op.clone(), version_reads }, version));
        }

        let mismatch = success(Output::Swapped(false));
        let is_stale = deployment.config.description.has_stale_reads();
        Some(Next::Reply(if is_stale { as_stale(mismatch) } else { mismatch }))
    }

    /// Closes the connections that no request is using.
    pub(crate) fn close_idle(&mut self, net: &mut Network) {
        self.http.close_idle(net);
    }

    pub(crate) fn deadline(&self) -> Option<Nanos> {
        self.http.deadline()
    }
}

/// The way in which a request continues after a response.
enum Next {
    Reply(Reply),
    /// Another exchange follows, with the version or the member's name from this one.
    Step(Step, String),
}

impl Next {
    fn refusal(reason: Refusal) -> Self {
        Next::Reply(Reply::Failed(reason))
    }
}

impl Step {
    /// Returns the reply for a response that matches no pattern.
    fn unrecognized(&self, operations: &Operations) -> Reply {
        match self {
            // A list of the members rules out a duplicate, but doesn't show who is a learner.
            Step::Change(change)
                if operations.members.is_none() || change.kind == ChangeKind::Promote =>
            {
                UNRECOGNIZED_ERROR
            }
            Step::Change(_) | Step::Lookup(_) => self.unknown("failed change"),
            Step::Operation { .. } | Step::VersionRead { .. } | Step::Admission => {
                self.unknown("error response")
            }
        }
    }

    /// Returns the reply if the server hasn't revealed the step's outcome.
    fn unknown(&self, reason: &'static str) -> Reply {
        match self {
            Step::Operation { op, .. } => unknown(op, reason),
            Step::VersionRead { .. } => Reply::Failed(Refusal::ReadTimeout),
            // The change itself has not been sent.
            Step::Lookup(_) => Reply::Failed(Refusal::Dropped),
            Step::Change(_) | Step::Admission => Reply::Unknown(reason),
        }
    }
}

fn look_up(
    operations: &Operations,
    nodes: NodeId,
    change: MemberChange,
    response: &str,
) -> Option<Next> {
    // A cluster always has members, so a response that lists none is an error.
    let list = operations.members.as_ref()?;
    if list.members(nodes, response).is_empty() {
        return None;
    }

    Some(match (change.kind, list.name_of(change.node, response)) {
        (ChangeKind::Add | ChangeKind::AddLearner, Some(_)) => Next::Reply(CHANGED),
        // The list may be stale, so it doesn't prove that the node has been removed.
        (ChangeKind::Remove | ChangeKind::Promote, None) => Next::refusal(Refusal::InvalidChange),
        // The node joins by itself, so a later attempt will find it.
        _ if !operations.changes.contains_key(&change.kind) => Next::refusal(Refusal::Overloaded),
        (_, name) => Next::Step(Step::Change(change), name.unwrap_or_default().to_owned()),
    })
}

/// Marks a successful reply as one that may be based on an outdated state.
pub(crate) fn as_stale(reply: Reply) -> Reply {
    match reply {
        Reply::Ok { response, index, .. } => Reply::Ok { response, index, path: ReadPath::Stale },
        other => other,
    }
}
