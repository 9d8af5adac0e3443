//! The `squall explore` command, which estimates when a failure became inevitable.
//!
//! At each of a series of times, it forks the failing run into several copies (branches) that
//! continue with different random seeds, and counts how many of them still fail. A sharp rise in
//! the failure rate between two times means that the decisive event lies between them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use serde_json::{Value, json};
use squall_report::curve::{CurvePoint, FailureCurve as Curve, FailureRateJump};
use squall_simulator::explore::{Exploration, FailureRate};
use squall_system::{MessageKind, Nanos};
use squall_trace::{Event, text};

use crate::cli::args::{OutputArgs, parse_duration};
use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::shrink::{self, FailingRun};
use crate::cli::{destination, exit, format, progress, registry, report, saved_runs};

/// Arguments of `squall explore`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ExploreArgs {
    /// A trace or case file, a run directory, a run ID prefix, or `latest`. Exploring a shrunk case
    /// takes seconds; a long run can take minutes.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// Number of runs to fork at each sampled time. Each one continues with a different random
    /// seed.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) branches: u64,
    /// Stop after this much wall-clock time and report the results so far.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    pub(crate) budget: Duration,
    /// Write an HTML report with the failure probability plotted above the timeline. For a run in
    /// .squall/runs, one is written next to the trace by default. `-` stands for stdout.
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) print: OutputArgs,
}

/// The width of a bar that represents 100%, in characters.
const BAR_WIDTH: usize = 20;

/// Runs `squall explore` and returns its exit code.
pub(crate) fn explore(args: &ExploreArgs, color: Color) -> Result<u8, CommandError> {
    let source = saved_runs::resolve(&args.target)?;
    destination::prepare_output_path(&[args.html.as_deref()], &[Some(&source)])?;
    let failure = shrink::load_failure(&source, color)?;
    if !args.print.quiet {
        let label = output::label("explore", Style::Plain, color.on_stderr());
        let (name, seed) = (&failure.plan.scenario.name, failure.plan.seed);
        let branches = format::format_count(args.branches, "branch", "branches");
        output::eprint_line(&format!("{label}  {name}  seed {seed}  {}", failure.signature));
        output::eprint_line(&format!("          {branches} from each branch point"));
    }
    let started = Instant::now();
    let mut keep_going = |moments| {
        progress::EXPLORED.set(moments as u64, 0);
        started.elapsed() < args.budget
    };
    let mut run = registry::run;
    let FailingRun { plan, signature, .. } = &failure;
    let found = squall_simulator::explore::explore(
        plan,
        signature,
        args.branches,
        &mut run,
        &mut keep_going,
    );
    let found = found.map_err(|now| shrink::not_reproduced_error(signature, &now))?;
    let mut events = Vec::new();
    registry::run(plan, &mut |event| {
        if event.at <= found.fails_at && is_significant(event) {
            events.push(event.clone());
        }
    });
    let curve = curve(&found, &events);
    let mut text = match args.print.result.format {
        Format::Human => render_text(&curve, found.fails_at, color.on_stdout()),
        Format::Json => format!("{}\n", to_json(&failure, &found, &events)),
    };
    let page = report::save_explored(&source, curve, args.html.as_deref(), color)?;
    let page = page.filter(|page| !destination::is_stdio(page));
    if let (Some(page), Format::Human) = (page, args.print.result.format) {
        text.push_str(&format!("  report  {}\n", page.display()));
    }
    output::print_result(&text)?;
    Ok(exit::PASS)
}

/// Returns whether an event could explain a jump in failure probability. Timers, disk operations
/// and heartbeats are too frequent to be informative.
fn is_significant(event: &Event) -> bool {
    let beat = [MessageKind::Heartbeat, MessageKind::HeartbeatResponse];
    let about = event.kind.subject();
    !matches!(
        event.kind,
        squall_trace::EventKind::Timer { .. } | squall_trace::EventKind::Disk { .. }
    ) && about.message_kind.is_none_or(|kind| !beat.contains(&kind))
}

/// Converts the measured failure rates to a curve of percentages over time. Each sharp rise in the
/// curve is annotated with the last event before it.
fn curve(found: &Exploration, events: &[Event]) -> Curve {
    let moment = |(at, share): (Nanos, FailureRate)| CurvePoint {
        at,
        percent: share.percent(),
        interval: share.confidence_interval(),
    };
    let jumps = found.failure_rate_jumps().map(|[from, to]| {
        let first = events.partition_point(|event| event.at < from.0);
        let inside = &events[first..events.partition_point(|event| event.at < to.0)];
        FailureRateJump {
            from: moment(from),
            to: moment(to),
            seq: inside.last().map(|event| event.seq),
            text: describe_last_event(inside),
        }
    });
    Curve {
        points: found.by_time.iter().copied().map(moment).collect(),
        jumps: jumps.collect(),
        sources: found.by_source.iter().map(|(name, share)| (*name, share.percent())).collect(),
    }
}

/// Describes the last of `events` in one short line.
fn describe_last_event(events: &[Event]) -> String {
    let Some(last) = events.last() else { return "only heartbeats and timers".to_owned() };
    let last = format::truncate(
        &format!("{} {}", text::actor_name(&last.kind), text::describe_event(&last.kind)),
        60,
    );
    match events.len() {
        1 => last,
        several => format!("{last} (last of {several} events)"),
    }
}

fn render_text(found: &Curve, fails_at: Nanos, color: bool) -> String {
    let mut out = "  sim time   P(fail)  95% interval\n".to_owned();
    for CurvePoint { at, percent, interval: (low, high) } in &found.points {
        if let Some(jump) = found.jumps.iter().find(|jump| jump.to.at == *at) {
            out.push_str(&format!("{:29}^ {}\n", "", jump.text));
        }
        let bar = "#".repeat(BAR_WIDTH * *percent as usize / 100);
        let time = text::format_exact_time(*at);
        out.push_str(&format!("  {time:<9}  {percent:>4}%    {low:>3}-{high:<3}   |{bar}\n"));
    }
    out.push_str("\n  P(fail) after reseeding one source (low means the failure depends on it)\n");
    for (name, percent) in &found.sources {
        out.push_str(&format!("  {name:<9}  {percent:>4}%\n"));
    }
    let end = format!("the run fails at {}", text::format_time(fails_at));
    out + &format!("{}  {end}\n", output::label("done", Style::Success, color))
}

fn to_json(failure: &FailingRun, found: &Exploration, events: &[Event]) -> Value {
    let share = |share: &FailureRate| {
        let (low, high) = share.confidence_interval();
        json!({ "failed": share.failed, "of": share.total, "percent": share.percent(), "interval": [low, high] })
    };
    let moments = found.by_time.iter().map(|(at, of)| json!({ "t": at, "share": share(of) }));
    let jumps = found.failure_rate_jumps().map(|[from, to]| {
        json!({ "from": from.0, "to": to.0, "events": events
            .iter()
            .filter(|event| event.at >= from.0 && event.at < to.0)
            .map(|event| event.seq)
            .collect::<Vec<_>>() })
    });
    let parts: serde_json::Map<String, Value> =
        found.by_source.iter().map(|(name, of)| ((*name).to_owned(), share(of))).collect();
    json!({
        "type": "explore",
        "v": "1.0",
        "squall": crate::VERSION,
        "scenario": failure.plan.scenario.name,
        "seed": failure.plan.seed,
        "sig": failure.signature,
        "fails_at": found.fails_at,
        "moments": moments.collect::<Vec<_>>(),
        "jumps": jumps.collect::<Vec<_>>(),
        "parts": parts,
    })
}
