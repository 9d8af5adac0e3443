//! The client program, which performs operations on a server that has no HTTP interface.
//!
//! Each node has one on a second machine, which shares the node's network and outlives its crashes.
//! The program reads one line of JSON per operation from its standard input, and writes one per
//! result to its standard output.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;
use squall_linux::{Exit, Kernel, Pipes};
use squall_posix::net::{Network, address_of};
use squall_simulator::operator::OPERATOR;
use squall_system::diagnostics::format_truncated;
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, NodeId, Op, Output, Refusal, Reply, RequestId};
use squall_trace::present;

use super::requests::{Answer, Wire};
use crate::operations::{CHANGED, ChangeKind, MemberChange, escape, success, unescape, unknown};
use crate::runner::output::log::Log;
use crate::runner::programs::files;
use crate::runner::programs::launch::Launch;

/// The length at which an unfinished line is an error.
const MAX_LINE_BYTES: usize = 64 << 20;

/// The length at which an error message truncates an invalid line.
const MAX_SHOWN_BYTES: usize = 200;

/// The number of times that the program may send packets in quick succession, without a successful
/// operation, before it is slowed down.
const MAX_QUICK_SENDS: u32 = 1000;

/// The gap from which two sends are not in quick succession, and the pause that slows a program down.
const SEND_PAUSE: Nanos = 20 * MILLISECOND;

/// A line that the program writes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResultLine {
    id: u64,
    #[serde(rename = "type")]
    outcome: Outcome,
    /// The result of a get or a compare-and-swap. `None` if the field is missing.
    #[serde(default, deserialize_with = "present")]
    value: Option<serde_json::Value>,
    /// A description of a failure, which only appears in the trace.
    #[serde(default, rename = "error")]
    _error: serde::de::IgnoredAny,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Ok,
    Fail,
    Info,
}

/// A request that the program has yet to answer.
enum Pending {
    Operation(Op),
    Change,
    /// The addition of a node that joins by itself, so that the program only looks for it.
    AutomaticJoin,
}

pub(crate) struct ClientProgram {
    /// The program's machine. It has an empty network, except while it borrows the node's.
    pub(crate) kernel: Kernel,
    wire: Wire,
    pipes: Pipes,
    unfinished: Vec<u8>,
    last_id: u64,
    /// The last ID before the node's latest crash. Nobody waits for these results.
    last_abandoned: u64,
    /// The requests in flight, by the IDs that the program sees.
    pending: BTreeMap<u64, (RequestId, Pending)>,
    /// The number of sends in quick succession since the last successful operation.
    quick_sends: u32,
    /// The monotonic time of the latest send, or of the end of the pause after it.
    sent_at: Nanos,
    /// Each node's first incarnation since its latest power failure, as of the program's last turn.
    powered_since: BTreeMap<NodeId, u64>,
}

impl ClientProgram {
    pub(crate) fn start(wire: Wire, launch: &Launch, now: Nanos, seed: u64) -> Result<Self, Exit> {
        let wall_time = wire.deployment.epoch_of(wire.node) + now;
        let mut files = files::create(seed, wall_time);
        files::add_config_files(&mut files, &launch.files, wall_time);

        let log = Log::new(&wire.deployment, wire.node, Some("client"));
        let mut kernel = wire.deployment.new_kernel(wire.node, now, files, seed, log)?;
        kernel.start(&launch.program)?;
        let pipes = kernel.open_pipes();

        Ok(ClientProgram {
            kernel,
            wire,
            pipes,
            unfinished: Vec::new(),
            last_id: 0,
            last_abandoned: 0,
            pending: BTreeMap::new(),
            quick_sends: 0,
            sent_at: 0,
            powered_since: BTreeMap::new(),
        })
    }

    /// Ends the program, which closes its connections in the node's network.
    pub(crate) fn kill(&mut self, net: &mut Network) {
        std::mem::swap(net, &mut self.kernel.net);
        self.kernel.kill_all_processes();
        std::mem::swap(net, &mut self.kernel.net);
    }

    /// Discards the results of the requests in flight, because the node has crashed.
    pub(crate) fn abandon_requests(&mut self) {
        self.last_abandoned = self.last_id;
    }

    /// Passes an operation to the program. Returns the reply if the program isn't reading them.
    pub(crate) fn perform(&mut self, id: RequestId, op: Op) -> Option<Reply> {
        let mut line = json!({ "f": op.kind().name(), "key": escape(op.key()) });
        if let Some(value) = op.value() {
            line["value"] = escape(value).into();
        }
        if let Some(expect) = op.expected_value() {
            line["expect"] = expect.map(|expect| escape(expect)).into();
        }
        self.send(line, (id, Pending::Operation(op)))
    }

    /// Like [`perform`](Self::perform), for a membership change.
    pub(crate) fn change(&mut self, id: RequestId, change: MemberChange) -> Option<Reply> {
        let f = change.kind.name();
        let ip = address_of(change.node);
        let pending = match change.kind {
            ChangeKind::Add if self.wire.deployment.config.description.auto_join => {
                Pending::AutomaticJoin
            }
            _ => Pending::Change,
        };
        self.send(json!({ "f": f, "node": change.node, "ip": ip }), (id, pending))
    }

    fn send(
        &mut self,
        mut line: serde_json::Value,
        request: (RequestId, Pending),
    ) -> Option<Reply> {
        self.last_id += 1;
        line["id"] = self.last_id.into();
        if !self.pipes.can_write() {
            return Some(Reply::Failed(Refusal::Overloaded));
        }

        self.wire.request(request.0, &line);
        self.pipes.write(format!("{line}\n").as_bytes());
        self.kernel.notify();
        self.pending.insert(self.last_id, request);
        None
    }

    /// Runs the program on the node's network.
    pub(crate) fn run(&mut self, net: &mut Network) {
        self.reset_half_open_connections(net);
        let sent = net.outgoing.len();
        let delivered = net.packets_received;

        std::mem::swap(net, &mut self.kernel.net);
        loop {
            self.kernel.run();
            let output = self.pipes.read();
            if output.is_empty() || self.unfinished.len() > MAX_LINE_BYTES {
                break;
            }

            self.unfinished.extend(output);
            // The program may be waiting for room in the pipe.
            self.kernel.notify();
        }
        std::mem::swap(net, &mut self.kernel.net);

        self.wire.deployment.survey(|usage| {
            for (node, _) in &net.outgoing[sent..] {
                if *node != OPERATOR {
                    usage.contacted.insert(*node);
                }
            }

            // Packets for the program's own node are delivered at once.
            if net.packets_received > delivered {
                usage.contacted.insert(self.wire.node);
            }
        });

        if net.outgoing.len() > sent || net.packets_received > delivered {
            self.slow_down_retries();
        }
    }

    /// Resets the program's connections to the nodes that have lost power since its last turn. A
    /// program without timeouts would wait on those forever, and the server would get the blame.
    fn reset_half_open_connections(&mut self, net: &mut Network) {
        let deployment = &self.wire.deployment;
        for node in 1..=deployment.config.nodes {
            let powered_since = deployment.reporter.powered_since(node);
            if self.powered_since.insert(node, powered_since) == Some(powered_since) {
                continue;
            }

            for end in self.kernel.connections_to(node) {
                net.abort(end);
            }
            self.kernel.notify();
        }
    }

    /// Counts a send, and pauses the program if it seems to be retrying without a delay.
    ///
    /// Some client libraries ask for the leader again and again until there is one. A round trip to
    /// the program's own node takes a few microseconds of virtual time, so one election could then
    /// take hours to simulate. A real client can be descheduled for as long as this pause.
    fn slow_down_retries(&mut self) {
        let is_quick = self.kernel.now() < self.sent_at + SEND_PAUSE;
        self.quick_sends = if is_quick { self.quick_sends + 1 } else { 0 };

        if self.quick_sends > MAX_QUICK_SENDS {
            self.kernel.clock.advance(SEND_PAUSE);
        }
        self.sent_at = self.kernel.now();
    }

    /// Returns the answers that the program has written, or the reason why it has failed.
    pub(crate) fn receive(&mut self) -> Result<Vec<Answer>, Exit> {
        if let Some(exit) = self.kernel.exit().cloned() {
            return Err(Exit::Unsupported(format!(
                "the client program failed: {}",
                self.kernel.explain(exit)
            )));
        }

        // An overlong line is parsed although it is unfinished, so that it gets reported.
        let complete =
            self.unfinished.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let len =
            if self.unfinished.len() > MAX_LINE_BYTES { self.unfinished.len() } else { complete };
        let text = String::from_utf8_lossy(self.unfinished.drain(..len).as_slice()).into_owned();

        let mut answers = Vec::new();
        for line in text.lines() {
            answers.extend(self.answer(line).map_err(|problem| {
                let line = format_truncated(line, MAX_SHOWN_BYTES);
                Exit::Unsupported(format!("the client program wrote `{line}`: {problem}"))
            })?);
        }
        Ok(answers)
    }

    fn answer(&mut self, line: &str) -> Result<Option<Answer>, String> {
        let result: ResultLine = serde_json::from_str(line).map_err(|error| error.to_string())?;
        let (id, pending) =
            self.pending.remove(&result.id).ok_or("no operation with this `id` is pending")?;
        if result.id <= self.last_abandoned {
            return Ok(None);
        }

        if matches!(result.outcome, Outcome::Ok) {
            self.quick_sends = 0;
        }

        self.wire.response(id, line);
        Ok(Some(Answer { id, reply: result.reply(pending)? }))
    }
}

impl ResultLine {
    fn reply(self, pending: Pending) -> Result<Reply, String> {
        use serde_json::Value::{Bool, Null, String};

        let Pending::Operation(op) = pending else {
            let reply = match (self.outcome, pending) {
                (Outcome::Ok, _) => CHANGED,
                (Outcome::Fail, _) => Reply::Failed(Refusal::Overloaded),
                // An error may mean that an earlier attempt has made the change, but a lookup can't.
                (Outcome::Info, Pending::AutomaticJoin) => Reply::Unknown("not a voter yet"),
                (Outcome::Info, _) => squall_simulator::UNRECOGNIZED_ERROR,
            };
            return Ok(reply);
        };

        let reply = match (self.outcome, &op, self.value) {
            (Outcome::Fail, ..) => Reply::Failed(Refusal::Dropped),
            (Outcome::Info, ..) => unknown(&op, "client error"),
            (_, Op::Get { .. }, Some(String(text))) => {
                success(Output::Value(Some(unescape(text.as_bytes()).into())))
            }
            (_, Op::Get { .. }, Some(Null)) => success(Output::Value(None)),
            (_, Op::Get { .. }, _) => {
                return Err("the `value` of a get must be a string or null".into());
            }
            (_, Op::Cas { .. }, Some(Bool(swapped))) => success(Output::Swapped(swapped)),
            (_, Op::Cas { .. }, _) => {
                return Err("the `value` of a cas must be true or false".into());
            }
            (Outcome::Ok, ..) => success(Output::Done),
        };
        Ok(reply)
    }
}
