//! Terminal output. Results go to stdout, and progress and diagnostics go to stderr.
//!
//! A closed pipe, as in `squall ... | head`, is not an error: the remaining output is discarded and
//! the exit code still reflects the verdict.

use std::borrow::Cow;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::ValueEnum;
use squall_trace::TestVerdict;
use squall_trace::text::shell_quote;

use crate::exit;
use crate::printing::{format, invocation, progress};

/// Whether an output file is being written to stdout, in which case results must go to stderr.
static IS_STDOUT_RESERVED: AtomicBool = AtomicBool::new(false);

/// Whether any output has been formatted in color.
static USES_COLOR: AtomicBool = AtomicBool::new(false);

/// Reserves stdout for [`write_stdout`]. From now on, results are printed to stderr.
pub(crate) fn reserve_stdout() {
    IS_STDOUT_RESERVED.store(true, Ordering::Relaxed);
}

fn is_stdout_reserved() -> bool {
    IS_STDOUT_RESERVED.load(Ordering::Relaxed)
}

/// An error that ends a command, with the exit code to use.
#[derive(Clone, Debug)]
pub(crate) struct CommandError {
    pub(crate) code: u8,
    /// The complete text for stderr, including the `error:` prefix.
    pub(crate) message: String,
}

impl CommandError {
    /// Creates an error with the given exit code, and adds the `error:` prefix to `message`.
    pub(crate) fn new(code: u8, message: impl std::fmt::Display) -> Self {
        CommandError { code, message: format!("error: {message}") }
    }

    /// Creates an error from the diagnostics for an invalid scenario or case (exit code 2).
    pub(crate) fn diagnostics(diagnostics: &squall_scenario::Diagnostics, color: Color) -> Self {
        let message = diagnostics.render(color.on_stderr()).trim_end().to_owned();
        CommandError { code: exit::BAD_INPUT, message }
    }

    /// Prints the error as a warning. Use this when a step fails but the command can continue.
    pub(crate) fn warn(&self) {
        eprint_line(&self.message.replacen("error", "warning", 1));
    }

    /// Creates an error for an invalid argument or input file (exit code 2).
    pub(crate) fn bad_input(message: impl std::fmt::Display) -> Self {
        Self::new(exit::BAD_INPUT, message)
    }

    /// Creates an error for an input file or directory that can't be read (exit code 2).
    pub(crate) fn unreadable(path: &Path, reason: impl std::fmt::Display) -> Self {
        Self::bad_input(format!("cannot read {}: {reason}", path.display()))
    }

    /// Creates an error for a failed operating system call (exit code 1).
    pub(crate) fn environment(message: impl std::fmt::Display) -> Self {
        Self::new(exit::ENVIRONMENT, message)
    }
}

impl From<squall::Error> for CommandError {
    fn from(error: squall::Error) -> Self {
        match error {
            squall::Error::ScenarioNotFound { similar: None, .. } => {
                CommandError::bad_input(format!("{error}; see `squall list scenarios`"))
            }
            _ => CommandError::bad_input(error),
        }
    }
}

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text.
    Human,
    /// One JSON object per line.
    Json,
}

/// The value of `--color`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// Use color on a terminal, subject to `NO_COLOR`, `CLICOLOR_FORCE` and `TERM=dumb`.
    Auto,
    /// Always use color.
    Always,
    /// Never use color.
    Never,
}

impl Color {
    /// Returns whether results, which normally go to stdout, should be colored.
    pub(crate) fn on_stdout(self) -> bool {
        if is_stdout_reserved() { self.on_stderr() } else { self.on(io::stdout().is_terminal()) }
    }

    /// Returns whether stderr should be colored.
    pub(crate) fn on_stderr(self) -> bool {
        self.on(io::stderr().is_terminal())
    }

    fn on(self, terminal: bool) -> bool {
        let is_on = match self {
            Color::Always => true,
            Color::Never => false,
            Color::Auto if anstyle_query::no_color() => false,
            Color::Auto if anstyle_query::clicolor_force() => true,
            Color::Auto if anstyle_query::clicolor() == Some(false) => false,
            Color::Auto => terminal && anstyle_query::term_supports_color(),
        };

        USES_COLOR.fetch_or(is_on, Ordering::Relaxed);
        is_on
    }
}

/// Formats a cargo-style status label, right-aligned in eight columns and optionally colored.
pub(crate) fn label(word: &str, style: Style, color: bool) -> String {
    if color { format!("\x1b[{}m{word:>8}\x1b[0m", style.code()) } else { format!("{word:>8}") }
}

/// Formats a line for stderr that says what a command is doing: a plain label, followed by `text`.
pub(crate) fn status_line(word: &str, text: &str, color: Color) -> String {
    format!("{}  {text}", label(word, Style::Plain, color.on_stderr()))
}

/// Formats the label of a verdict, such as `PASS`.
pub(crate) fn verdict(verdict: TestVerdict, color: bool) -> String {
    let style = match verdict {
        TestVerdict::Pass => Style::Success,
        TestVerdict::Fail | TestVerdict::Nondeterministic => Style::Failure,
        _ => Style::Warning,
    };
    label(verdict.word(), style, color)
}

/// Formats a `label  text` line for the details printed below a verdict, such as the path of the
/// trace.
pub(crate) fn detail(about: &str, text: &str) -> String {
    format!("  {about:<9}  {text}\n")
}

/// The color of a status label.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Style {
    /// Green.
    Success,
    /// Red.
    Failure,
    /// Yellow.
    Warning,
    /// Bold, in the default color.
    Plain,
}

impl Style {
    fn code(self) -> &'static str {
        match self {
            Style::Success => "1;32",
            Style::Failure => "1;31",
            Style::Warning => "1;33",
            Style::Plain => "1",
        }
    }
}

/// Writes a result to stdout. Long lines are wrapped if stdout is a terminal and the text isn't
/// JSON.
pub(crate) fn print_result(text: &str) -> Result<(), CommandError> {
    print_raw(&wrap_result(text))
}

fn wrap_result(text: &str) -> Cow<'_, str> {
    let is_wrapped = io::stdout().is_terminal() && !text.starts_with(['{', '[']);
    if is_wrapped { format::wrap_lines(text).into() } else { text.into() }
}

/// Returns whether [`print_listing`] may use a pager.
pub(crate) fn can_page() -> bool {
    io::stdout().is_terminal() && !is_stdout_reserved()
}

/// Writes a result to stdout, through `$PAGER` or `less` if it is long and stdout is a terminal.
pub(crate) fn print_listing(text: &str) -> Result<(), CommandError> {
    const SHORT_LINES: usize = 24;

    let is_paged = can_page() && text.lines().nth(SHORT_LINES).is_some();
    let pager = if is_paged { start_pager() } else { None };
    let Some(mut pager) = pager else { return print_result(text) };

    if let Some(mut input) = pager.stdin.take() {
        // Writing fails if the user quits the pager early.
        let _ = input.write_all(printable(&wrap_result(text)).as_bytes());
    }
    let _ = pager.wait();
    Ok(())
}

/// Starts the pager. Returns `None` if `$PAGER` is empty or the program is missing.
fn start_pager() -> Option<Child> {
    progress::end();

    let line = std::env::var("PAGER").unwrap_or_else(|_| "less".to_owned());
    let mut words = line.split_whitespace();

    // Quit if the text fits or on Ctrl-C, keep colors, and leave the text on the screen.
    let options = std::env::var_os("LESS").unwrap_or_else(|| "FKRX".into());
    Command::new(words.next()?).args(words).env("LESS", options).stdin(Stdio::piped()).spawn().ok()
}

/// Writes a result to stdout without wrapping it. A closed pipe is ignored, but other errors, such as a
/// full disk, are returned.
pub(crate) fn print_raw(text: &str) -> Result<(), CommandError> {
    progress::end();
    let text = printable(text);
    if is_stdout_reserved() {
        let _ = io::stderr().write_all(text.as_bytes());
        return Ok(());
    }

    write_stdout(|out| out.write_all(text.as_bytes()))
        .map_err(|error| CommandError::environment(format!("cannot write to stdout: {error}")))
}

/// Calls `write` with a buffered writer for stdout that ignores a closed pipe.
pub(crate) fn write_stdout<T>(
    write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
) -> io::Result<T> {
    progress::end();

    let mut stdout = io::BufWriter::new(IgnoreClosedPipe(io::stdout().lock()));
    let value = write(&mut stdout)?;
    stdout.flush()?;
    Ok(value)
}

/// A writer that treats `BrokenPipe` as success.
struct IgnoreClosedPipe<W>(W);

impl<W: Write> Write for IgnoreClosedPipe<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.write(bytes) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.0.flush() {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            flushed => flushed,
        }
    }
}

/// Writes a line to stderr, wrapped if stderr is a terminal. Write errors are ignored.
pub(crate) fn eprint_line(line: &str) {
    match io::stderr().is_terminal() {
        true => eprint_unwrapped(&format::wrap_lines(line)),
        false => eprint_unwrapped(line),
    }
}

/// Formats the commands that shrink a failure in `trace` and, if it `is_new`, keep it as a regression
/// test. `selector` names the violation, unless that is the run's first.
pub(crate) fn format_follow_ups(trace: &Path, selector: Option<&str>, is_new: bool) -> String {
    let program = invocation::command_name();
    let trace = format::quote_path(trace);
    let flag = selector.map_or(String::new(), |name| format!(" --violation {}", shell_quote(name)));

    let mut text = detail("shrink", &format!("{program} shrink {trace}{flag}"));
    if is_new {
        text += &detail("keep", &format!("{program} corpus add {trace} --expect pass{flag}"));
    }
    text
}

/// Prints a line to stderr without wrapping it.
pub(crate) fn eprint_unwrapped(line: &str) {
    let _hidden = progress::suspend();
    let _ = writeln!(io::stderr(), "{}", printable(line));
}

/// Escapes the control characters in `text`, except for line breaks, tabs and Squall's own colors.
///
/// Messages quote files and systems under test, which must not be able to control the terminal. The
/// escapes are those of JSON, so a result in that format keeps its meaning.
fn printable(text: &str) -> String {
    let uses_color = USES_COLOR.load(Ordering::Relaxed);
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        let is_text = !character.is_control() || matches!(character, '\n' | '\t');
        if is_text || (uses_color && starts_with_style(&text[at..])) {
            escaped.push(character);
        } else {
            escaped += &format!("\\u{:04x}", u32::from(character));
        }
    }
    escaped
}

/// Returns whether `text` starts with an escape sequence that only selects an emphasis or a color
/// other than black and white.
fn starts_with_style(text: &str) -> bool {
    let Some(rest) = text.strip_prefix("\x1b[") else { return false };
    let end = rest.find(|c: char| !c.is_ascii_digit() && c != ';').unwrap_or(rest.len());
    let mut codes = rest[..end].split(';').map(str::parse::<u8>);
    rest[end..].starts_with('m') && codes.all(|code| matches!(code, Ok(0..=4 | 31..=36 | 91..=96)))
}
