//! The test loop shared by both suites: generate a call, invoke it, execute its file operations,
//! then read the storage back and compare it with the model.
//!
//! An error from the storage is a violation unless a disk fault was injected, in which case the
//! storage is restarted.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use squall_environment::{Disk, KeyedRng, RngStream, SharedDisk, StreamKey};
use squall_system::{Effect, Effects};

use crate::model::{StorageContents, StorageModel};
use crate::{Error, FaultCounts, StorageTestOptions, StorageViolation};

/// The number of consecutive restarts without progress that are allowed before the test gives up.
const MAX_FAILED_STARTS: u32 = 100;

/// An adapter between the test loop and the storage under test. Each supported Raft library has its
/// own implementation.
pub(crate) trait StorageDriver {
    type Call: Debug;

    /// Generates a random storage call that is valid in the model's current state, and applies it
    /// to the model.
    fn generate(model: &mut StorageModel, rng: &mut RngStream) -> Self::Call;
    /// Returns `true` if the storage must make `call` and all earlier calls durable before
    /// returning.
    fn is_durable(call: &Self::Call) -> bool;
    fn call(&mut self, call: &Self::Call) -> Result<(), Error>;
    /// Reads and returns the storage's full contents. Also reads a random range of entries, and
    /// fails if the two reads disagree.
    fn read(&mut self, rng: &mut RngStream) -> Result<StorageContents, Error>;
}

/// The reason the storage under test stopped running: a power failure, a disk error or a violation.
enum Interruption {
    PowerFailure,
    DiskError,
    Violation(String),
}

struct StorageRun {
    options: StorageTestOptions,
    stream: RngStream,
    disk: SharedDisk,
    effects: Effects<()>,
    model: StorageModel,
    calls: u32,
    steps: Vec<String>,
}

pub(crate) fn run<D: StorageDriver>(
    open: impl Fn(&Effects<()>) -> Result<D, Error>,
    options: StorageTestOptions,
    seed: u64,
) -> Result<FaultCounts, StorageViolation> {
    let chance = KeyedRng::new(seed);
    let disk = SharedDisk::new(Disk::new(options.disk, 1, &chance));
    let (effects, rng) = (Effects::new(Rc::new(disk.clone())), chance.stream(StreamKey::Other(1)));
    let (model, steps) = Default::default();
    let mut run = StorageRun { options, stream: rng, disk, effects, model, calls: 0, steps };
    let result = catch_unwind(AssertUnwindSafe(|| run.run_to_completion(&open)));
    let result = result.unwrap_or_else(|_| Err("the storage panicked".to_owned()));
    result.map_err(|message| StorageViolation { seed, message, steps: run.steps })
}

impl StorageRun {
    /// Makes the configured number of calls to the storage under test, reopening it after each
    /// power failure or disk error. Returns how many such faults occurred.
    fn run_to_completion<D: StorageDriver>(
        &mut self,
        open: &impl Fn(&Effects<()>) -> Result<D, Error>,
    ) -> Result<FaultCounts, String> {
        let (mut counts, mut starts) = (FaultCounts::default(), 0);
        while starts < MAX_FAILED_STARTS {
            let calls = self.calls;
            let end = squall_kit::fs::MountedDisk::new(self.effects.disk())
                .enter(|| self.run_incarnation(open));
            // Discard anything that the storage wrote in its destructor, which a crash wouldn't
            // run.
            self.effects.clear();
            self.disk.borrow_mut().take_injected_faults();
            match end {
                Ok(()) => return Ok(counts),
                Err(Interruption::Violation(message)) => return Err(message),
                Err(Interruption::PowerFailure) => {
                    self.disk.borrow_mut().simulate_power_loss();
                    counts.power_failures += 1;
                    self.steps.push("restart after a power failure".to_owned());
                }
                Err(Interruption::DiskError) => {
                    counts.disk_errors += 1;
                    self.steps.push("restart after a disk error".to_owned());
                }
            }
            starts = if self.calls == calls { starts + 1 } else { 0 };
        }
        Err(format!(
            "{MAX_FAILED_STARTS} restarts in a row were interrupted by faults; lower the fault probabilities"
        ))
    }

    fn run_incarnation<D: StorageDriver>(
        &mut self,
        open: &impl Fn(&Effects<()>) -> Result<D, Error>,
    ) -> Result<(), Interruption> {
        let mut storage = self.perform(open(&self.effects))?;
        let found = self.read(&mut storage)?;
        self.model.recover(found).map_err(Interruption::Violation)?;
        while self.calls < self.options.calls {
            let call = D::generate(&mut self.model, &mut self.stream);
            self.calls += 1;
            self.steps.push(format!("{call:?}"));
            self.perform(storage.call(&call))?;
            if D::is_durable(&call) {
                self.model.mark_durable();
            }
            let found = self.read(&mut storage)?;
            self.model.compare(&found).map_err(Interruption::Violation)?;
            if self.stream.with_probability(self.options.power_failure) {
                return Err(Interruption::PowerFailure);
            }
        }
        Ok(())
    }

    fn read(&mut self, storage: &mut impl StorageDriver) -> Result<StorageContents, Interruption> {
        let found = storage.read(&mut self.stream);
        self.perform(found)
    }

    /// Executes the file operations that a storage call has queued. Returns the call's result,
    /// unless a power failure or disk error occurs.
    fn perform<T>(&mut self, result: Result<T, Error>) -> Result<T, Interruption> {
        while let Some(effect) = self.effects.pop() {
            let mut disk = self.disk.borrow_mut();
            if self.stream.with_probability(self.options.power_failure) {
                disk.perform_interrupted(&effect);
                return Err(Interruption::PowerFailure);
            }
            // If the error was returned to the storage, it is up to the storage to handle it.
            let is_answered =
                matches!(&effect, Effect::Resolved(called) if called.is_result_returned);
            if disk.perform(&effect).is_err() && !is_answered {
                return Err(Interruption::DiskError);
            }
        }
        result.map_err(|error| match self.disk.borrow_mut().take_injected_faults().is_empty() {
            true => Interruption::Violation(error.to_string()),
            false => Interruption::DiskError,
        })
    }
}
