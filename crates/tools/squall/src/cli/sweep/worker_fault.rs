//! Faults that can be injected into a worker process, to test the sweep's own error handling.
//!
//! The fault is part of the plan and changes its ID, so these results can't be mixed up with real
//! ones.

use std::process::{Command, abort};

/// An optional worker fault and the seed that triggers it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkerFault(Option<(WorkerFaultKind, u64)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WorkerFaultKind {
    /// The process aborts.
    Abort,
    /// The process receives SIGKILL, as it would from the OOM killer.
    Kill,
    /// The run blocks forever.
    Hang,
    /// Squall itself panics.
    Panic,
    /// The worker reports a different hash than a fresh process would.
    Differ,
}

impl WorkerFault {
    /// Parses the `HOW:SEED` value of `--worker-fault`.
    pub(crate) fn parse(text: Option<&str>) -> Result<Self, String> {
        let Some(text) = text else { return Ok(WorkerFault(None)) };
        let expected = || {
            format!(
                "invalid worker fault `{text}`: expected HOW:SEED, where HOW is abort, kill, \
                 hang, panic or differ"
            )
        };
        let (how, seed) = text.split_once(':').ok_or_else(expected)?;
        let how = match how {
            "abort" => WorkerFaultKind::Abort,
            "kill" => WorkerFaultKind::Kill,
            "hang" => WorkerFaultKind::Hang,
            "panic" => WorkerFaultKind::Panic,
            "differ" => WorkerFaultKind::Differ,
            _ => return Err(expected()),
        };
        Ok(WorkerFault(Some((how, seed.parse().map_err(|_| expected())?))))
    }

    /// Aborts, kills, hangs or panics if `seed` is the trigger.
    pub(crate) fn trigger(&self, seed: u64) {
        match self.0 {
            Some((WorkerFaultKind::Abort, at)) if at == seed => abort(),
            Some((WorkerFaultKind::Kill, at)) if at == seed => {
                let _ = Command::new("sh").args(["-c", "kill -KILL $PPID"]).status();
            }
            Some((WorkerFaultKind::Hang, at)) if at == seed => loop {
                std::thread::park();
            },
            Some((WorkerFaultKind::Panic, at)) if at == seed => {
                panic!("injected panic at seed {seed}")
            }
            _ => {}
        }
    }

    /// Returns the hash to report for a run, which is corrupted if `seed` triggers a `differ`
    /// fault.
    pub(crate) fn hash(&self, seed: u64, hash: u64) -> u64 {
        match self.0 {
            Some((WorkerFaultKind::Differ, at)) if at == seed => !hash,
            _ => hash,
        }
    }
}
