//! Shows the progress of a sweep on stderr, as a bar on a terminal or as occasional lines
//! otherwise.
//!
//! The first failure with each signature is printed when it is found.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{FormattedDuration, ProgressBar, ProgressDrawTarget, ProgressStyle};
use squall_sweep::{ChunkRecord, RunId, RunRecord, SweepSummary};
use squall_trace::{Signature, TestVerdict};

use super::args::ProgressArg;
use crate::printing::format;
use crate::printing::output::{self, Color, Style};

/// Minimum time between plain progress lines.
const PLAIN_LINE_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum time between plain progress lines.
const STALLED_LINE_INTERVAL: Duration = Duration::from_secs(300);

/// How long a seed must run before it is listed as slow below the progress bar.
const SLOW: Duration = Duration::from_secs(3);

/// Maximum number of slow seeds to list.
const MAX_SLOW: usize = 3;

/// The factor by which a seed must exceed the mean duration to be named.
const OUTLIER_FACTOR: u32 = 5;

/// The minimum duration of an outlier, with and without a completed seed to compare it with.
const MIN_OUTLIER_TIME: Duration = Duration::from_secs(10);
const FIRST_OUTLIER_TIME: Duration = Duration::from_secs(30);

/// The progress display of a running sweep.
pub(crate) struct SweepProgress {
    display: ProgressDisplay,
    color: bool,
    started: Instant,
    /// The total number of runs in this shard, including the `resumed` runs that were completed
    /// before the sweep was restarted.
    total: u64,
    resumed: u64,
    /// The number of runs whose results have been saved.
    done: u64,
    /// The new signatures so far.
    signatures: BTreeSet<Signature>,
    failing: u64,
    /// The setup errors that have been printed.
    setup_errors: BTreeSet<String>,
    outliers: Outliers,
}

/// The detector of seeds that take much longer than average.
#[derive(Default)]
struct Outliers {
    /// The time into the sweep of the latest check.
    checked_at: Duration,
    /// The time that all workers together have spent on seeds.
    worked: Duration,
    named: BTreeSet<RunId>,
}

impl Outliers {
    /// Describes the seeds that have become outliers at the time `now`, given the number of
    /// `completed` ones. `running` has each current run with its duration.
    fn check(
        &mut self,
        now: Duration,
        completed: u64,
        running: &[(RunId, Duration)],
    ) -> Vec<String> {
        self.worked += (now - self.checked_at) * running.len() as u32;
        self.checked_at = now;

        let unfinished = running.iter().map(|(_, time)| time).sum();
        let completed = u32::try_from(completed).unwrap_or(u32::MAX);
        let (limit, comparison) =
            match self.worked.saturating_sub(unfinished).checked_div(completed) {
                Some(mean) => (
                    MIN_OUTLIER_TIME.max(mean * OUTLIER_FACTOR),
                    format!("the average is {}", format::format_wall_time(mean)),
                ),
                None => (FIRST_OUTLIER_TIME, "no seed has completed yet".to_owned()),
            };

        let mut lines = Vec::new();
        for (run, time) in running {
            if *time >= limit && self.named.insert(run.clone()) {
                lines.push(format!("{run} has run for {}s; {comparison}", time.as_secs()));
            }
        }
        lines
    }
}

enum ProgressDisplay {
    Bar(ProgressBar),
    Plain { at: Instant, share: u64 },
    None,
}

impl SweepProgress {
    /// Starts a progress display for `total` runs.
    pub(crate) fn begin(how: ProgressArg, color: Color, total: u64) -> Self {
        let terminal = std::io::stderr().is_terminal();
        let plain = ProgressDisplay::Plain { at: Instant::now(), share: 0 };
        let shown = match how {
            ProgressArg::None => ProgressDisplay::None,
            ProgressArg::Plain => plain,
            ProgressArg::Auto if !terminal => plain,
            ProgressArg::Auto | ProgressArg::Bar => ProgressDisplay::Bar(seed_progress_bar(total)),
        };

        SweepProgress {
            display: shown,
            color: color.on_stderr(),
            started: Instant::now(),
            total,
            resumed: 0,
            done: 0,
            signatures: BTreeSet::new(),
            failing: 0,
            setup_errors: BTreeSet::new(),
            outliers: Outliers::default(),
        }
    }

    /// Counts results that were saved before the sweep was resumed, without printing them.
    pub(crate) fn count_resumed(&mut self, record: &ChunkRecord) {
        self.resumed += record.footer.run;
        self.count(record);
        self.signatures.extend(new_signatures(record).map(|(_, signature)| signature.clone()));
    }

    /// Prints the number of runs that were saved before the sweep was resumed, if there are any.
    pub(crate) fn announce_resumed(&self) {
        let SweepProgress { resumed, total, .. } = self;
        if *resumed > 0 {
            self.println(&format!(" resumed  {resumed} of {total} runs were already complete"));
        }
    }

    /// Returns whether any run has had a new failure.
    pub(crate) fn has_failure(&self) -> bool {
        !self.signatures.is_empty()
    }

    /// Returns whether `results` have a signature that hasn't been printed yet.
    pub(crate) fn has_news(&self, results: &ChunkRecord) -> bool {
        new_signatures(results).any(|(_, signature)| !self.signatures.contains(signature))
    }

    /// Counts further results of a chunk, and prints each signature and setup error that is new.
    pub(crate) fn on_results(&mut self, results: &ChunkRecord, is_basic_test: bool) {
        self.count(results);

        // The line of a basic test names its first signature.
        if is_basic_test && results.footer.run > 0 {
            self.print_basic_test(results);
            self.signatures.extend(new_signatures(results).next().map(|(_, first)| first.clone()));
        }

        for (run, signature) in new_signatures(results) {
            if self.signatures.insert(signature.clone()) {
                let label = output::label("found", Style::Failure, self.color);
                self.println(&format!("{label}  {signature} in {}", run.run_id()));
            }
        }

        for run in results.runs.iter().filter(|run| run.verdict == TestVerdict::Invalid) {
            let is_new = self.setup_errors.insert(run.reason.clone().unwrap_or_default());
            if is_new && !is_basic_test {
                let label = output::label("invalid", Style::Warning, self.color);
                self.println(&format!("{label}  setup error in {}", run.run_id()));
            }
        }
    }

    fn count(&mut self, results: &ChunkRecord) {
        let finished = results.runs.iter().filter(|run| !run.is_unfinished());
        self.failing += finished.filter(|run| run.new_violations().next().is_some()).count() as u64;
        self.done += results.footer.run;
    }

    /// Prints the result of a basic test, like a test runner.
    fn print_basic_test(&self, record: &ChunkRecord) {
        let run = record.runs.first();
        let (word, style, detail) = match (run, run.and_then(|run| run.violations.first())) {
            (None, _) => ("ok", Style::Plain, String::new()),
            (Some(run), None) => {
                let word =
                    if run.verdict == TestVerdict::Invalid { "invalid" } else { "inconclusive" };
                (word, Style::Warning, run.reason.clone().unwrap_or_default())
            }
            (_, Some(violation)) => match violation.status.known_as() {
                Some(entry) => ("known", Style::Warning, entry.to_owned()),
                None => {
                    ("failed", Style::Failure, format!("{}: {}", violation.sig, violation.message))
                }
            },
        };

        let label = output::label(word, style, self.color);
        self.println(&format!("{label}  {}", record.footer.scenario));
        if !detail.is_empty() {
            self.println(&format!(
                "          {}",
                format::wrap_after_label(&format::one_line(&detail))
            ));
        }
    }

    /// Prints a line above the progress bar.
    pub(crate) fn println(&self, line: &str) {
        match &self.display {
            ProgressDisplay::Bar(bar) => bar.suspend(|| output::eprint_line(line)),
            _ => output::eprint_line(line),
        }
    }

    /// Refreshes the display. Called several times per second.
    pub(crate) fn tick(&mut self, running: &[(RunId, Duration)]) {
        let now = self.done;
        let elapsed = self.started.elapsed();
        let rate = (now - self.resumed) as f64 / elapsed.as_secs_f64().max(0.001);
        let failing = self.describe_failures();
        self.name_outliers(running, now - self.resumed);

        match &mut self.display {
            ProgressDisplay::None => {}
            ProgressDisplay::Bar(bar) => {
                bar.set_position(now);
                let left = Duration::try_from_secs_f64((self.total - now) as f64 / rate);
                let eta = left.map_or("?".to_owned(), |left| FormattedDuration(left).to_string());

                let slow = format_slow_seeds(running);
                let rate = format::format_rate(rate);
                bar.set_message(format!("{rate} seeds/s  eta {eta}   {failing}{slow}"));
            }
            ProgressDisplay::Plain { at, share } => {
                // Lines become rare while the sweep stays within the same tenth of its runs.
                let tenth = (now * 10).checked_div(self.total).unwrap_or(10);
                let interval =
                    if tenth > *share { PLAIN_LINE_INTERVAL } else { STALLED_LINE_INTERVAL };
                if at.elapsed() < interval {
                    return;
                }
                *at = Instant::now();
                *share = tenth;

                let total = self.total;
                let elapsed = FormattedDuration(elapsed);
                let rate = format::format_rate(rate);
                output::eprint_line(&format!(
                    "progress: {now}/{total} seeds, {rate}/s, {failing}, elapsed {elapsed}"
                ));
            }
        }
    }

    /// Prints each seed that is taking much longer than the `completed` ones, once.
    fn name_outliers(&mut self, running: &[(RunId, Duration)], completed: u64) {
        if matches!(self.display, ProgressDisplay::None) {
            return;
        }

        for line in self.outliers.check(self.started.elapsed(), completed, running) {
            self.println(&format!("{}  {line}", output::label("slow", Style::Warning, self.color)));
        }
    }

    /// Names the slow seeds of an interrupted sweep.
    pub(crate) fn on_signal(&self, running: &[(RunId, Duration)]) {
        let slow = format_slow_seeds(running);
        if !slow.is_empty() {
            self.println(&format!("stopping  to see why a seed is slow, pass it to `run`{slow}"));
        }
    }

    fn describe_failures(&self) -> String {
        match self.signatures.len() as u64 {
            0 => "0 failing".to_owned(),
            kinds => format!(
                "{} in {}",
                format::format_count(kinds, "signature", "signatures"),
                // A seed's signatures are known before the seed is finished and counted.
                format::format_count(self.failing.max(1), "seed", "seeds")
            ),
        }
    }

    /// Names the signatures that were printed, but are not in `summary`. `--max-fail` leaves some
    /// out, so that the result doesn't depend on which worker was faster.
    pub(crate) fn warn_of_uncounted(&self, summary: &SweepSummary) {
        for signature in &self.signatures {
            if summary.failures().all(|group| group.sig != *signature) {
                output::eprint_line(&format!(
                    "warning: {signature} occurred in a seed that doesn't count, because of \
                     --max-fail; omit that flag to include it"
                ));
            }
        }
    }

    /// Removes the progress bar. Returns the number of runs that this command completed and the
    /// elapsed time.
    pub(crate) fn end(&self) -> (u64, Duration) {
        if let ProgressDisplay::Bar(bar) = &self.display {
            bar.finish_and_clear();
        }
        (self.done - self.resumed, self.started.elapsed())
    }
}

/// Returns the signature of each new violation in `results`, with its run.
fn new_signatures(results: &ChunkRecord) -> impl Iterator<Item = (&RunRecord, &Signature)> {
    results
        .runs
        .iter()
        .flat_map(|run| run.new_violations().map(move |violation| (run, &violation.sig)))
}

fn seed_progress_bar(total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("[{bar:20}] {pos}/{len}  {msg}")
        .expect("the template is valid")
        .progress_chars("=> ");
    let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stderr());
    bar.with_style(style)
}

/// Formats the line below the bar that lists slow seeds, or returns an empty string if there are
/// none.
fn format_slow_seeds(running: &[(RunId, Duration)]) -> String {
    let slow = running.iter().filter(|(_, time)| *time >= SLOW).take(MAX_SLOW);
    let slow = Vec::from_iter(slow.map(|(run, time)| format!("{run} ({}s, slow)", time.as_secs())));
    if slow.is_empty() { String::new() } else { format!("\n          running {}", slow.join("  ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_that_is_much_slower_than_the_others_is_named_once() {
        let mut outliers = Outliers::default();
        let lines = [15, 20, 90].map(Duration::from_secs).map(|time| {
            let run = RunId { seed: 7, scenario: "swarm".to_owned() };
            outliers.check(Duration::from_secs(40) + time, 10, &[(run, time)]).concat()
        });
        assert_eq!(lines, ["", "swarm seed 7 has run for 20s; the average is 4.00s", ""]);
    }
}
