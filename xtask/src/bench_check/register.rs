//! Jepsen's standard register, which other checkers are measured with: one key, ten clients, five
//! values; reads, writes and comparisons in equal parts, some of them with an unknown outcome.
//!
//! The history is made as Jepsen makes it: operations take effect on a register at some moment
//! between invocation and return, a comparison expects any of the five values, and after an unknown
//! outcome the client goes on as a new process. It is written and read as EDN, as people have it.

use squall_history::History;
use squall_history::foreign::{self, FormatHints};

use super::{millis, peak_memory, timed};

use squall_history::synthetic::Draw;

const CLIENTS: u64 = 10;
const VALUES: u64 = 5;
const SEEDS: u64 = 10;

/// A rung of the ladder.
struct Rung {
    operations: u64,
    /// How many of a million writes and comparisons have an unknown outcome.
    unknown: u64,
    /// CPU seconds of Porcupine (June 2026) on a machine of the same kind, a seed each.
    porcupine: &'static [f64],
}

const RUNGS: [Rung; 6] = [
    Rung { operations: 500, unknown: 50_000, porcupine: &[] },
    Rung { operations: 500, unknown: 100_000, porcupine: &[1.3, 0.011, 0.008] },
    Rung { operations: 1_000, unknown: 50_000, porcupine: &[0.013, 0.018, 0.029] },
    Rung { operations: 1_000, unknown: 100_000, porcupine: &[2.5, 0.69, 0.013] },
    Rung { operations: 10_000, unknown: 50_000, porcupine: &[] },
    Rung { operations: 10_000, unknown: 100_000, porcupine: &[12.9] },
];

/// Measures the ladder and prints it. Returns how many rungs took more than twice Porcupine's worst
/// time, or were not decided.
/// Fails if a history gets the wrong verdict.
pub(super) fn check() -> Result<u64, String> {
    println!("Jepsen's register, {CLIENTS} clients, {VALUES} values, {SEEDS} seeds");
    println!(
        "{:>9} {:>8} {:>10} {:>10} {:>10}  {:<22}",
        "ops", "unknown", "median ms", "worst ms", "peak MB", "Porcupine ms"
    );
    let mut missed = 0;
    for rung in &RUNGS {
        let mut times = Vec::new();
        for seed in 1..=SEEDS {
            times.push(timed(&history(rung, seed)?, true, "Jepsen's register")?);
        }
        // What was not decided is the slowest.
        times.sort_by_key(|time| time.unwrap_or(u64::MAX));
        let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
        let peer = rung.porcupine.iter().copied().reduce(f64::max);
        let is_late = match (worst, peer) {
            (None, _) => true,
            (Some(worst), Some(peer)) => worst as f64 > 2e9 * peer,
            (Some(_), None) => false,
        };
        missed += u64::from(is_late);
        let cell = |time: Option<u64>| time.map_or("unknown".to_owned(), millis);
        let peers: Vec<String> = rung.porcupine.iter().map(|s| format!("{:.0}", s * 1e3)).collect();
        println!(
            "{:>9} {:>7}% {:>10} {:>10} {:>10}  {:<22}{}",
            rung.operations,
            rung.unknown / 10_000,
            cell(median),
            cell(worst),
            // Rungs grow, so the peak of the process is that of the newest one.
            peak_memory().map_or("-".to_owned(), |kib| (kib / 1000).to_string()),
            peers.join(", "),
            if is_late { "missed" } else { "" },
        );
    }
    println!();
    Ok(missed)
}

fn history(rung: &Rung, seed: u64) -> Result<History, String> {
    let text = edn(rung.operations, rung.unknown, seed);
    let found = foreign::read(text.as_bytes(), &FormatHints::default());
    found.map(|found| found.history).map_err(|problem| problem.to_string())
}

/// An operation under way.
struct OpenOperation {
    process: u64,
    asked: Operation,
    /// How it will end, once it has taken effect: type and value.
    ends: Option<(&'static str, String)>,
}

#[derive(Clone, Copy)]
enum Operation {
    Read,
    Write(u64),
    Cas(u64, u64),
}

impl Operation {
    fn draw(draw: &mut Draw) -> Self {
        match draw.below(3) {
            0 => Operation::Read,
            1 => Operation::Write(draw.below(VALUES)),
            _ => Operation::Cas(draw.below(VALUES), draw.below(VALUES)),
        }
    }

    /// `:f` and `:value` of the invocation.
    fn words(self) -> (&'static str, String) {
        match self {
            Operation::Read => ("read", "nil".to_owned()),
            Operation::Write(value) => ("write", value.to_string()),
            Operation::Cas(from, to) => ("cas", format!("[{from} {to}]")),
        }
    }

    /// Takes effect on the register; type and value of the return.
    fn apply(self, register: &mut Option<u64>) -> (&'static str, String) {
        let (_, value) = self.words();
        match self {
            Operation::Read => ("ok", register.map_or(value, |held| held.to_string())),
            Operation::Cas(from, _) if *register != Some(from) => ("fail", value),
            Operation::Write(to) | Operation::Cas(_, to) => {
                *register = Some(to);
                ("ok", value)
            }
        }
    }
}

/// A linearizable history.
fn edn(operations: u64, unknown: u64, seed: u64) -> String {
    let mut draw = Draw::new(seed);
    let mut text = String::new();
    let mut print = |process: u64, kind: &str, asked: Operation, value: &str| {
        let (f, _) = asked.words();
        text.push_str(&format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n"));
    };
    let (mut register, mut begun, mut processes) = (None, 0, CLIENTS);
    let mut free: Vec<u64> = (0..CLIENTS).collect();
    let mut open: Vec<OpenOperation> = Vec::new();
    while begun < operations || !open.is_empty() {
        let may_begin = begun < operations && !free.is_empty();
        if may_begin && (open.is_empty() || draw.chance(600_000)) {
            let process = free.swap_remove(draw.below(free.len() as u64) as usize);
            let asked = Operation::draw(&mut draw);
            print(process, "invoke", asked, &asked.words().1);
            open.push(OpenOperation { process, asked, ends: None });
            begun += 1;
            continue;
        }
        let place = draw.below(open.len() as u64) as usize;
        let Some((kind, value)) = open[place].ends.take() else {
            open[place].ends = Some(open[place].asked.apply(&mut register));
            continue;
        };
        let OpenOperation { process, asked, .. } = open.swap_remove(place);
        if !matches!(asked, Operation::Read) && draw.chance(unknown) {
            print(process, "info", asked, &asked.words().1);
            free.push(processes);
            processes += 1;
        } else {
            print(process, kind, asked, &value);
            free.push(process);
        }
    }
    text
}
