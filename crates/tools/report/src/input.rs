//! The input to an HTML report: a trace or an imported history.

use squall_history::formats::ImportedHistory;
use squall_history::linearizability::{DetailedVerdict, Linearization};
use squall_system::diagnostics::LogRecord;
use squall_trace::account::Account;
use squall_trace::{Event, LoadedTrace, TraceHeader, UnknownLine, Violation};

use crate::imported::{self, HistoryDetails};
use crate::why::{ExplainError, ExplainTarget, find_violation};

/// Shell commands that a report shows for the reader to copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SuggestedCommands {
    /// A command that reproduces the run, or an empty string if there is none.
    pub reproduce: String,
    /// A command that prints all events of the run.
    pub inspect: String,
}

/// The data that an HTML report shows: the events of a run or an imported history, and the verdict.
#[derive(Clone, Debug)]
pub struct ReportInput {
    /// The name of the scenario, or of the history file.
    pub name: String,
    /// The verdict: `pass`, `fail` or `inconclusive`.
    pub verdict: String,
    /// The reason for a failing or inconclusive verdict. Empty for a pass.
    pub reason: String,
    /// The violations. The report focuses on the first one.
    pub violations: Vec<Violation>,
    /// The target that selects the first of the `violations` among the `events`.
    pub focus: ExplainTarget,
    /// The trace header, or `None` if the report is for an imported history.
    pub header: Option<TraceHeader>,
    /// The run hash, or `None` for a history or a truncated trace.
    pub hash: Option<u64>,
    /// What the run has checked, excused, relaxed and left out, if its trace records that.
    pub account: Option<Account>,
    /// The events, in order.
    pub events: Vec<Event>,
    /// The system's log records, in order.
    pub logs: Vec<LogRecord>,
    /// The lines of the trace that this build doesn't know, in order.
    pub unknown: Vec<UnknownLine>,
    /// Whether the events have real timestamps. If not, their times are synthetic and only indicate
    /// their order.
    pub is_timed: bool,
    /// The details of an imported history, or `None` if the report is for a run.
    pub history: Option<HistoryDetails>,
    /// The commands to show in the report.
    pub commands: SuggestedCommands,
}

impl ReportInput {
    /// Creates the input for a report on a recorded trace.
    #[must_use]
    pub fn from_trace(recording: LoadedTrace, commands: SuggestedCommands) -> ReportInput {
        let LoadedTrace { header, events, logs, unknown, footer } = recording;
        let mut violations: Vec<Violation> =
            events.iter().filter_map(|event| event.kind.violation()).cloned().collect();
        violations.sort_by_key(Violation::precedence);

        let (verdict, reason) = match &footer {
            Some(footer) => (footer.verdict.as_str(), footer.reason.as_str()),
            None => ("inconclusive", "the trace is truncated, so its verdict is missing"),
        };

        ReportInput {
            name: header.name.clone(),
            verdict: verdict.to_owned(),
            reason: reason.to_owned(),
            violations,
            hash: footer.as_ref().map(|footer| footer.hash),
            account: footer.and_then(|footer| footer.account),
            focus: ExplainTarget::Violation(None),
            header: Some(header),
            events,
            logs,
            unknown,
            is_timed: true,
            history: None,
            commands,
        }
    }

    /// Makes the report explain the violation that `target` [selects](find_violation).
    ///
    /// # Errors
    ///
    /// Fails if the run has no such violation.
    pub fn focus_on(&mut self, target: &ExplainTarget) -> Result<(), ExplainError> {
        let (_, selected) = find_violation(&self.events, target)?;
        self.violations.sort_by_key(|violation| violation != selected);
        self.reason.clone_from(&selected.message);
        self.focus = target.clone();
        Ok(())
    }

    /// Creates the input for a report on an imported history, which has client operations but no
    /// nodes. The report draws the linearization points of `linearizations`.
    #[must_use]
    pub fn from_history(
        name: &str,
        found: &ImportedHistory,
        explained: DetailedVerdict,
        linearizations: Vec<Linearization>,
    ) -> ReportInput {
        let (verdict, reason, counterexample) = match explained {
            DetailedVerdict::Yes => ("pass", "The history is linearizable".to_owned(), None),
            DetailedVerdict::Inconclusive(reason) => ("inconclusive", reason, None),
            DetailedVerdict::No(proof) => ("fail", proof.message.clone(), Some(proof)),
        };
        let mut violation = counterexample.as_deref().map(Violation::from);
        let faults = imported::reconstruct_faults(&found.nemesis);

        ReportInput {
            name: name.to_owned(),
            verdict: verdict.to_owned(),
            reason,
            logs: Vec::new(),
            unknown: Vec::new(),
            events: imported::history_to_events(found, &faults, violation.as_mut()),
            violations: violation.into_iter().collect(),
            focus: ExplainTarget::Violation(None),
            header: None,
            hash: None,
            account: None,
            is_timed: found.timed,
            history: Some(HistoryDetails {
                model: found.model.name(),
                is_keyed: found.keyed,
                faults: faults
                    .iter()
                    .map(|fault| (fault.name.into(), fault.value.into()))
                    .collect(),
                counterexample,
                linearizations,
            }),
            commands: SuggestedCommands::default(),
        }
    }
}
