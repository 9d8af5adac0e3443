//! Process exit codes. These are a stable interface for scripts.
//!
//! If several codes apply, the order of precedence is 101, 1, 8, 100, 75, 7, 5, 6, 4, 0. Codes from
//! 126 upward are reserved for the shell.

use squall_trace::Verdict;

/// By shell convention, a process killed by signal `n` exits with this code plus `n`.
pub(crate) const SIGNAL_EXIT_BASE: i32 = 128;

/// Every run passed.
pub(crate) const PASS: u8 = 0;
/// An operating system call failed, such as writing a file or starting a process.
pub(crate) const ENVIRONMENT: u8 = 1;
/// An argument, scenario, case or trace is invalid. Nothing was written.
pub(crate) const BAD_INPUT: u8 = 2;
/// There were no seeds or cases to run.
pub(crate) const NOTHING_TO_RUN: u8 = 4;
/// The result is inconclusive, because a limit was reached or there was nothing to check.
pub(crate) const UNKNOWN: u8 = 5;
/// The result is a pass, but it can't be trusted.
///
/// For a sweep, this means that it missed the known bug that it runs as a self-test (the canary),
/// never reached a required coverage point, or didn't meet an expectation.
/// For a handwritten case, it means that the run no
/// longer reaches the required coverage points or checks.
pub(crate) const UNTESTED: u8 = 6;
/// A recorded failure no longer reproduces, or a reference trace has changed.
pub(crate) const NOT_REPRODUCED: u8 = 7;
/// Two runs with the same scenario and seed produced different events.
pub(crate) const NONDETERMINISM: u8 = 8;
/// The work is incomplete, and can be resumed (`EX_TEMPFAIL`).
pub(crate) const INCOMPLETE: u8 = 75;
/// A check found a violation.
pub(crate) const FAIL: u8 = 100;

/// Returns the exit code for a verdict.
pub(crate) fn for_verdict(verdict: &Verdict) -> u8 {
    match verdict {
        Verdict::Pass => PASS,
        Verdict::Fail(_) => FAIL,
        Verdict::Unknown(_) => UNKNOWN,
    }
}

/// An exit code with its description, for `--help` and `squall explain`.
pub(crate) struct ExitCodeInfo {
    pub(crate) code: u8,
    /// The status labels, such as `PASS` or `NO-REPRO`, that are printed when a command exits with
    /// this code.
    pub(crate) verdicts: &'static [&'static str],
    pub(crate) about: &'static str,
}

const fn code(code: u8, verdicts: &'static [&'static str], about: &'static str) -> ExitCodeInfo {
    ExitCodeInfo { code, verdicts, about }
}

/// All documented exit codes. The Rust runtime uses 101 for a panic, and 130 and 143 follow the
/// shell convention for signals.
pub(crate) const EXIT_CODES: &[ExitCodeInfo] = &[
    code(PASS, &["PASS", "ok"], "passed"),
    code(ENVIRONMENT, &[], "system error, such as a file that can't be written"),
    code(BAD_INPUT, &[], "invalid arguments or input file"),
    code(NOTHING_TO_RUN, &["NOTHING"], "there was nothing to run"),
    code(UNKNOWN, &["UNKNOWN"], "inconclusive: a limit was reached, or there was nothing to check"),
    code(
        UNTESTED,
        &["UNTESTED"],
        "untrustworthy pass: missed a known bug, an expectation or coverage",
    ),
    code(NOT_REPRODUCED, &["NO-REPRO"], "the recorded failure or trace no longer reproduces"),
    code(
        NONDETERMINISM,
        &["NONDET", "NONDETERMINISTIC"],
        "nondeterminism: the same seed produced two different runs",
    ),
    code(INCOMPLETE, &["INCOMPLETE"], "incomplete: resume with the printed command"),
    code(FAIL, &["FAIL"], "a failure was found"),
    code(101, &[], "internal error: squall itself panicked"),
    code(130, &[], "interrupted by SIGINT"),
    code(143, &[], "terminated by SIGTERM"),
];

/// Returns the text shown at the end of `squall --help`.
pub(crate) fn exit_codes_help() -> String {
    let mut text = String::from("Exit codes:\n");

    // Omit the codes that only follow the shell's signal convention.
    let is_own = |info: &&ExitCodeInfo| i32::from(info.code) < SIGNAL_EXIT_BASE;
    for ExitCodeInfo { code, about, .. } in EXIT_CODES.iter().filter(is_own) {
        text.push_str(&format!("  {code:>3}  {about}\n"));
    }

    text + "\nEveryday commands, exit codes, result records, scenarios, cases and trace lines\n\
            are stable. Text output may change. For the rest, see \"Stability\" in the book."
}
