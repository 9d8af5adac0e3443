//! The measurement of what programs cost on the host.
//!
//! CPU times differ from run to run, so a kernel only writes to its meter, and never reads it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::ptrace::sys::{self, Pid};

/// The real cost of the programs of any number of kernels. Clones share their readings.
#[derive(Clone, Default)]
pub struct Meter(Rc<RefCell<Readings>>);

#[derive(Default)]
struct Readings {
    /// The name of the program that each live process runs.
    running: BTreeMap<Pid, String>,
    /// The CPU time of the processes that have ended, by the name of their last program.
    ended: BTreeMap<String, Duration>,
    starts: BTreeMap<String, u64>,
    stops: BTreeMap<(&'static str, bool), u64>,
}

impl Meter {
    /// Returns the CPU time of the calling thread, which runs the kernels, since it was created.
    #[must_use]
    pub fn tracer_time() -> Duration {
        sys::thread_cpu_time()
    }

    /// Returns the CPU time of each program so far, by its file name. A process that has called
    /// `execve` counts toward its last program.
    #[must_use]
    pub fn program_times(&self) -> BTreeMap<String, Duration> {
        let readings = self.0.borrow();
        let mut times = readings.ended.clone();
        for (process, name) in &readings.running {
            *times.entry(name.clone()).or_default() += sys::cpu_time(*process).unwrap_or_default();
        }
        times
    }

    /// Returns the number of times that each program has been started, by its file name.
    #[must_use]
    pub fn starts(&self) -> BTreeMap<String, u64> {
        self.0.borrow().starts.clone()
    }

    /// Returns the number of stops for each system call, by its name and by whether it has failed
    /// without waiting. The names `rdtsc` and `fault` stand for the instructions that stop a thread.
    #[must_use]
    pub fn stops(&self) -> BTreeMap<(&'static str, bool), u64> {
        self.0.borrow().stops.clone()
    }

    pub(crate) fn count_stop(&self, name: &'static str, has_failed: bool) {
        *self.0.borrow_mut().stops.entry((name, has_failed)).or_default() += 1;
    }

    /// Records that `process` has started the program at `path`.
    pub(crate) fn count_start(&self, process: Pid, path: &str) {
        let mut readings = self.0.borrow_mut();
        *readings.starts.entry(file_name(path)).or_default() += 1;
        readings.running.insert(process, file_name(path));
    }

    /// Opens the account of a new process, which runs the program at `path`.
    pub(crate) fn open_account(&self, process: Pid, path: &str) -> Account {
        self.0.borrow_mut().running.insert(process, file_name(path));
        Account { meter: self.clone(), process }
    }
}

fn file_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or(path).to_owned()
}

/// A process's entry in a [`Meter`]. It must be dropped while the host still has the process.
pub(crate) struct Account {
    meter: Meter,
    process: Pid,
}

impl Account {
    pub(crate) fn meter(&self) -> &Meter {
        &self.meter
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut readings = self.meter.0.borrow_mut();
        if let Some(name) = readings.running.remove(&self.process) {
            let used = sys::cpu_time(self.process).unwrap_or_default();
            *readings.ended.entry(name).or_default() += used;
        }
    }
}
