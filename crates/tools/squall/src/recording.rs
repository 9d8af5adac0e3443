//! Writes the trace of a run.

use std::collections::BTreeMap;
use std::io::{self, Write};

use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_system::diagnostics::LogFilter;
use squall_trace::{BuildInfo, Event, TraceFooter, TraceHeader, TraceWriter, Verdict};

use crate::{Sut, logging};

/// The default directory for saved runs, relative to the working directory.
pub(crate) const RUNS_DIRECTORY: &str = ".squall/runs";

/// The file name of a saved run's trace, without the `.zst` suffix of a compressed one.
pub(crate) const TRACE_FILE: &str = "trace.jsonl";

/// The file name of a saved run's HTML report.
pub(crate) const REPORT_FILE: &str = "report.html";

/// The maximum number of events to hold in memory. Longer runs get a less detailed failure
/// explanation, and no automatic HTML report.
pub(crate) const MAX_BUFFERED_EVENTS: u64 = 500_000;

/// Returns the name of a saved run's directory: the first six digits of its hash.
pub(crate) fn run_id(hash: u64) -> String {
    squall_trace::format_hash(hash)[..6].to_owned()
}

/// Describes this build of Squall and the system under test.
pub(crate) fn build_info(sut: &Sut) -> BuildInfo {
    BuildInfo {
        squall: crate::VERSION.to_owned(),
        system: sut.name().to_owned(),
        system_version: sut.version().to_owned(),
        profile: if cfg!(debug_assertions) { "debug" } else { "release" }.to_owned(),
        target: env!("SQUALL_TARGET").to_owned(),
        rustc: env!("SQUALL_RUSTC").to_owned(),
        lock: env!("SQUALL_LOCK").to_owned(),
    }
}

/// Returns the trace header for a plan.
pub(crate) fn trace_header(sut: &Sut, plan: &Plan, overrides: &[(String, String)]) -> TraceHeader {
    // A reader of the trace may not have this system, so record the effective cluster size.
    sut.with_minimum_voters(plan).to_trace_header(overrides, build_info(sut))
}

/// Calls `run` and writes each of its events to `out`, followed by the trace footer. The trace
/// includes log records that match the `logs` filter.
///
/// If a write fails, the run still finishes, and the error is returned afterwards.
pub(crate) fn write_trace<W: Write>(
    header: &TraceHeader,
    logs: Option<&LogFilter>,
    out: W,
    run: impl FnOnce(&mut dyn FnMut(&Event)) -> RunReport,
) -> io::Result<(RunReport, W)> {
    let mut writer = TraceWriter::new(out, header)?;
    let mut counts = BTreeMap::new();
    let mut written = Ok(());
    let (session, records) = logging::collecting(logs);
    let report = session.with_message_contents().scope(|| {
        run(&mut |event| {
            squall_trace::increment_event_count(&mut counts, event);
            if written.is_ok() {
                written = records
                    .try_iter()
                    .try_for_each(|record| writer.write_log(record))
                    .and_then(|()| writer.write_event(event));
            }
        })
    });
    written?;
    records.try_iter().try_for_each(|record| writer.write_log(record))?;
    let reason = match &report.verdict {
        Verdict::Pass => String::new(),
        Verdict::Fail(violations) => violations.first().map_or("", |v| &v.message).to_owned(),
        Verdict::Unknown(reason) => reason.clone(),
    };
    let footer = TraceFooter {
        events: report.events,
        hash: report.hash,
        verdict: report.verdict.name().to_owned(),
        reason,
        signature: report.verdict.signature(),
        counts,
    };
    let out = writer.finish(&footer)?;
    Ok((report, out))
}

/// Returns whether two events are equal apart from the text that the run hash ignores.
pub(crate) fn is_same_event(a: &Event, b: &Event) -> bool {
    let [a, b] = [a, b].map(|event| {
        let mut hash = squall_trace::RunHash::new();
        hash.update(event);
        hash
    });
    a == b
}

/// Reruns a nondeterministic failure until a run has a violation with the given signature, and
/// returns that run's compressed trace. Returns `None` if several attempts don't have one.
pub(crate) fn record_unrepeatable(
    header: &TraceHeader,
    signature: &str,
    run: impl Fn(&mut dyn FnMut(&Event)) -> RunReport,
) -> io::Result<Option<Vec<u8>>> {
    const MAX_ATTEMPTS: usize = 10;
    for _ in 0..MAX_ATTEMPTS {
        let (report, encoder) =
            write_trace(header, None, squall_trace::zstd_encoder(Vec::new())?, &run)?;
        if let Verdict::Fail(violations) = &report.verdict
            && violations.iter().any(|found| found.signature() == signature)
        {
            return encoder.finish().map(Some);
        }
    }
    Ok(None)
}
