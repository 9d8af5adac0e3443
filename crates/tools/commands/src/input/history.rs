//! Reads a client history in any supported format, checks it for linearizability, and formats the
//! result.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use squall_history::formats::{
    FormatHints, HistoryFormat as FileFormat, HistoryModel, ImportedHistory, MAX_HISTORY_BYTES,
    OPERATION_BYTES,
};
use squall_history::linearizability::{
    AnomalyKind, Counterexample, DetailedVerdict, OperationTerminology, SearchLimits,
    explain_each_key,
};
use squall_history::{History, OpId, Operation, Outcome, UNTIMED_FLAG, formats};
use squall_sweep::RunRecord;
use squall_trace::{
    CheckId, Inconclusive, InconclusiveCause, TestVerdict, Verdict, Violation, text,
};

use crate::args::parse_duration;
use crate::input::registry::Systems;
use crate::printing::output::{self, CommandError, detail};
use crate::printing::{format, invocation, progress};
use crate::storage::saved_runs;

/// The baseline memory usage of the process, in bytes, independent of the size of the history.
const PROCESS_BYTES: u64 = 24 << 20;

/// The smallest memory limit that applies to reading a history, in bytes.
const MIN_READING_BYTES: u64 = 32 << 20;

/// Prints the reasons why the verdict on a history may be misleading.
pub(crate) fn print_warnings(found: &ImportedHistory) {
    found.warnings().iter().for_each(|text| output::eprint_line(&format!("warning: {text}")));
}

/// Resolves `target` to a file (`-` means stdin) and returns its path and contents, without any
/// byte order mark.
pub(crate) fn read(target: &str) -> Result<(PathBuf, Vec<u8>), CommandError> {
    read_at_most(target, MAX_HISTORY_BYTES)
}

/// Like [`read`], but fails if the parsed history would exceed the memory limit.
pub(crate) fn read_within(
    target: &str,
    args: &HistoryArgs,
) -> Result<(PathBuf, Vec<u8>), CommandError> {
    let limit = args.effort.input_limit();
    let (path, bytes) = read_at_most(target, (limit / 2).min(MAX_HISTORY_BYTES))?;

    let format = args.from.or_else(|| formats::detect_format(&bytes).ok());
    match format.is_some_and(|format| formats::estimate_memory(&bytes, format) > limit) {
        true => Err(exceeds_memory_limit(&path)),
        false => Ok((path, bytes)),
    }
}

fn exceeds_memory_limit(path: &Path) -> CommandError {
    let message =
        format!("{} does not fit in the memory limit; raise --check-memory", path.display());
    CommandError::new(TestVerdict::Inconclusive.exit_code(), message)
}

fn read_at_most(target: &str, bytes_max: u64) -> Result<(PathBuf, Vec<u8>), CommandError> {
    let mut bytes = Vec::new();
    // The file is only read once, so it may be a pipe, as in `check <(gunzip -c history.edn.gz)`.
    let is_direct = target == "-" || Path::new(target).metadata().is_ok_and(|file| !file.is_dir());
    let path = if is_direct { PathBuf::from(target) } else { saved_runs::resolve(target)? };
    let unreadable = |error| CommandError::unreadable(&path, error);

    let limit = bytes_max + 1;
    if target == "-" {
        // Untouched pages cost nothing, but growing the buffer would copy it. If the address space
        // is limited, it has to grow anyway.
        let _ = bytes.try_reserve(limit as usize + 1);
        std::io::stdin().lock().take(limit).read_to_end(&mut bytes).map_err(unreadable)?;
    } else {
        let file = File::open(&path).map_err(unreadable)?;
        bytes.reserve(file.metadata().map_or(0, |file| file.len()).min(limit) as usize + 1);
        file.take(limit).read_to_end(&mut bytes).map_err(unreadable)?;
    }

    if bytes.len() as u64 > MAX_HISTORY_BYTES {
        let max = MAX_HISTORY_BYTES >> 20;
        return Err(CommandError::bad_input(format!(
            "{} is too large: the limit is {max} MiB",
            path.display()
        )));
    }
    if bytes.len() as u64 > bytes_max {
        return Err(exceeds_memory_limit(&path));
    }

    let mark = bytes.len() - formats::strip_bom(&bytes).len();
    bytes.drain(..mark);
    Ok((path, bytes))
}

/// Parses a history in any supported format, within `memory_max` bytes including the input. `path`
/// is only used in error messages.
pub(crate) fn parse(
    path: &Path,
    bytes: &[u8],
    hints: &FormatHints,
    memory_max: u64,
    systems: &Systems,
) -> Result<ImportedHistory, CommandError> {
    let available = memory_max.saturating_sub(bytes.len() as u64);
    let read =
        |hints: &FormatHints| squall_trace::client_history::read_history(bytes, hints, available);

    let parsed = read(hints).or_else(|problem| {
        if hints.model.is_some() {
            return Err(problem);
        }

        // Detection only knows the built-in models, so try the custom ones in turn.
        let built_in_count = squall_system::model::built_in_models().count();
        let custom = systems.models().into_iter().skip(built_in_count);
        let read_as = |model| read(&FormatHints { model: Some(model), ..hints.clone() }).ok();
        custom.map(HistoryModel::Object).find_map(read_as).ok_or(problem)
    });

    match parsed {
        Ok(Some(history)) => {
            if history.workload_calls > 0 {
                let calls = format::format_count(history.workload_calls, "call", "calls");
                output::eprint_line(&format!(
                    "    note  the history omits {calls} of the workload, which judges them itself"
                ));
            }
            Ok(history)
        }
        Ok(None) => Err(exceeds_memory_limit(path)),
        Err(problem) => Err(CommandError::bad_input(format!("{}: {problem}", path.display()))),
    }
}

/// The verdict on a history. Unlike the verdict of the search, it can be inconclusive for other
/// reasons than a limit.
pub(crate) enum HistoryVerdict {
    Linearizable,
    NotLinearizable {
        /// The earliest violation.
        proof: Box<Counterexample>,
        /// The violations on the other keys.
        others: Vec<Counterexample>,
        /// The reason why a further key could not be checked, if there is one.
        undecided: Option<String>,
    },
    Inconclusive(Inconclusive),
}

impl From<HistoryVerdict> for DetailedVerdict {
    fn from(verdict: HistoryVerdict) -> Self {
        match verdict {
            HistoryVerdict::Linearizable => DetailedVerdict::Yes,
            HistoryVerdict::NotLinearizable { proof, .. } => DetailedVerdict::No(proof),
            HistoryVerdict::Inconclusive(why) => DetailedVerdict::Inconclusive(why.reason),
        }
    }
}

/// Checks a history for linearizability, within the given time and memory limits.
pub(crate) fn check_history(found: &ImportedHistory, effort: CheckLimits) -> HistoryVerdict {
    let history = &found.history;
    if !history.has_success() {
        let reason = "no operation succeeded, so there is nothing to check";
        return HistoryVerdict::Inconclusive(Inconclusive::new(
            InconclusiveCause::NothingTested,
            reason,
        ));
    }

    let started = Instant::now();
    let limits = effort.search_limits(history);
    let (mut proofs, undecided) = explain_each_key(history, limits, &mut |done, all| {
        progress::CHECKED.set(done, all);
        started.elapsed() < effort.check_limit
    });

    if !proofs.is_empty() {
        proofs.sort_by_cached_key(|proof| proof.events().pop());
        let proof = Box::new(proofs.remove(0));
        return HistoryVerdict::NotLinearizable { proof, others: proofs, undecided };
    }
    if let Some(unknown) = &found.unknown_lines {
        let cause = InconclusiveCause::UnknownLines;
        return HistoryVerdict::Inconclusive(Inconclusive::new(cause, unknown));
    }
    match undecided {
        None => HistoryVerdict::Linearizable,
        Some(reason) => {
            HistoryVerdict::Inconclusive(Inconclusive::new(InconclusiveCause::SearchLimit, reason))
        }
    }
}

/// Time and memory limits for the linearizability search.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct CheckLimits {
    /// Give up and report INCONCLUSIVE if the linearizability search takes longer than this, such
    /// as 60s or 5m.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    pub(crate) check_limit: Duration,
    /// Give up and report INCONCLUSIVE if the history and the search need more memory than this,
    /// such as 512MiB or 2GiB.
    #[arg(long, value_name = "SIZE", default_value = "2GiB", value_parser = parse_size)]
    pub(crate) check_memory: u64,
    /// The size of the input file, if it is in memory.
    #[arg(skip)]
    pub(crate) input_bytes: u64,
}

impl CheckLimits {
    /// Returns the memory that the input file and its parsed history may use, in bytes.
    pub(crate) fn input_limit(self) -> u64 {
        self.check_memory.max(MIN_READING_BYTES) - PROCESS_BYTES
    }

    /// Accounts for an input file that stays in memory during the check.
    pub(crate) fn after_reading(self, input: &[u8]) -> CheckLimits {
        CheckLimits { input_bytes: input.len() as u64, ..self }
    }

    /// Returns the limits for the linearizability search. The search may use the memory that
    /// remains after storing `history`.
    pub(crate) fn search_limits(self, history: &History) -> SearchLimits {
        let operations = history.operations.len() as u64 * OPERATION_BYTES;
        let used = PROCESS_BYTES + 2 * self.input_bytes + operations;

        // Even a tiny limit leaves enough for easy histories, within a tolerance of 10%.
        let bytes_reserved = used.min(self.check_memory - self.check_memory / 16);
        SearchLimits { bytes_max: self.check_memory, bytes_reserved, ..SearchLimits::new(u64::MAX) }
    }
}

/// The flags that specify how to read and check a history, shared by `check` and `report`.
#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    /// The input format: trace, history, jepsen-edn, jepsen-txt, jepsen-log, porcupine-kv or
    /// porcupine. Detected by default.
    #[arg(long, value_name = "FORMAT", value_parser = parse_format)]
    pub(crate) from: Option<FileFormat>,
    /// The model to check against: register, cas-register, kv, mutex, queue, set, counter, lock or
    /// multi-register (see `squall list models`). Detected by default.
    #[arg(long, value_name = "MODEL")]
    model: Option<String>,
    /// The initial value of every key in EDN, such as 0 or [1 2]. By default, keys start out absent.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) initial: Option<String>,
    /// Treat each operation's value as a [key value] pair, like Jepsen's independent keys. Detected
    /// by default.
    #[arg(long, conflicts_with = "plain")]
    pub(crate) keyed: bool,
    /// Treat all operations as acting on one object, even if their values are pairs.
    #[arg(long)]
    pub(crate) plain: bool,
    /// Treat a read of nil in a Jepsen history as finding the key absent. By default, such a read
    /// matches any value, as in Knossos.
    #[arg(long)]
    pub(crate) nil_is_absent: bool,
    #[command(flatten)]
    pub(crate) effort: CheckLimits,
}

impl HistoryArgs {
    /// Returns the parsing hints given on the command line.
    pub(crate) fn hints(&self, systems: &Systems) -> Result<FormatHints, CommandError> {
        // The names of the models depend on the binary's systems, which clap doesn't know.
        let model = self.model.as_deref().map(|name| {
            parse_model(name, systems).map_err(|problem| {
                CommandError::bad_input(format!(
                    "invalid value '{name}' for '--model <MODEL>': {problem}"
                ))
            })
        });
        let keyed = match (self.keyed, self.plain) {
            (true, _) => Some(true),
            (false, true) => Some(false),
            (false, false) => None,
        };

        Ok(FormatHints {
            format: self.from,
            model: model.transpose()?,
            initial: self.initial.clone(),
            keyed,
            nil_is_absent: self.nil_is_absent,
        })
    }
}

pub(crate) fn parse_format(text: &str) -> Result<FileFormat, String> {
    parse_named(text, &FileFormat::ALL, FileFormat::name)
}

fn parse_model(text: &str, systems: &Systems) -> Result<HistoryModel, String> {
    let text = if text == "fifo-queue" { "queue" } else { text };
    let custom = systems.models().into_iter().map(HistoryModel::Object);
    let custom = custom.filter(|model| HistoryModel::all().all(|built_in| built_in != *model));

    parse_named(text, &HistoryModel::all().chain(custom).collect::<Vec<_>>(), HistoryModel::name)
        .map_err(|expected| match HistoryModel::unsupported_message(text) {
            Some(others) => format!("{others}; {expected}"),
            None => expected,
        })
}

fn parse_named<T: Copy>(text: &str, all: &[T], name: fn(T) -> &'static str) -> Result<T, String> {
    all.iter().copied().find(|one| name(*one) == text).ok_or_else(|| {
        let names: Vec<&str> = all.iter().map(|one| name(*one)).collect();
        format!("expected one of {}", names.join(", "))
    })
}

/// Parses a size such as `64KiB`, `512MiB` or `2GiB` into bytes.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let invalid = || "expected a whole number and a unit, such as 64KiB, 512MiB or 2GiB".to_owned();

    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match &text[digits.len()..] {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => return Err(invalid()),
    };

    let number: u64 = digits.parse().map_err(|_| invalid())?;
    number.checked_mul(unit).ok_or_else(invalid)
}

/// The result of checking one history.
pub(crate) struct CheckResult<'a> {
    pub(crate) path: &'a Path,
    pub(crate) input: &'a ImportedHistory,
    pub(crate) explained: HistoryVerdict,
    /// Violations of properties other than linearizability, such as Raft's invariants.
    pub(crate) violations: Vec<Violation>,
    pub(crate) wall: Duration,
}

fn distinct_key_count(found: &ImportedHistory) -> u64 {
    found.history.operations.iter().map(|o| o.op.key()).collect::<BTreeSet<_>>().len() as u64
}

pub(crate) fn describe_history_size(found: &ImportedHistory) -> String {
    let operations = found.history.operations.len() as u64;
    format!(
        "{} on {}, {} with unknown outcome",
        format::format_count(operations, "operation", "operations"),
        format::format_count(distinct_key_count(found), "key", "keys"),
        format::format_thousands(found.unknown_outcome_count() as u64),
    )
}

impl CheckResult<'_> {
    pub(crate) fn verdict(&self) -> Verdict {
        match &self.explained {
            HistoryVerdict::Linearizable if self.violations.is_empty() => Verdict::Pass,
            HistoryVerdict::Inconclusive(why) if self.violations.is_empty() => {
                Verdict::Inconclusive(why.clone())
            }
            _ => Verdict::Fail(self.violations.clone()),
        }
    }

    /// Formats the result as human-readable text.
    pub(crate) fn to_text(&self, color: bool) -> String {
        let wall = format::format_wall_time(self.wall);
        let mut out = match &self.explained {
            HistoryVerdict::Linearizable | HistoryVerdict::Inconclusive(_)
                if !self.violations.is_empty() =>
            {
                String::new()
            }
            HistoryVerdict::Linearizable => {
                let label = output::verdict(TestVerdict::Pass, color);
                format!(
                    "{label}  linearizable: {}   wall {wall}\n",
                    describe_history_size(self.input)
                )
            }
            HistoryVerdict::Inconclusive(Inconclusive { cause, reason }) => {
                let label = output::verdict(TestVerdict::Inconclusive, color);
                let hint = match *cause == InconclusiveCause::SearchLimit {
                    true => detail("hint", "raise --check-limit or --check-memory"),
                    false => String::new(),
                };
                let column = TestVerdict::Inconclusive.word().len() + 2;
                let text = format!("{reason}   wall {wall}");
                let reason = format::wrap_text(&text, column, format::TEXT_COLUMN);
                format!("{label}  {reason}\n{hint}")
            }
            HistoryVerdict::NotLinearizable { proof, undecided, .. } => {
                self.format_failure(proof, undecided.as_deref(), color)
            }
        };

        let has_proof = matches!(self.explained, HistoryVerdict::NotLinearizable { .. });
        for violation in self
            .violations
            .iter()
            .filter(|found| !has_proof || !found.is_from(CheckId::Linearizable))
        {
            let label = output::verdict(TestVerdict::Fail, color);
            let message = format::wrap_text(&violation.message, 2, 2);
            out += &format!("{label}  {}\n\n  {message}\n\n", violation.signature);
        }

        out
    }

    fn format_failure(
        &self,
        proof: &Counterexample,
        undecided: Option<&str>,
        color: bool,
    ) -> String {
        let violation = Violation::from(proof);
        let mut out = format!(
            "{}  {}   wall {}\n\n  {}\n\n",
            output::verdict(TestVerdict::Fail, color),
            violation.signature,
            format::format_wall_time(self.wall),
            format::wrap_text(&format!("{}.", violation.message), 2, 2)
        );

        for operation in &proof.cited {
            out += &format!(
                "    {}\n",
                format::wrap_text(&format_operation_line(operation, proof.vocabulary), 4, 11)
            );
        }
        let is_listed = |id: &OpId| proof.cited.iter().any(|operation| operation.id == *id);
        let more = proof.operations.iter().filter(|id| !is_listed(id)).count() as u64;
        if more > 0 {
            out += &format!("    and {} more\n", format::format_thousands(more));
        }
        out.push('\n');

        out += &self.format_other_keys(&violation);
        if let Some(reason) = undecided {
            let note = format!("more keys may fail, because the check is incomplete: {reason}");
            out += &detail("note", &format::wrap_detail(&note));
        }

        let is_object = matches!(self.input.model, HistoryModel::Object(_));
        if self.input.history.initial.is_none()
            && !is_object
            && violation.is(AnomalyKind::ValueNeverWritten)
        {
            out += &detail("hint", "if keys have an initial value, pass it with --initial VALUE");
        }
        out += &detail("notation", "c1.2 is the 2nd operation of client (or process) 1");
        let meaning = format!("{} explain {}", invocation::command_name(), violation.signature);
        out + &detail("explain", &meaning)
    }

    /// Names the keys that are not linearizable, except that of the `first` violation. Each signature
    /// gets one entry.
    fn format_other_keys(&self, first: &Violation) -> String {
        let mut keys: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for other in &self.violations {
            if other.is_from(CheckId::Linearizable) && other.key != first.key {
                keys.entry(&other.signature).or_default().extend(other.key.as_deref());
            }
        }

        let mut out = String::new();
        for (signature, keys) in keys {
            let noun = if keys.len() == 1 { "key" } else { "keys" };
            let line = format!("{signature} on {noun} {}", keys.join(", "));
            out += &detail("also", &format::wrap_detail(&line));
        }
        out
    }

    /// Returns the record of the run that the history comes from.
    pub(crate) fn to_record(&self) -> RunRecord {
        let proof = match &self.explained {
            HistoryVerdict::NotLinearizable { proof, .. } => {
                json!({
                    "key": text::format_bytes(&proof.key),
                    "explained": proof.explained_response_count,
                    "answers": proof.response_count,
                    "next": proof.failing_op.to_string(),
                    "witnesses": witnesses(proof).map(|id| id.to_string()).collect::<Vec<_>>(),
                    "part": proof.operations.iter().map(|id| id.to_string()).collect::<Vec<_>>(),
                })
            }
            _ => serde_json::Value::Null,
        };

        let details = json!({
            "format": self.input.format.name(),
            "model": self.input.model.name(),
            "operations": self.input.history.operations.len(),
            "keyed": self.input.keyed,
            "keys": distinct_key_count(self.input),
            "unknown": self.input.unknown_outcome_count(),
            "proof": proof,
        });
        RunRecord { file: Some(self.path.to_owned()), details, ..RunRecord::new(&self.verdict()) }
    }
}

/// Returns the operations that conflict with the first non-linearizable response, such as the write
/// that a stale read missed.
fn witnesses(proof: &Counterexample) -> impl Iterator<Item = OpId> {
    proof.claim.supporting_operations().into_iter().map(|operation| operation.id)
}

/// Formats an operation, such as `c3.4  put x=7   invoked 1.395s  ok 1.433s`.
fn format_operation_line(operation: &Operation, vocabulary: OperationTerminology) -> String {
    let request = vocabulary.describe_request(operation);
    let at = |at: u64| match at {
        at if at & UNTIMED_FLAG != 0 => format!("#{}", at & !UNTIMED_FLAG),
        at => text::format_time(at),
    };

    let invoked = at(operation.invoked_at);
    let end = match &operation.outcome {
        Outcome::Ok { output, .. } => {
            format!("ok {}{}", at(operation.returned_at), format_response(output, vocabulary))
        }
        Outcome::Failed(_) => "failed".to_owned(),
        Outcome::Unknown(_) => "unknown".to_owned(),
    };
    format!("{:<6} {request:<20} invoked {invoked}  {end}", operation.id.to_string())
}

/// Formats the output of an operation as a suffix, such as ` -> 7`. The suffix is empty if success
/// is all there is to report.
fn format_response(output: &squall_system::Output, vocabulary: OperationTerminology) -> String {
    use squall_system::Output;
    const LONG_VALUE_BYTES: usize = 64;

    match output {
        Output::Value(Some(value)) if value.len() > LONG_VALUE_BYTES => {
            format!(" -> {}", squall_history::display::display_bytes(value))
        }
        Output::Value(value) => format!(" -> {}", format::format_optional(value.as_deref())),
        Output::Swapped(true) if vocabulary == OperationTerminology::Lock => String::new(),
        Output::Swapped(swapped) => format!(" -> {swapped}"),
        Output::Done => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_requires_a_unit() {
        assert_eq!(parse_size("512MiB"), Ok(512 << 20));
        assert_eq!(parse_size("2GiB"), Ok(2 << 30));
        for wrong in ["2", "GiB", "1.5GiB", "2GB", "-1MiB", "99999999999999GiB", ""] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }
}
