//! Formats benchmark results as text and Markdown.

use super::{BenchmarkResults, BugTrials, ChangeKind, DetectionChange, MedianRange};

/// Formats the results as a text table, with two lines per row.
#[must_use]
pub fn render_text(table: &BenchmarkResults) -> String {
    let cells: Vec<[String; 4]> = table.rows.iter().map(cells).collect();
    let head = ["flaw", "found", "seeds", "cpu"];
    let mut widths = head.map(str::len);
    for row in &cells {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    write_line(&mut text, &head.map(str::to_owned), &widths);
    for (row, cells) in table.rows.iter().zip(&cells) {
        write_line(&mut text, cells, &widths);
        text.push_str(&format!("      {}\n", describe_detection(row)));
    }
    text
}

fn write_line(text: &mut String, cells: &[String; 4], widths: &[usize; 4]) {
    let mut line = String::from("  ");
    for (cell, width) in cells.iter().zip(widths) {
        line.push_str(&format!("{cell:<width$}  "));
    }
    text.push_str(&format!("{}\n", line.trim_end()));
}

fn cells(row: &BugTrials) -> [String; 4] {
    let trials = row.hunts.len();
    [
        row.flaw.clone(),
        if trials == 1 {
            yes_or_no(row.detections())
        } else {
            format!("{}/{trials}", row.detections())
        },
        spread(row.seeds(), trials, |seeds| seeds.to_string()),
        spread(row.cpu_us(), trials, format_seconds),
    ]
}

/// Formats a row's scenario and the signature that it detected.
fn describe_detection(row: &BugTrials) -> String {
    let odd = match row.detections() - row.expected_detections() {
        0 => String::new(),
        odd => format!(", {odd} with an unexpected signature"),
    };
    format!("{}  {}{odd}", row.scenario, signature(row)).trim_end().to_owned()
}

fn yes_or_no(count: usize) -> String {
    if count > 0 { "yes" } else { "no" }.to_owned()
}

/// Formats the most frequent signature, with its share of the detections if there were others.
fn signature(row: &BugTrials) -> String {
    match row.signatures()[..] {
        [] => String::new(),
        [(sig, _)] => sig.to_owned(),
        [(sig, count), .., _] => format!("{sig} {count}/{}", row.detections()),
    }
}

/// Formats a median and range, such as `3 (1-9)`. A missed detection is shown as `never`.
fn spread(spread: MedianRange, trials: usize, format: impl Fn(u64) -> String) -> String {
    let word = |value: Option<u64>| value.map_or_else(|| "never".to_owned(), &format);
    if trials == 1 {
        return word(spread.median);
    }
    format!("{} ({}-{})", word(spread.median), word(spread.min), word(spread.max))
}

/// Formats microseconds as seconds, with less precision for larger values: `0.034s`, `1.2s`, `61s`.
#[must_use]
pub fn format_seconds(us: u64) -> String {
    match us {
        0..1_000_000 => format!("0.{:03}s", us / 1_000),
        1_000_000..10_000_000 => format!("{}.{}s", us / 1_000_000, us / 100_000 % 10),
        _ => format!("{}s", us / 1_000_000),
    }
}

/// Formats the results as a Markdown table, showing each bug's fastest scenario. `about` maps a bug
/// ID to its description and origin.
#[must_use]
pub fn render_markdown(
    table: &BenchmarkResults,
    about: impl Fn(&str) -> (String, String),
) -> String {
    let mut text = String::from(
        "| Bug | Description | Origin | Scenario | Seeds | CPU time | Most frequent \
             signature |\n|---|---|---|---|---|---|---|\n",
    );
    let best = table.fastest_rows();
    for row in &best {
        let (what, origin) = about(&row.flaw);
        let trials = row.hunts.len();
        text.push_str(&format!(
            "| `{}` | {what} | {origin} | `{}` | {} | {} | `{}` |\n",
            row.flaw,
            row.scenario,
            spread(row.seeds(), trials, |seeds| seeds.to_string()),
            spread(row.cpu_us(), trials, format_seconds),
            row.signatures().first().map_or("", |(sig, _)| sig),
        ));
    }
    for bug in table.undetected_bugs() {
        let (what, origin) = about(bug);
        text.push_str(&format!("| `{bug}` | {what} | {origin} | - | - | - | not found |\n"));
    }
    text
}

/// Formats one line for each changed row.
#[must_use]
pub fn render_changes(changes: &[DetectionChange]) -> String {
    let word = |median: Option<u64>| median.map_or_else(|| "never".to_owned(), |m| m.to_string());
    let mut text = String::new();
    for changed in changes {
        let DetectionChange { flaw: bug, scenario, before, now, .. } = changed;
        let (before, now) = (word(*before), word(*now));
        let what = match changed.change {
            ChangeKind::Harder => "harder to find",
            ChangeKind::Easier => "easier to find",
            ChangeKind::NoLongerDetected => "no longer found",
            ChangeKind::Missing => "missing from the new results",
        };
        text.push_str(&format!("  {bug} in {scenario}: {what}, median seeds {before} -> {now}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::tests::{row, table};
    use super::*;

    #[test]
    fn row_shows_median_range_and_signature() {
        let text = render_text(&table(vec![row("no-fsync", &[3, 1, 7]), row("odd", &[0, 0, 2])]));
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("  flaw      found  seeds"), "{text}");
        assert!(lines[1].contains("no-fsync  3/3    3 (1-7)"), "{text}");
        assert!(lines[1].ends_with("0.003s (0.001s-0.007s)"), "{text}");
        assert!(lines[2].contains("swarm  durability/acked-write-lost"), "{text}");
        assert!(lines[3].contains("1/3    never (2-never)"), "{text}");
    }

    #[test]
    fn single_trial_omits_range() {
        let text = render_text(&table(vec![row("a", &[4]), row("b", &[0])]));
        assert!(text.lines().nth(1).unwrap().contains("yes    4      0.004s"), "{text}");
        assert!(text.lines().nth(3).unwrap().ends_with("no     never  never"), "{text}");
    }

    #[test]
    fn markdown_includes_undetected_bugs() {
        let text = render_markdown(&table(vec![row("a", &[4]), row("b", &[0])]), |bug| {
            (format!("what {bug} does"), "somebody".to_owned())
        });
        assert!(text.contains("| `a` | what a does | somebody | `swarm` | 4 | 0.004s |"), "{text}");
        assert!(
            text.contains("| `b` | what b does | somebody | - | - | - | not found |"),
            "{text}"
        );
    }

    #[test]
    fn seconds_lose_precision_as_they_grow() {
        assert_eq!(
            [0, 34_567, 1_234_567, 61_999_999].map(format_seconds),
            ["0.000s", "0.034s", "1.2s", "61s"]
        );
    }
}
