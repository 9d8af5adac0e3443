//! Enumerates small histories of three clients and two values, with every interleaving, every
//! response, and any set of operations left open. Histories that differ only in the names of
//! clients or values are checked once.
//!
//! * For a register, all histories of up to three operations are checked, plus a sample of longer
//!   ones. A test scale of 10 or more covers all with four operations, and one in 199 with five.
//! * For a key-value store, each of these sizes is one less, and the final sample is one in 97.
//! * Histories of twelve operations are far too many to enumerate, so random walks sample them.

use crate::reference::wing_gong_lowe;
use crate::scale;
use crate::synthetic::SplitMix64;
use squall_history::linearizability::{
    BriefVerdict, SearchLimits, SearchMethod, check_linearizable,
};
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Op, Output, ReadPath};

const CLIENTS: usize = 3;
const OPERATIONS_OF_A_CLIENT: usize = 4;

/// The operations that clients may use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OpSet {
    Register,
    Store,
}

/// The state of the enumeration: a partial history, and the verdicts so far.
struct Enumerator {
    op_set: OpSet,
    /// Histories of up to `all` operations are enumerated exhaustively. For longer histories of up
    /// to `sampled` operations, only one in every `stride` invocations is explored.
    all: usize,
    sampled: usize,
    stride: u64,
    skipped: u64,
    operations: Vec<Operation>,
    /// The in-flight operation, if any, of each client that has started.
    open: Vec<Option<usize>>,
    seq: u64,
    right: u64,
    wrong: u64,
}

fn value(number: usize) -> Option<bytes::Bytes> {
    VALUES[number].map(Into::into)
}

/// The values that a key can hold: absent, either of the two written values, or a concatenation of
/// two of them.
const VALUES: [Option<&str>; 7] =
    [None, Some("a"), Some("b"), Some("ab"), Some("ba"), Some("aa"), Some("bb")];

impl Enumerator {
    fn new(op_set: OpSet, all: usize, sampled: usize, stride: u64) -> Enumerator {
        let operations = Vec::new();
        let open = Vec::new();
        let skipped = 0;
        let seq = 0;
        let right = 0;
        let wrong = 0;
        Enumerator { op_set, all, sampled, stride, skipped, operations, open, seq, right, wrong }
    }

    /// Checks the current history, and then recursively explores every next event.
    fn explore(&mut self) {
        if self.operations.iter().any(|o| o.returned_seq != u64::MAX) {
            self.check();
        }
        for client in 0..CLIENTS.min(self.open.len() + 1) {
            if client == self.open.len() {
                self.open.push(None);
            }
            match self.open[client] {
                Some(pos) => self.end(client, pos),
                None if self.operations.len() < self.sampled => self.begin(client),
                None => {}
            }
            if client + 1 == self.open.len()
                && self.operations.iter().all(|o| o.id.client != client as u64)
            {
                self.open.pop();
            }
        }
    }

    /// Returns the operations that a client can invoke next. To break symmetry, the first write
    /// uses `a`.
    fn choices(&self) -> Vec<Op> {
        let key = bytes::Bytes::from_static(b"x");
        let is_new = self.operations.iter().all(|o| o.op.is_read());
        let written = || (if is_new { 1..=1 } else { 1..=2 }).filter_map(value);
        let mut ops: Vec<Op> = written().map(|value| Op::Put { key: key.clone(), value }).collect();
        if self.op_set == OpSet::Store {
            ops.push(Op::Delete { key: key.clone() });
            ops.extend(written().map(|value| Op::Append { key: key.clone(), value }));
            for expect in 0..3 {
                let cas = |value| Op::Cas { key: key.clone(), expect: self::value(expect), value };
                ops.extend(written().map(cas));
            }
        }
        ops.push(Op::Get { key });
        ops
    }

    fn answers(&self, op: &Op) -> Vec<Output> {
        let values = if self.op_set == OpSet::Store { VALUES.len() } else { 3 };
        match op {
            Op::Get { .. } => (0..values).map(|number| Output::Value(value(number))).collect(),
            Op::Cas { .. } => vec![Output::Swapped(true), Output::Swapped(false)],
            _ => vec![Output::Done],
        }
    }

    fn call(&mut self, client: usize, op: Op) {
        self.open[client] = Some(self.operations.len());
        self.operations.push(Operation {
            id: OpId { client: client as u64, number: self.operations.len() as u64 },
            op,
            invoked_seq: self.seq,
            invoked_at: self.seq,
            returned_seq: u64::MAX,
            returned_at: u64::MAX,
            outcome: Outcome::Unknown("open".into()),
        });
        self.seq += 1;
    }

    fn begin(&mut self, client: usize) {
        for op in self.choices() {
            if self.operations.len() >= self.all {
                self.skipped += 1;
                if !self.skipped.is_multiple_of(self.stride) {
                    continue;
                }
            }
            self.call(client, op);
            self.explore();
            self.seq -= 1;
            self.operations.pop();
            self.open[client] = None;
        }
    }

    fn end(&mut self, client: usize, pos: usize) {
        let outputs = self.answers(&self.operations[pos].op);
        self.open[client] = None;
        for output in outputs {
            self.operations[pos].returned_seq = self.seq;
            self.operations[pos].outcome = Outcome::Ok { output, path: ReadPath::Log, index: 0 };
            self.seq += 1;
            self.explore();
            self.seq -= 1;
        }
        self.operations[pos].returned_seq = u64::MAX;
        self.operations[pos].outcome = Outcome::Unknown("open".into());
        self.open[client] = Some(pos);
    }

    fn history(&self) -> History {
        History { initial: None, operations: self.operations.clone() }
    }

    /// Extends the history randomly until every client has completed four operations. Incorrect
    /// responses are usually resampled, so that histories stay linearizable for a while.
    fn walk(&mut self, draw: &mut SplitMix64) {
        self.open = vec![None; CLIENTS];
        loop {
            let begun = |client: &usize| {
                self.operations.iter().filter(|o| o.id.client == *client as u64).count()
            };
            let may_move = |client: &usize| {
                self.open[*client].is_some() || begun(client) < OPERATIONS_OF_A_CLIENT
            };
            let clients: Vec<usize> = (0..CLIENTS).filter(may_move).collect();
            if clients.is_empty() {
                break;
            }
            let client = clients[draw.below(clients.len() as u64) as usize];
            let Some(pos) = self.open[client].take() else {
                let mut ops = self.choices();
                self.call(client, ops.swap_remove(draw.below(ops.len() as u64) as usize));
                continue;
            };
            let outputs = self.answers(&self.operations[pos].op);
            self.operations[pos].returned_seq = self.seq;
            self.seq += 1;
            loop {
                let output = outputs[draw.below(outputs.len() as u64) as usize].clone();
                let path = ReadPath::Log;
                self.operations[pos].outcome = Outcome::Ok { output, path, index: 0 };
                if draw.below(30) == 0 || wing_gong_lowe(&self.history()) {
                    break;
                }
            }
            self.check();
        }
    }

    fn check(&mut self) {
        let history = self.history();
        let expected = wing_gong_lowe(&history);
        for method in [SearchMethod::All, SearchMethod::Searches, SearchMethod::Zones] {
            let limits = SearchLimits { method, ..SearchLimits::new(1_000_000) };
            let answer = match check_linearizable(&history, limits) {
                BriefVerdict::Yes => expected,
                BriefVerdict::No(_) => !expected,
                BriefVerdict::Inconclusive(_) => method == SearchMethod::Zones,
            };
            assert!(answer, "{method:?}, expected {expected}: {:#?}", history.operations);
        }
        *if expected { &mut self.right } else { &mut self.wrong } += 1;
    }
}

fn all(op_set: OpSet, all: usize, sampled: usize, stride: u64) {
    let mut enumerator = Enumerator::new(op_set, all, sampled, stride);
    enumerator.explore();
    assert!(
        enumerator.right.min(enumerator.wrong) > 1_000 * scale().min(10),
        "{} {}",
        enumerator.right,
        enumerator.wrong
    );
    println!("{} linearizable, {} not linearizable", enumerator.right, enumerator.wrong);
}

#[test]
fn small_register_histories() {
    if scale() >= 10 {
        all(OpSet::Register, 4, 5, 199);
    } else {
        all(OpSet::Register, 3, 4, 7);
    }
}

#[test]
fn small_store_histories() {
    if scale() >= 10 {
        all(OpSet::Store, 3, 4, 97);
    } else {
        all(OpSet::Store, 2, 3, 7);
    }
}

#[test]
fn random_walks_of_twelve_operations() {
    let mut right = 0;
    let mut wrong = 0;
    for seed in 0..400 * scale() {
        let op_set = if seed % 2 == 0 { OpSet::Register } else { OpSet::Store };
        let mut enumerator = Enumerator::new(op_set, 0, 0, 1);
        enumerator.walk(&mut SplitMix64::new(seed));
        assert_eq!(enumerator.operations.len(), CLIENTS * OPERATIONS_OF_A_CLIENT);
        right += enumerator.right;
        wrong += enumerator.wrong;
    }
    assert!(right > 1_000 * scale() && wrong > 500 * scale(), "{right} {wrong}");
    println!("{right} linearizable, {wrong} not linearizable");
}
