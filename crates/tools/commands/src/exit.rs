//! Process exit codes. These are a stable interface for scripts.
//!
//! The codes for the results of tests are those of [`TestVerdict`]. Codes from 126 upward are
//! reserved for the shell.

use squall_trace::TestVerdict;

/// By shell convention, a process killed by signal `n` exits with this code plus `n`.
pub(crate) const SIGNAL_EXIT_BASE: i32 = 128;

/// The command has done its work.
pub(crate) const PASS: u8 = 0;
/// An operating system call failed, such as writing a file or starting a process.
pub(crate) const ENVIRONMENT: u8 = 1;
/// An argument, scenario, case or trace is invalid.
pub(crate) const BAD_INPUT: u8 = TestVerdict::Invalid.exit_code();

/// An exit code with its description, for `--help` and `squall explain`.
pub(crate) struct ExitCodeInfo {
    pub(crate) code: u8,
    /// The verdict that has this code, unless the code stands for an error.
    pub(crate) verdict: Option<TestVerdict>,
    pub(crate) about: &'static str,
}

const fn error(code: u8, about: &'static str) -> ExitCodeInfo {
    ExitCodeInfo { code, verdict: None, about }
}

const fn result(verdict: TestVerdict, about: &'static str) -> ExitCodeInfo {
    ExitCodeInfo { code: verdict.exit_code(), verdict: Some(verdict), about }
}

/// All documented exit codes. The Rust runtime uses 101 for a panic, and 130 and 143 follow the
/// shell convention for signals.
pub(crate) const EXIT_CODES: &[ExitCodeInfo] = &[
    result(TestVerdict::Pass, "passed"),
    error(ENVIRONMENT, "system error, such as a file that can't be written"),
    result(TestVerdict::Invalid, "invalid arguments, input file or setup"),
    result(TestVerdict::Nothing, "there was nothing to run"),
    result(
        TestVerdict::Inconclusive,
        "inconclusive: a limit was reached, or there was nothing to check",
    ),
    result(TestVerdict::Untested, "untested: nothing failed, but the runs missed a requirement"),
    result(TestVerdict::NoRepro, "an expected failure or a recorded trace does not reproduce"),
    result(
        TestVerdict::Nondeterministic,
        "nondeterministic: the same seed produced two different runs",
    ),
    result(TestVerdict::Incomplete, "incomplete: resume with the printed command"),
    result(TestVerdict::Fail, "a failure was found"),
    error(101, "internal error: squall itself panicked"),
    error(130, "interrupted by SIGINT"),
    error(143, "terminated by SIGTERM"),
];

/// Returns the text shown at the end of `squall --help`.
pub(crate) fn exit_codes_help() -> String {
    let mut text = String::from("Exit codes:\n");

    // Omit the codes that only follow the shell's signal convention.
    let is_own = |info: &&ExitCodeInfo| i32::from(info.code) < SIGNAL_EXIT_BASE;
    for ExitCodeInfo { code, about, .. } in EXIT_CODES.iter().filter(is_own) {
        text.push_str(&format!("  {code:>3}  {about}\n"));
    }

    text + "\nDocumented commands keep working, and saved files keep opening. Text output may\n\
            change. For the details, see \"Stability\" in the book."
}
