//! The facts about a server that its trial establishes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use serde::{Deserialize, Serialize};
use squall_system::options::SECOND;
use squall_system::{Key, Nanos, NodeId, NodeSet, OpKind, OpKinds, Refusal, Value};

use crate::description::Description;
use crate::inputs::{Inputs, has_contents, is_path};
use crate::layout::Layout;
use crate::monitor::Clues;
use crate::stacks::Stacks;

/// The wall-clock time at which a run normally starts: midnight UTC on 1 January 2027. The time of
/// day in a server's log is thus the virtual time.
pub(crate) const DEFAULT_EPOCH: Nanos = 1_798_761_600 * SECOND;

/// The range of the start date, and the longest duration, that a recorded trial may have.
const EPOCHS: std::ops::Range<Nanos> = 86_400 * SECOND..8_000_000_000 * SECOND;
const MAX_DURATION: Nanos = 1_000_000 * SECOND;

/// The directories whose files belong to the host, and not to a server's identity.
const SYSTEM_DIRECTORIES: [&str; 5] = ["/usr/", "/lib", "/etc/", "/var/", "/run/"];

/// The facts about a server that its runs depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Calibration {
    /// The [checksum](Description::checksum) of the description that has passed the trial.
    pub(crate) description: Option<u32>,
    /// The checksum of each program that the description names, by its path in the simulation.
    pub(crate) programs: BTreeMap<PathBuf, Option<u32>>,
    /// The wall-clock time at which a run starts.
    pub(crate) epoch: Nanos,
    /// The smallest multiple of the election timeout that suits the server's writes and failovers.
    pub(crate) timescale: Nanos,
    /// The duration of the trial's failover, if that has stretched the timescale considerably.
    pub(crate) slow_failover: Option<Nanos>,
    /// The usual duration of a write.
    pub(crate) write_latency: Nanos,
    /// The time that the usual cluster takes to form.
    pub(crate) formation: Nanos,
    /// An event filter for each kind of operation on each file until then.
    pub(crate) first_start_steps: Vec<String>,
    /// A pattern for each file that the server writes when it stores a client's value.
    pub(crate) data_files: Vec<String>,
    /// The position among equivalent requests that all calls use, until the trial has checked each.
    pub(crate) request_on_trial: Option<usize>,
    /// The names of the kinds of operation that every serving node performs, once that is known.
    pub(crate) common_operations: Option<BTreeSet<String>>,
    /// The refusal with which every node that serves no reads answers them, if there is one.
    pub(crate) follower_refusal: Option<Refusal>,
    /// The tasks that have succeeded twice on one node.
    #[serde(default)]
    pub(crate) repeatable_tasks: BTreeSet<String>,
    /// The [`wording`] of each line that the server has logged, once that is known.
    pub(crate) usual_lines: Option<BTreeSet<u32>>,
    /// The programs and libraries that the nodes run on the current release.
    pub(crate) binaries: BTreeSet<PathBuf>,
    /// The reason why threads can't stall at functions, if the trial has found one.
    pub(crate) missing_functions: Option<MissingFunctions>,
    /// The loops without system calls that the description names or the trial has found.
    pub(crate) spin_loops: BTreeSet<String>,
    /// The functions in which a healthy server keeps spinning.
    pub(crate) usual_spins: BTreeSet<String>,
    /// The scenario of each of the trial's runs, by name.
    pub(crate) scenarios: BTreeMap<String, String>,
    /// The name of each of the trial's runs that has had a violation, with the calibration at that
    /// time. Any later run of that scenario uses it too, and so has exactly the same violation.
    pub(crate) failed_runs: Vec<(String, Calibration)>,
    pub(crate) notes: BTreeSet<String>,
    /// The checksum of the programs, scripts and other files that belong to the server.
    pub(crate) checksum: u32,
}

/// A reason why the threads of a server can't stall at functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MissingFunctions {
    NoSymbols,
    UnknownGo,
}

impl MissingFunctions {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            MissingFunctions::NoSymbols => {
                "its code is stripped, interpreted or compiled at run time"
            }
            MissingFunctions::UnknownGo => "Squall doesn't know the runtime of its Go release",
        }
    }
}

impl Calibration {
    /// Returns the calibration for a server that has had no trial.
    pub(crate) fn assumed(description: &Description) -> Self {
        Calibration {
            epoch: DEFAULT_EPOCH,
            timescale: description.election_timeout,
            request_on_trial: Some(0),
            binaries: description.programs.values().cloned().collect(),
            spin_loops: description.spin_loops.iter().cloned().collect(),
            ..Calibration::default()
        }
    }

    /// Returns the time that a run allows the cluster to form. That may take longer than in the trial,
    /// for example after a split vote.
    pub(crate) fn time_to_form(&self) -> Nanos {
        2 * self.formation + 3 * self.timescale
    }

    /// Returns the kinds of operation that every serving node performs, if the trial has seen them.
    pub(crate) fn common_operations(&self) -> Option<OpKinds> {
        let names = self.common_operations.as_ref()?;
        Some(OpKind::ALL.into_iter().filter(|kind| names.contains(kind.name())).collect())
    }

    /// Returns whether every serving node is known to perform this kind of operation.
    pub(crate) fn serves_everywhere(&self, kind: OpKind) -> bool {
        self.common_operations().is_some_and(|kinds| kinds.contains(kind))
    }

    /// Returns the form that a trace records, which has no scenarios and none of the host's paths.
    pub(crate) fn to_record(&self) -> Self {
        Calibration { binaries: BTreeSet::new(), scenarios: BTreeMap::new(), ..self.clone() }
    }

    fn is_in_range(&self) -> bool {
        EPOCHS.contains(&self.epoch)
            && (1..MAX_DURATION).contains(&self.timescale)
            && self.formation <= MAX_DURATION
            && self.failed_runs.iter().all(|(_, earlier)| earlier.is_in_range())
    }

    /// Reads the form that a trace records, which may come from anyone. Returns `None` if it belongs
    /// to another description or to other programs.
    pub(crate) fn from_record(
        record: &serde_json::Value,
        description: &Description,
    ) -> Result<Option<Self>, String> {
        let recorded = Calibration::deserialize(record).map_err(|error| error.to_string())?;
        if !recorded.is_in_range() {
            return Err("`epoch`, `timescale` or `formation` is out of range".to_owned());
        }

        // The previous release may be installed on only one of the two hosts.
        let applies = recorded.description == Some(description.checksum())
            && program_checksums(description).iter().all(|(path, checksum)| {
                recorded.programs.get(path).is_none_or(|recorded| recorded == checksum)
            });
        let binaries = Calibration::assumed(description).binaries;
        Ok(applies.then_some(Calibration { binaries, ..recorded }))
    }
}

/// Returns the value of [`Calibration::programs`] for this host.
pub(crate) fn program_checksums(description: &Description) -> BTreeMap<PathBuf, Option<u32>> {
    description.programs.iter().map(|(path, host)| (path.clone(), checksum_of(host).ok())).collect()
}

/// Returns a checksum of the words of a log line that are the same in all of its occurrences.
pub(crate) fn wording(line: &str) -> u32 {
    crc32fast::hash(squall_trace::text::constant_words(line).join(" ").as_bytes())
}

/// What the programs of a trial have done outside the simulation, shared with their kernels.
pub(crate) type Survey = Rc<RefCell<Usage>>;

/// The host's files that the programs of a trial have used, and their other noteworthy acts.
#[derive(Default)]
pub(crate) struct Usage {
    /// The inputs of all runs so far, as their traces would list them.
    pub(crate) inputs: Inputs,
    /// The host's paths of the programs that were executed.
    pub(crate) executed: BTreeSet<String>,
    /// The programs that a node has executed, and the libraries that it has opened.
    pub(crate) binaries: BTreeSet<PathBuf>,
    /// The loops without system calls that have stopped a node.
    pub(crate) spin_loops: BTreeSet<String>,
    /// The functions in which a node was spinning during the final checks of the latest run.
    pub(crate) spins: BTreeSet<String>,
    /// The clues of the latest run.
    pub(crate) clues: Clues,
    /// The digests of the latest run, oldest first. There is one after the first success of each task.
    pub(crate) digests: Vec<String>,
    /// The stacks of the latest run, if it has stalled.
    pub(crate) stacks: Stacks,
    /// The protocol of each port that has ended a request.
    pub(crate) protocols: BTreeMap<u16, Protocol>,
    /// The files that a server left in its temporary directory, with the start of their contents.
    pub(crate) temporary_files: Vec<(String, Vec<u8>)>,
    /// Whether the trial needs no more of the current run, so that the operator ends it.
    pub(crate) has_seen_enough: bool,
    /// The version that a compare-and-swap has sent for each key and expected value.
    pub(crate) versions: BTreeMap<(Key, Value), String>,
    /// The number of times that each task has succeeded for each node, in the current run.
    pub(crate) task_successes: BTreeMap<(String, NodeId), u32>,
    /// The nodes that a client program has sent packets to.
    pub(crate) contacted: NodeSet,
    /// The [`wording`] of each line that a server has logged in a run without a violation.
    pub(crate) lines: BTreeSet<u32>,
}

/// The protocol with which a port has responded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// The port has rejected a request, and has not answered the TLS handshake that followed.
    Unknown,
    Http,
    Tls,
}

impl Usage {
    /// Adds the inputs of another run. A file that any run has read keeps its checksum.
    pub(crate) fn add_inputs(&mut self, inputs: &Inputs) {
        for (name, facts) in inputs {
            if !self.inputs.get(name).is_some_and(|known| has_contents(known)) {
                self.inputs.insert(name.clone(), facts.clone());
            }
        }
    }

    /// Returns the host's paths of the files and directories that the programs have read.
    pub(crate) fn read_paths(&self, layout: &Layout) -> Vec<PathBuf> {
        let read = self.inputs.iter().filter(|(path, facts)| is_path(path) && has_contents(facts));
        read.filter_map(|(path, _)| layout.host_path(path)).collect()
    }

    /// Returns a checksum of the executed programs, and of the other files that don't belong to the
    /// host's system. It doesn't depend on their paths.
    pub(crate) fn checksum(&self, description: &Description) -> u32 {
        let is_own = |path: &PathBuf| {
            let path = path.to_string_lossy();
            !SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
        };
        let own = self.read_paths(&description.layout).into_iter().filter(is_own);
        let used = self.executed.iter().map(PathBuf::from).chain(own);
        let named = description.programs.values().filter_map(|path| path.canonicalize().ok());
        let paths: BTreeSet<PathBuf> = used.chain(named).collect();

        let mut sums: BTreeSet<u32> =
            paths.iter().filter_map(|path| checksum_of(path).ok()).collect();
        sums.extend(self.spin_loops.iter().map(|name| crc32fast::hash(name.as_bytes())));
        crc32fast::hash(&sums.iter().flat_map(|sum| sum.to_le_bytes()).collect::<Vec<_>>())
    }
}

pub(crate) fn checksum_of(path: &Path) -> io::Result<u32> {
    let mut file = fs::File::open(path)?;
    let mut hasher = crc32fast::Hasher::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.finalize()),
            len => hasher.update(&buffer[..len]),
        }
    }
}
