//! Where words go: stdout for the result, stderr for the rest, colour only where it is wanted.
//!
//! A reader that goes away (`squall ... | head`) is no error: what is left is not written, and the
//! exit code stays that of the run.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use squall_trace::Verdict;

use crate::cli::{exit, progress, words};

/// A command that cannot go on: an exit code and a message.
#[derive(Debug)]
pub(crate) struct CommandError {
    /// One of [`crate::exit`].
    pub(crate) code: u8,
    /// For stderr; printed as it is.
    pub(crate) message: String,
}

impl CommandError {
    /// An argument or a file is bad.
    pub(crate) fn bad_input(message: impl std::fmt::Display) -> Self {
        CommandError { code: exit::BAD_INPUT, message: format!("error: {message}") }
    }

    /// The machine failed us.
    pub(crate) fn environment(message: impl std::fmt::Display) -> Self {
        CommandError { code: exit::ENVIRONMENT, message: format!("error: {message}") }
    }
}

impl From<crate::Error> for CommandError {
    fn from(error: crate::Error) -> Self {
        CommandError::bad_input(error)
    }
}

/// How a result is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// For people.
    Human,
    /// One JSON object per line.
    Json,
}

/// When to use colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// If the stream is a terminal; `NO_COLOR`, `CLICOLOR_FORCE` and `TERM=dumb` are respected.
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

impl Color {
    /// Whether to colour stdout.
    pub(crate) fn on_stdout(self) -> bool {
        self.on(io::stdout().is_terminal())
    }

    /// Whether to colour stderr.
    pub(crate) fn on_stderr(self) -> bool {
        self.on(io::stderr().is_terminal())
    }

    fn on(self, terminal: bool) -> bool {
        let set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        match self {
            Color::Always => true,
            Color::Never => false,
            Color::Auto if set("NO_COLOR") => false,
            Color::Auto if std::env::var_os("CLICOLOR_FORCE").is_some_and(|value| value != "0") => {
                true
            }
            Color::Auto => terminal && std::env::var_os("TERM").is_none_or(|term| term != "dumb"),
        }
    }
}

/// A word at the left edge, right-aligned, in a colour of the terminal's sixteen.
pub(crate) fn label(word: &str, style: Style, color: bool) -> String {
    if color { format!("\x1b[{}m{word:>8}\x1b[0m", style.code()) } else { format!("{word:>8}") }
}

/// The label of a verdict: PASS, FAIL or UNKNOWN.
pub(crate) fn verdict(verdict: &Verdict, color: bool) -> String {
    match verdict {
        Verdict::Pass => label("PASS", Style::Good, color),
        Verdict::Fail(_) => label("FAIL", Style::Bad, color),
        Verdict::Unknown(_) => label("UNKNOWN", Style::Open, color),
    }
}

/// A line below a verdict: what it is about, and the text.
pub(crate) fn detail(about: &str, text: &str) -> String {
    format!("  {about:<9}  {text}\n")
}

/// The meaning of a label.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Style {
    /// Something good.
    Good,
    /// Something bad.
    Bad,
    /// Something open.
    Open,
    /// Neither.
    Plain,
}

impl Style {
    fn code(self) -> &'static str {
        match self {
            Style::Good => "1;32",
            Style::Bad => "1;31",
            Style::Open => "1;33",
            Style::Plain => "1",
        }
    }
}

/// Writes a result to stdout. At a terminal its lines are broken where it ends; a file or a program gets
/// them whole, and so does everybody who asked for JSON.
/// Fails as [`file`].
pub(crate) fn result(text: &str) -> Result<(), CommandError> {
    match io::stdout().is_terminal() && !text.starts_with(['{', '[']) {
        true => file(&words::fitted(text)),
        false => file(text),
    }
}

/// Writes to stdout what belongs into a file, as it is. A closed pipe is not an error.
/// Fails if stdout cannot be written to for another reason, such as a full disk.
pub(crate) fn file(text: &str) -> Result<(), CommandError> {
    progress::end();
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(CommandError::environment(format!("cannot write to stdout: {error}")))
        }
        _ => Ok(()),
    }
}

/// Writes a line to stderr, which is broken as a result is. Nothing is left to do if that fails.
pub(crate) fn note(line: &str) {
    let _hidden = progress::hidden();
    let _ = match io::stderr().is_terminal() {
        true => writeln!(io::stderr(), "{}", words::fitted(line)),
        false => writeln!(io::stderr(), "{line}"),
    };
}

/// How often a line that changes is drawn again.
const DRAW_EVERY: Duration = Duration::from_millis(100);

/// A line of stderr that changes while a command works. Only a terminal has one.
pub(crate) struct ChangingLine {
    is_shown: bool,
    drawn: Instant,
}

impl ChangingLine {
    /// A line that is not drawn yet; never, if the command is quiet.
    pub(crate) fn new(is_quiet: bool) -> Self {
        progress::end();
        ChangingLine { is_shown: !is_quiet && io::stderr().is_terminal(), drawn: Instant::now() }
    }

    /// Whether there is a terminal to show it.
    pub(crate) fn is_shown(&self) -> bool {
        self.is_shown
    }

    /// Draws the text, unless it was drawn a moment ago.
    pub(crate) fn draw(&mut self, text: impl FnOnce() -> String) {
        if self.is_shown && self.drawn.elapsed() >= DRAW_EVERY {
            self.drawn = Instant::now();
            let _ = write!(io::stderr(), "\r          {:<68}", words::cut(&text(), 66));
        }
    }

    /// Leaves an empty line to the result.
    pub(crate) fn clear(&self) {
        if self.is_shown {
            let _ = write!(io::stderr(), "\r{:78}\r", "");
        }
    }
}
