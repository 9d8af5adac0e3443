//! Tests that all output fits an 80-column terminal, except for paths and commands, which must stay
//! copyable.

use crate::test_dir::TestDir;

/// Shell commands that cover both successful and failing output. They run in order in one
/// directory.
const LINES: &[&str] = &[
    "squall --version",
    "squall run crashes --seed 1 --inject-bug send-before-persist-votes --set limits.duration=1s",
    "squall run chaos --seed 7 -v",
    "squall run swarm --seed 7 --dry-run",
    "squall run steady --seed -1",
    "squall run steady --set net.los=1",
    "squall run nosuch",
    "squall replay latest",
    "squall inspect latest",
    "squall inspect latest --why --full",
    "squall inspect latest --at 2s",
    "squall inspect latest --lanes",
    "squall inspect latest --why n99",
    "squall shrink latest --max-events 100k",
    "squall report latest",
    "squall check latest",
    "squall check nosuch",
    "squall export latest --to perfetto -o run.json",
    "squall corpus add latest",
    "squall corpus verify",
    "squall sweep swarm --seeds 3 --seed 0 --inject-bug no-fsync --set limits.duration=300ms",
    "squall sweep chaos --seeds 2 --seed 0 -v --set limits.duration=2s",
    "squall sweep manifest chaos --seeds 20 --seed 0 --out manifest.json",
    "squall sweep merge nosuch",
    "squall conformance --color never",
    "squall init --system Raft",
    "squall init --system raft",
    "squall init --squall nosuch",
    "squall init new",
    "squall schema nosuch",
    "squall completions nosuch",
    "for list in scenarios keys checks faults coverage bugs events raft-events models systems no; do \
     squall list $list; done",
    "for word in durability node raft.commit 100 x/y; do squall explain $word; done",
    "for word in $(squall list bugs | cut -d' ' -f1); do squall explain bug/$word; done",
];

/// Quotes `text` as a single shell word.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Removes color codes and long paths from a line.
fn visible_text(line: &str) -> String {
    let plain: String =
        line.split('\x1b').enumerate().fold(String::new(), |text, (index, part)| {
            let is_code = index > 0 && part.starts_with('[');
            text + if is_code {
                part.split_once(|c: char| c.is_ascii_alphabetic()).map_or("", |(_, rest)| rest)
            } else {
                part
            }
        });
    let is_path = |word: &&str| word.contains('/') && word.len() > 30;
    plain.trim_end().split(' ').filter(|word| !is_path(word)).collect::<Vec<_>>().join(" ")
}

#[test]
fn all_output_fits_80_columns() {
    let tmp = TestDir::empty("columns");
    let help = tmp.run(&["--help"]).stdout;
    let commands = help.lines().skip_while(|line| *line != "Find bugs:");
    let commands: Vec<&str> = commands
        .take_while(|line| *line != "Options:")
        .filter(|line| line.starts_with("  ") && !line.starts_with("    "))
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    assert!(commands.len() >= 15, "{commands:?}");
    let mut lines: Vec<String> = LINES.iter().map(ToString::to_string).collect();
    for command in commands {
        let is_run = LINES.iter().any(|line| line.contains(&format!("squall {command} ")));
        assert!(is_run, "add a `squall {command}` example to LINES");
        lines.push(format!("squall {command} --help; squall {command} -h; squall {command} --no"));
    }
    lines.push(
        "squall --help; squall sweep manifest --help; squall sweep merge --help; \
         squall corpus add --help; squall corpus verify --help"
            .to_owned(),
    );
    // Use one terminal for all commands, because closing a terminal takes two seconds.
    let named = lines.iter().map(|line| format!("echo '$' {}\n{line}\n", quoted(line)));
    let screen = tmp.run_in_terminal(&named.collect::<String>(), "6\n\n").stdout;
    let mut line = String::new();
    let mut wide = String::new();
    let mut run = 0;
    for part in screen.split(['\n', '\r']).map(visible_text) {
        if part.starts_with("$ ")
            && lines.iter().any(|line| part == visible_text(&format!("$ {line}")))
        {
            line = part;
            run += 1;
        } else if part.chars().count() > 80 && !part.contains("squall ") {
            wide.push_str(&format!("{line}\n{part}\n"));
        }
    }
    assert_eq!(run, lines.len(), "{screen}");
    assert!(wide.is_empty(), "these lines are too long:\n{wide}");
}

#[test]
fn only_long_listings_on_a_terminal_are_paged() {
    let tmp = TestDir::empty("pager");
    let line = "export PAGER='sed s/^/paged:/'; squall list systems; squall list models | cat; \
                squall list keys; PAGER=missing-pager squall list events";
    let screen = tmp.run_in_terminal(line, "").stdout;
    for expected in ["raft-rs", "\npaged:cluster.nodes", "\nmsg.send"] {
        assert!(screen.contains(expected), "{expected}: {screen}");
    }
    assert!(!screen.starts_with("paged:"), "{screen}");
}

#[test]
fn slow_command_shows_progress() {
    let tmp = TestDir::empty("how-far");
    let run_for = |seconds: u64, flags: &str| {
        let run = "squall run steady --set limits.duration=9000s --seed 1";
        tmp.run_in_terminal(&format!("timeout --signal INT {seconds} {run} {flags}"), "").stdout
    };
    let shows_progress = |screen: &str| {
        screen
            .split('\r')
            .any(|line| line.contains("s, after ") && line.contains(" events, at simulated time "))
    };

    // A busy machine may take a while to start the command.
    let seconds = [4, 16, 64].into_iter().find(|seconds| shows_progress(&run_for(*seconds, "")));
    let quiet = run_for(seconds.expect("a slow run shows its progress"), "--quiet");
    assert!(!shows_progress(&quiet), "{quiet}");
}
