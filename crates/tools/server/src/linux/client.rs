//! The client program, which performs operations on a server that has no HTTP interface.
//!
//! Each node runs one on a second machine, which shares the node's network. It reads one
//! line of JSON per operation from its standard input, and writes one per result to its standard
//! output.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;
use squall_posix::net::{Network, address_of};
use squall_system::diagnostics::{self, Level, format_truncated};
use squall_system::{Nanos, Op, Output, Random, Refusal, Reply, RequestId};

use super::clock::EPOCH;
use super::descriptor::Object;
use super::fs;
use super::kernel::{Kernel, SharedRandom};
use super::log::Log;
use super::pipe::PipeEnd;
use super::process::Exit;
use crate::CLIENT_LOG_TARGET;
use crate::description::Launch;
use crate::operations::{CHANGED, MemberChange, escape, success, unescape, unknown};

/// The length at which an unfinished line is an error.
const MAX_LINE_BYTES: usize = 64 << 20;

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
    error: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Ok,
    Fail,
    Info,
}

fn present<'de, D: serde::Deserializer<'de>>(
    field: D,
) -> Result<Option<serde_json::Value>, D::Error> {
    Deserialize::deserialize(field).map(Some)
}

pub(super) struct ClientProgram {
    /// The program's machine. It has an empty network, except while it borrows the node's.
    pub(super) kernel: Kernel,
    /// Squall's end of the program's standard input.
    input: PipeEnd,
    /// Squall's end of the program's standard output.
    output: PipeEnd,
    unfinished: Vec<u8>,
    last_id: u64,
    /// The requests in flight, each with its operation unless it is a membership change.
    pending: BTreeMap<u64, (RequestId, Option<Op>)>,
}

impl ClientProgram {
    pub(super) fn start(
        launch: &Launch,
        now: Nanos,
        mut random: SharedRandom,
    ) -> Result<Self, Exit> {
        let mut files = fs::create(random.next_u64(), EPOCH + now);
        fs::add_config_files(&mut files, &launch.files, EPOCH + now);
        let log = Log::new(CLIENT_LOG_TARGET);
        let mut kernel = Kernel::new(now, files, Network::new(0, 0, 0), log, random)?;
        kernel.start(launch)?;
        let (standard_input, input) = PipeEnd::pair();
        let (output, standard_output) = PipeEnd::pair();
        kernel.redirect(libc::STDIN_FILENO, Object::Pipe(standard_input), libc::O_RDONLY);
        kernel.redirect(libc::STDOUT_FILENO, Object::Pipe(standard_output), libc::O_WRONLY);
        Ok(ClientProgram {
            kernel,
            input,
            output,
            unfinished: Vec::new(),
            last_id: 0,
            pending: BTreeMap::new(),
        })
    }

    /// Passes an operation to the program. Returns the reply if the program isn't reading them.
    pub(super) fn perform(&mut self, id: RequestId, op: Op) -> Option<Reply> {
        let mut line = json!({ "f": op.kind().name(), "key": escape(op.key()) });
        if let Some(value) = op.value() {
            line["value"] = escape(value).into();
        }
        if let Some(expect) = op.expected_value() {
            line["expect"] = expect.map(|expect| escape(expect)).into();
        }
        self.send(line, (id, Some(op)))
    }

    /// Like [`perform`](Self::perform), for a membership change.
    pub(super) fn change(&mut self, id: RequestId, change: MemberChange) -> Option<Reply> {
        let f = if change.adds { "add" } else { "remove" };
        let ip = address_of(change.node);
        self.send(json!({ "f": f, "node": change.node, "ip": ip }), (id, None))
    }

    fn send(
        &mut self,
        mut line: serde_json::Value,
        request: (RequestId, Option<Op>),
    ) -> Option<Reply> {
        self.last_id += 1;
        line["id"] = self.last_id.into();
        if self.input.room_for(1).is_err() {
            return Some(Reply::Failed(Refusal::Overloaded));
        }
        // A long line may exceed the pipe's capacity.
        self.input.write(format!("{line}\n").as_bytes());
        self.kernel.scheduler.notify();
        self.pending.insert(self.last_id, request);
        None
    }

    /// Runs the program on the node's network.
    pub(super) fn run(&mut self, net: &mut Network) {
        std::mem::swap(net, &mut self.kernel.net);
        loop {
            self.kernel.run();
            let output = self.output.read(u64::MAX).unwrap_or_default();
            if output.is_empty() || self.unfinished.len() > MAX_LINE_BYTES {
                break;
            }
            self.unfinished.extend(output);
            // The program may be waiting for room in the pipe.
            self.kernel.scheduler.notify();
        }
        std::mem::swap(net, &mut self.kernel.net);
    }

    /// Returns the replies that the program has written, or the reason why it has failed.
    pub(super) fn receive(&mut self) -> Result<Vec<(RequestId, Reply)>, Exit> {
        if let Some(exit) = self.kernel.exit.clone() {
            return Err(Exit::Unsupported(format!(
                "the client program failed: {}",
                self.kernel.explain(exit)
            )));
        }
        let complete =
            self.unfinished.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let len =
            if self.unfinished.len() > MAX_LINE_BYTES { self.unfinished.len() } else { complete };
        let text = String::from_utf8_lossy(self.unfinished.drain(..len).as_slice()).into_owned();
        let reply = |line| {
            self.reply(line).map_err(|problem| {
                Exit::Unsupported(format!(
                    "the client program wrote `{}`: {problem}",
                    format_truncated(line, 200)
                ))
            })
        };
        text.lines().map(reply).collect()
    }

    fn reply(&mut self, line: &str) -> Result<(RequestId, Reply), String> {
        use serde_json::Value::{Bool, Null, String};
        let result: ResultLine = serde_json::from_str(line).map_err(|error| error.to_string())?;
        let (id, op) =
            self.pending.remove(&result.id).ok_or("no operation with this `id` is pending")?;
        if let Some(error) = result.error {
            diagnostics::log(
                Level::Warn,
                CLIENT_LOG_TARGET,
                format_args!(
                    "{} failed: {error}",
                    op.as_ref().map_or("change", |op| op.kind().name())
                ),
            );
        }
        let Some(op) = op else {
            let reply = match result.outcome {
                Outcome::Ok => CHANGED,
                Outcome::Fail => Reply::Failed(Refusal::Overloaded),
                Outcome::Info => Reply::Unknown("client error"),
            };
            return Ok((id, reply));
        };
        let reply = match (result.outcome, &op, result.value) {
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
        Ok((id, reply))
    }
}
