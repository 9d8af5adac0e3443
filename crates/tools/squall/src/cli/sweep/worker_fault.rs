//! Mistakes planted in a worker, so that the engine itself can be tested. They are part of the
//! plan, which gives them a name of their own: no record of such a plan is taken for a real
//! one.

use std::process::{Command, abort};

/// What happens at which seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkerFault(Option<(FaultKind, u64)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultKind {
    /// The process aborts.
    Abort,
    /// The process is killed, as one that takes too much memory is.
    Kill,
    /// The run never ends.
    Hang,
    /// The testbed panics.
    Panic,
    /// The run depends on the process.
    Differ,
}

impl WorkerFault {
    /// Reads `HOW:SEED`.
    /// Fails if it is not that.
    pub(crate) fn read(text: Option<&str>) -> Result<Self, String> {
        let Some(text) = text else { return Ok(WorkerFault(None)) };
        let expected =
            || format!("`{text}` is not abort:, kill:, hang:, panic: or differ: and a seed");
        let (how, seed) = text.split_once(':').ok_or_else(expected)?;
        let how = match how {
            "abort" => FaultKind::Abort,
            "kill" => FaultKind::Kill,
            "hang" => FaultKind::Hang,
            "panic" => FaultKind::Panic,
            "differ" => FaultKind::Differ,
            _ => return Err(expected()),
        };
        Ok(WorkerFault(Some((how, seed.parse().map_err(|_| expected())?))))
    }

    /// Strikes, if this is the seed.
    pub(crate) fn strike(&self, seed: u64) {
        match self.0 {
            Some((FaultKind::Abort, at)) if at == seed => abort(),
            Some((FaultKind::Kill, at)) if at == seed => {
                let _ = Command::new("sh").args(["-c", "kill -KILL $PPID"]).status();
            }
            Some((FaultKind::Hang, at)) if at == seed => loop {
                std::thread::park();
            },
            Some((FaultKind::Panic, at)) if at == seed => panic!("planted panic at seed {seed}"),
            _ => {}
        }
    }

    /// The hash of a run, which may depend on the process.
    pub(crate) fn hash(&self, seed: u64, hash: u64) -> u64 {
        match self.0 {
            Some((FaultKind::Differ, at)) if at == seed => !hash,
            _ => hash,
        }
    }
}
