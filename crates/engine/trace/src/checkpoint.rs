//! What is between the events of a trace? Lines that repeat what the events before them give: a hash
//! that finds damage, and the state of the cluster, from which a reader can start.
//!
//! **Invariant:** checkpoints are derived. The hash of a run does not contain them, and a reader may
//! skip them.

use squall_history::Word;
use squall_history::json::{Fields, Object, Sink as _};
use squall_system::{Nanos, NodeId};

use crate::event::Event;
use crate::fault::FaultDetail;
use crate::footer::Footer;
use crate::form::{FaultName, Flatten, Hex, Node, Number, ParseError, Text};
use crate::id::FaultId;
use crate::line::{KindTable as _, events};
use crate::state::{NodeState, StateTable};

events! {
    /// A line between events, or the one after the last.
    #[derive(Clone, Debug, PartialEq, Eq)]
    Checkpoint {
        /// The hash of the run so far.
        Mark "mark" {
            /// How many events are before this line.
            events: u64 = Number,
            /// Their hash.
            hash: u64 = Hex,
        },
        /// The state of a node after the events so far.
        Node "raft.state" {
            /// How many events are before this line.
            events: u64 = Number,
            /// The virtual time of the last of them, in nanoseconds.
            at: Nanos = Number("t"),
            /// The node.
            node: NodeId = Node,
            /// Its state.
            state: Box<NodeState> = Flatten,
        },
        /// A fault that is on after the events so far.
        Fault "fault.state" {
            /// How many events are before this line.
            events: u64 = Number,
            /// The virtual time of the last of them, in nanoseconds.
            at: Nanos = Number("t"),
            /// The fault.
            fault: FaultId = FaultName,
            /// Its kind, as scenarios name it.
            name: Word = Text("kind"),
            /// What it strikes.
            detail: Box<FaultDetail> = Flatten,
        },
        /// The end of the run.
        End "end" {
            /// Its hash, verdict and counts.
            footer: Box<Footer> = Flatten,
        },
    }
}

impl Checkpoint {
    /// The name of the line's kind, as `k` has it in a trace.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        self.name().text
    }

    /// Writes the line, without a line feed.
    pub fn write_line(&self, out: &mut String) {
        let mut line = Object::open(out);
        line.text("k", self.kind());
        self.write(&mut line);
        line.close();
    }

    /// Reads a line; `None` if it is no checkpoint.
    pub(crate) fn parse_fields(line: Fields<'_>) -> Result<Option<Checkpoint>, String> {
        let name = line.text("k")?;
        match Checkpoint::parse(name, line) {
            Ok(checkpoint) => Ok(Some(checkpoint)),
            Err(ParseError::UnknownKind) => Ok(None),
            Err(ParseError::BadField(problem)) => Err(format!("{name}: {problem}")),
        }
    }
}

impl StateTable {
    /// The state as checkpoints. `last` is the last event that it contains.
    pub fn checkpoints(&self, last: &Event) -> impl Iterator<Item = Checkpoint> {
        let (events, at) = (last.seq + 1, last.at);
        let nodes = self.nodes().map(move |(node, state)| Checkpoint::Node {
            events,
            at,
            node,
            state: Box::new(state.clone()),
        });
        let faults = self.faults().map(move |(fault, name, detail)| {
            let (name, detail) = (name.clone(), Box::new(detail.clone()));
            Checkpoint::Fault { events, at, fault, name, detail }
        });
        nodes.chain(faults)
    }

    /// Adds the content of a checkpoint. All checkpoints of one place give the state at that place.
    pub fn restore(&mut self, checkpoint: Checkpoint) {
        match checkpoint {
            Checkpoint::Node { node, state, .. } => self.set_node(node, *state),
            Checkpoint::Fault { fault, name, detail, .. } => self.set_fault(fault, name, *detail),
            Checkpoint::Mark { .. } | Checkpoint::End { .. } => {}
        }
    }

    /// Whether a checkpoint has the same content as this state.
    pub(crate) fn agrees_with(&self, checkpoint: &Checkpoint) -> bool {
        match checkpoint {
            Checkpoint::Node { node, state, .. } => self.node(*node) == Some(state),
            Checkpoint::Fault { fault, name, detail, .. } => {
                self.faults().any(|known| known == (*fault, name, &**detail))
            }
            Checkpoint::Mark { .. } | Checkpoint::End { .. } => true,
        }
    }
}
