//! Process exit codes. These are a stable interface for scripts.
//!
//! If several codes apply, the order of precedence is 101, 1, 8, 100, 75, 7, 5, 6, 4, 0. Codes from
//! 126 upward are reserved for the shell.

use squall_trace::Verdict;

/// Every run passed.
pub(crate) const PASS: u8 = 0;
/// An operating system call failed, such as writing a file or starting a process.
pub(crate) const ENVIRONMENT: u8 = 1;
/// An argument, scenario, case or trace is invalid. Nothing was written.
pub(crate) const BAD_INPUT: u8 = 2;
/// There were no seeds or cases to run.
pub(crate) const NOTHING: u8 = 4;
/// The result is inconclusive, because a limit was reached or there was nothing to check.
pub(crate) const UNKNOWN: u8 = 5;
/// A sweep passed vacuously: it missed its canary bug or a required coverage point.
pub(crate) const BLIND: u8 = 6;
/// A recorded failure no longer reproduces with the same signature.
pub(crate) const GONE: u8 = 7;
/// Two runs of the same plan produced different events.
pub(crate) const NONDETERMINISM: u8 = 8;
/// The work is incomplete, and rerunning the command resumes it (`EX_TEMPFAIL`).
pub(crate) const INCOMPLETE: u8 = 75;
/// A check found a violation.
pub(crate) const FAIL: u8 = 100;

/// Returns the exit code for a verdict.
pub(crate) fn of(verdict: &Verdict) -> u8 {
    match verdict {
        Verdict::Pass => PASS,
        Verdict::Fail(_) => FAIL,
        Verdict::Unknown(_) => UNKNOWN,
    }
}

/// An exit code with its description, for `--help` and `squall explain`.
pub(crate) struct Code {
    pub(crate) code: u8,
    /// The verdict labels that are printed with this code.
    pub(crate) verdicts: &'static [&'static str],
    pub(crate) about: &'static str,
}

const fn code(code: u8, verdicts: &'static [&'static str], about: &'static str) -> Code {
    Code { code, verdicts, about }
}

/// All documented exit codes. The Rust runtime uses 101 for a panic, and 130 and 143 follow the
/// shell convention for signals.
pub(crate) const CODES: &[Code] = &[
    code(PASS, &["PASS", "held"], "passed"),
    code(ENVIRONMENT, &[], "the environment failed (a file, a process)"),
    code(BAD_INPUT, &[], "bad arguments, scenario, case or trace; nothing was written"),
    code(NOTHING, &["NOTHING"], "nothing was run"),
    code(UNKNOWN, &["UNKNOWN"], "inconclusive: a budget was spent, or there was nothing to judge"),
    code(BLIND, &["BLIND"], "a sweep is blind: the scenario that must fail did not"),
    code(GONE, &["GONE"], "the recorded failure is gone, or is another one"),
    code(
        NONDETERMINISM,
        &["NONDET", "NONDETERMINISTIC"],
        "non-determinism: one plan, two different runs",
    ),
    code(INCOMPLETE, &["INCOMPLETE"], "incomplete: the same command continues where it stopped"),
    code(FAIL, &["FAIL"], "a failure was found"),
    code(101, &[], "squall itself panicked"),
    code(130, &[], "SIGINT ended it"),
    code(143, &[], "SIGTERM ended it"),
];

/// Returns the text shown at the end of `squall --help`.
pub(crate) fn help() -> String {
    let mut text = String::from("Exit codes:\n");
    // Omit the codes that only follow the shell's signal convention.
    for Code { code, about, .. } in CODES.iter().filter(|code| code.code < 126) {
        text.push_str(&format!("  {code:>3}  {about}\n"));
    }
    text + "\nSQUALL_SEED=7 is --seed 7, and so for every flag; a squall.toml has `seed = 7`.\n\
            Human output may change; flags, exit codes, JSON and files are stable."
}
