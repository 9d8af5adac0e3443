//! The test loop shared by both suites: generate a call, invoke it, execute its file operations,
//! then read the storage back and compare it with the model.
//!
//! An error from the storage is a violation unless a disk fault was injected, in which case the
//! storage is restarted.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use squall_sim::{Chance, Disk, SharedDisk, Stream, StreamName};
use squall_system::{Effect, Effects};

use crate::model::{Contents, Model};
use crate::{Counts, Error, Options, Violation};

/// The number of consecutive restarts without progress after which the run gives up.
const STARTS_MAX: u32 = 100;

/// Adapts an open storage of one Raft library to the test loop.
pub(crate) trait Driver {
    type Call: Debug;

    /// Generates a call that is valid in the current state, and applies it to the model.
    fn draw(model: &mut Model, stream: &mut Stream) -> Self::Call;
    /// Returns whether this call and all earlier ones must be durable when it returns.
    fn is_durable(call: &Self::Call) -> bool;
    fn call(&mut self, call: &Self::Call) -> Result<(), Error>;
    /// Reads the whole storage and a random range. Fails if the results are inconsistent.
    fn read(&mut self, stream: &mut Stream) -> Result<Contents, Error>;
}

/// The reason why an incarnation of the storage ended.
enum End {
    PowerCut,
    DiskError,
    Violation(String),
}

struct Run {
    options: Options,
    stream: Stream,
    disk: SharedDisk,
    effects: Effects<()>,
    model: Model,
    calls: u32,
    steps: Vec<String>,
}

pub(crate) fn run<D: Driver>(
    open: impl Fn(&Effects<()>) -> Result<D, Error>,
    options: Options,
    seed: u64,
) -> Result<Counts, Violation> {
    let chance = Chance::new(seed);
    let disk = SharedDisk::new(Disk::new(options.disk, 1, &chance));
    let (effects, stream) =
        (Effects::new(Rc::new(disk.clone())), chance.stream(StreamName::Other(1)));
    let (model, steps) = Default::default();
    let mut run = Run { options, stream, disk, effects, model, calls: 0, steps };
    let ended = catch_unwind(AssertUnwindSafe(|| run.lives(&open)));
    let ended = ended.unwrap_or_else(|_| Err("the storage panicked".to_owned()));
    ended.map_err(|message| Violation { seed, message, steps: run.steps })
}

impl Run {
    /// Runs the storage, restarting it after each fault, until all calls have been made.
    fn lives<D: Driver>(
        &mut self,
        open: &impl Fn(&Effects<()>) -> Result<D, Error>,
    ) -> Result<Counts, String> {
        let (mut counts, mut starts) = (Counts::default(), 0);
        while starts < STARTS_MAX {
            let calls = self.calls;
            let end = squall_kit::fs::Disk::new(self.effects.disk()).enter(|| self.life(open));
            // Discard anything that the storage wrote in its destructor, which a crash wouldn't
            // run.
            self.effects.clear();
            self.disk.borrow_mut().take_injected();
            match end {
                Ok(()) => return Ok(counts),
                Err(End::Violation(message)) => return Err(message),
                Err(End::PowerCut) => {
                    self.disk.borrow_mut().power_loss();
                    counts.power_cuts += 1;
                    self.steps.push("restart after a power failure".to_owned());
                }
                Err(End::DiskError) => {
                    counts.disk_errors += 1;
                    self.steps.push("restart after a disk error".to_owned());
                }
            }
            starts = if self.calls == calls { starts + 1 } else { 0 };
        }
        Err(format!(
            "faults interrupted {STARTS_MAX} restarts in a row; lower the fault probabilities"
        ))
    }

    fn life<D: Driver>(
        &mut self,
        open: &impl Fn(&Effects<()>) -> Result<D, Error>,
    ) -> Result<(), End> {
        let mut storage = self.perform(open(&self.effects))?;
        let found = self.read(&mut storage)?;
        self.model.recover(found).map_err(End::Violation)?;
        while self.calls < self.options.calls {
            let call = D::draw(&mut self.model, &mut self.stream);
            self.calls += 1;
            self.steps.push(format!("{call:?}"));
            self.perform(storage.call(&call))?;
            if D::is_durable(&call) {
                self.model.settle();
            }
            let found = self.read(&mut storage)?;
            self.model.compare(&found).map_err(End::Violation)?;
            if self.stream.chance(self.options.power_cut) {
                return Err(End::PowerCut);
            }
        }
        Ok(())
    }

    fn read(&mut self, storage: &mut impl Driver) -> Result<Contents, End> {
        let found = storage.read(&mut self.stream);
        self.perform(found)
    }

    /// Executes the file operations queued by a call, and returns its result unless a fault
    /// intervenes.
    fn perform<T>(&mut self, result: Result<T, Error>) -> Result<T, End> {
        while let Some(effect) = self.effects.pop() {
            let mut disk = self.disk.borrow_mut();
            if self.stream.chance(self.options.power_cut) {
                disk.perform_inside(&effect);
                return Err(End::PowerCut);
            }
            // If the error was returned to the storage, it is up to the storage to handle it.
            let is_answered = matches!(&effect, Effect::Called(called) if called.is_answered);
            if disk.perform(&effect).is_err() && !is_answered {
                return Err(End::DiskError);
            }
        }
        result.map_err(|error| match self.disk.borrow_mut().take_injected().is_empty() {
            true => End::Violation(error.to_string()),
            false => End::DiskError,
        })
    }
}
