//! Detects the current shard from the environment variables of a cluster scheduler or CI system.
//!
//! Detection never guesses. If the shard count is missing or inconsistent, the user must supply it,
//! because a wrong count would silently skip seeds.

use std::fmt;

use crate::shard::{Shard, ShardError};

/// A function that looks up an environment variable by name.
pub type EnvLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The shard (this machine's share of a sweep) that a job scheduler's environment variables
/// specify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DetectedShard {
    /// The name of the scheduler or CI system.
    pub scheduler: &'static str,
    /// The environment variable that supplied the index.
    pub variable: &'static str,
    /// The detected shard.
    pub shard: Shard,
}

impl fmt::Display for DetectedShard {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DetectedShard { scheduler, variable, shard } = self;
        write!(out, "shard {shard} ({scheduler}, from {variable})")
    }
}

/// The error returned if a scheduler's environment variables don't identify a shard.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct DetectShardError(#[from] VariableError);

/// A problem with a scheduler's environment variables.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum VariableError {
    #[error("{variable} is `{text}`, which is not a number")]
    NotANumber { variable: &'static str, text: String },
    #[error("--shard gives {shards} shards, but {variable} is {count} (set by {scheduler})")]
    ConflictingCount { scheduler: &'static str, variable: &'static str, count: u64, shards: u64 },
    #[error(
        "{variable} is set ({scheduler}), but the number of shards is unknown; pass --shard auto/N"
    )]
    UnknownCount { scheduler: &'static str, variable: &'static str },
    #[error("{variable} is {index}, but {scheduler} numbers its jobs from {base}")]
    BelowBase { scheduler: &'static str, variable: &'static str, index: u64, base: u64 },
    #[error("{variable}: {reason}")]
    InvalidShard { variable: &'static str, reason: ShardError },
    #[error("SLURM_ARRAY_TASK_ID is set, but {variable} is not; pass --shard M/N")]
    IncompleteArray { variable: &'static str },
    #[error(
        "this Slurm array has gaps ({count} tasks from {min} to {max}); pass --shard auto/N to use \
         SLURM_ARRAY_TASK_ID as the zero-based shard index"
    )]
    SparseArray { count: u64, min: u64, max: u64 },
}

/// A scheduler or CI system that exposes the job index, and usually the job count, as environment
/// variables.
struct Scheduler {
    name: &'static str,
    index: &'static str,
    /// The index of the first job: 0 or 1.
    base: u64,
    /// The variable with the job count, if the scheduler provides one.
    count: Option<&'static str>,
    /// An environment variable whose presence identifies this scheduler. Needed when other tools
    /// set the same index and count variables.
    marker: Option<&'static str>,
}

const fn scheduler(name: &'static str, index: &'static str, count: &'static str) -> Scheduler {
    Scheduler { name, index, base: 0, count: Some(count), marker: None }
}

/// The supported schedulers, in detection order. Slurm is handled separately.
const SCHEDULERS: [Scheduler; 7] = [
    Scheduler {
        name: "Kubernetes Indexed Job",
        index: "JOB_COMPLETION_INDEX",
        base: 0,
        count: None,
        marker: None,
    },
    scheduler("AWS Batch", "AWS_BATCH_JOB_ARRAY_INDEX", "AWS_BATCH_JOB_ARRAY_SIZE"),
    scheduler("Google Cloud Batch", "BATCH_TASK_INDEX", "BATCH_TASK_COUNT"),
    scheduler("Google Cloud Run", "CLOUD_RUN_TASK_INDEX", "CLOUD_RUN_TASK_COUNT"),
    Scheduler {
        name: "GitLab",
        index: "CI_NODE_INDEX",
        base: 1,
        count: Some("CI_NODE_TOTAL"),
        marker: Some("GITLAB_CI"),
    },
    scheduler("Buildkite", "BUILDKITE_PARALLEL_JOB", "BUILDKITE_PARALLEL_JOB_COUNT"),
    scheduler("CircleCI", "CIRCLE_NODE_INDEX", "CIRCLE_NODE_TOTAL"),
];

/// Detects the shard from the environment, or returns `None` if no supported scheduler is present.
/// `shards` is the `N` of `--shard auto/N`, if given.
///
/// # Errors
///
/// Fails if the scheduler's variables are incomplete, malformed, or inconsistent with each other or
/// with `shards`.
pub fn detect_shard(
    env: EnvLookup<'_>,
    shards: Option<u64>,
) -> Result<Option<DetectedShard>, DetectShardError> {
    if let Some(task) = number(env, "SLURM_ARRAY_TASK_ID")? {
        return Ok(Some(slurm(env, task, shards)?));
    }

    for engine in &SCHEDULERS {
        if engine.marker.is_some_and(|marker| env(marker).is_none()) {
            continue;
        }
        if let Some(index) = number(env, engine.index)? {
            return Ok(Some(from_index_and_count(engine, env, index, shards)?));
        }
    }
    Ok(None)
}

fn from_index_and_count(
    engine: &Scheduler,
    env: EnvLookup<'_>,
    index: u64,
    shards: Option<u64>,
) -> Result<DetectedShard, VariableError> {
    let Scheduler { name: scheduler, index: variable, base, .. } = *engine;

    let given = match engine.count {
        Some(count) => number(env, count)?,
        None => None,
    };
    let count = match (given, shards) {
        (Some(count), Some(shards)) if count != shards => {
            let variable = engine.count.unwrap_or_default();
            return Err(VariableError::ConflictingCount { scheduler, variable, count, shards });
        }
        (Some(count), _) | (None, Some(count)) => count,
        (None, None) => return Err(VariableError::UnknownCount { scheduler, variable }),
    };

    if index < base {
        return Err(VariableError::BelowBase { scheduler, variable, index, base });
    }
    let shard = Shard::new(index - base, count)
        .map_err(|reason| VariableError::InvalidShard { variable, reason })?;
    Ok(DetectedShard { scheduler, variable, shard })
}

/// Maps a Slurm array task to a shard.
///
/// A job array can start at any index, and can have a step size or gaps. If the task IDs are evenly
/// spaced, the shard index is the task's position in the array. Otherwise, the task ID is used as
/// the shard index, and `shards` is required.
fn slurm(
    env: EnvLookup<'_>,
    task: u64,
    shards: Option<u64>,
) -> Result<DetectedShard, VariableError> {
    let required =
        |variable| number(env, variable)?.ok_or(VariableError::IncompleteArray { variable });
    let min = required("SLURM_ARRAY_TASK_MIN")?;
    let max = required("SLURM_ARRAY_TASK_MAX")?;
    let count = required("SLURM_ARRAY_TASK_COUNT")?;
    let step = number(env, "SLURM_ARRAY_TASK_STEP")?.unwrap_or(1).max(1);

    let is_in_array = min <= task && task <= max && (task - min).is_multiple_of(step);
    let is_evenly_spaced = is_in_array && count == (max - min) / step + 1;
    let shard = match shards {
        None if is_evenly_spaced => Shard::new((task - min) / step, count),
        None => return Err(VariableError::SparseArray { count, min, max }),
        Some(shards) if is_evenly_spaced && shards == count => {
            Shard::new((task - min) / step, count)
        }
        Some(shards) => Shard::new(task, shards),
    };

    let variable = "SLURM_ARRAY_TASK_ID";
    let shard = shard.map_err(|reason| VariableError::InvalidShard { variable, reason })?;
    Ok(DetectedShard { scheduler: "Slurm", variable, shard })
}

/// Returns the number of CPUs that Slurm allocated to this task, if any.
#[must_use]
pub fn allocated_cpus(env: EnvLookup<'_>) -> Option<usize> {
    ["SLURM_CPUS_PER_TASK", "SLURM_CPUS_ON_NODE"]
        .iter()
        .find_map(|name| env(name)?.trim().parse().ok().filter(|jobs| *jobs > 0))
}

fn number(env: EnvLookup<'_>, variable: &'static str) -> Result<Option<u64>, VariableError> {
    let Some(text) = env(variable).filter(|text| !text.is_empty()) else { return Ok(None) };
    match text.trim().parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => Err(VariableError::NotANumber { variable, text }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(env: &[(&str, &str)], shards: Option<u64>) -> Result<Option<(u64, u64)>, String> {
        let lookup = |name: &str| {
            env.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        let detected = detect_shard(&lookup, shards).map_err(|error| error.to_string())?;
        Ok(detected.map(|found| (found.shard.index(), found.shard.count())))
    }

    fn slurm_array(task: &str, min: &str, max: &str, step: &str, count: &str) -> Vec<[String; 2]> {
        [("ID", task), ("MIN", min), ("MAX", max), ("STEP", step), ("COUNT", count)]
            .map(|(name, value)| [format!("SLURM_ARRAY_TASK_{name}"), value.to_owned()])
            .to_vec()
    }

    fn ask_slurm(array: &[[String; 2]], shards: Option<u64>) -> Result<Option<(u64, u64)>, String> {
        let env: Vec<(&str, &str)> =
            array.iter().map(|[name, value]| (name.as_str(), value.as_str())).collect();
        ask(&env, shards)
    }

    #[test]
    fn detects_shard_for_each_scheduler() {
        let rows: [(&str, &str, &str, &str, u64); 6] = [
            ("AWS_BATCH_JOB_ARRAY_INDEX", "0", "AWS_BATCH_JOB_ARRAY_SIZE", "4", 0),
            ("BATCH_TASK_INDEX", "3", "BATCH_TASK_COUNT", "4", 3),
            ("CLOUD_RUN_TASK_INDEX", "2", "CLOUD_RUN_TASK_COUNT", "4", 2),
            ("BUILDKITE_PARALLEL_JOB", "1", "BUILDKITE_PARALLEL_JOB_COUNT", "4", 1),
            ("CIRCLE_NODE_INDEX", "3", "CIRCLE_NODE_TOTAL", "4", 3),
            ("JOB_COMPLETION_INDEX", "2", "", "", 2),
        ];
        for (index, value, count, of, expected) in rows {
            let shards = count.is_empty().then_some(4);
            let found = ask(&[(index, value), (count, of)], shards);
            assert_eq!(found, Ok(Some((expected, 4))), "{index}");
        }
    }

    #[test]
    fn no_shard_without_scheduler_variables() {
        assert_eq!(ask(&[("SLURM_PROCID", "3"), ("HOME", "here")], None), Ok(None));
        assert_eq!(ask(&[("JOB_COMPLETION_INDEX", "")], None), Ok(None));
    }

    #[test]
    fn kubernetes_requires_explicit_shard_count() {
        let problem = ask(&[("JOB_COMPLETION_INDEX", "2")], None).unwrap_err();
        assert!(problem.contains("auto/N"), "{problem}");
    }

    #[test]
    fn gitlab_is_one_based_and_requires_marker_variable() {
        let node = [("CI_NODE_INDEX", "1"), ("CI_NODE_TOTAL", "5"), ("GITLAB_CI", "true")];
        assert_eq!(ask(&node, None), Ok(Some((0, 5))));
        assert_eq!(ask(&node[..2], None), Ok(None), "other CI systems use the same two variables");
        let zero = [("CI_NODE_INDEX", "0"), ("CI_NODE_TOTAL", "5"), ("GITLAB_CI", "true")];
        assert!(ask(&zero, None).unwrap_err().contains("numbers its jobs from 1"));
        let last = [("CI_NODE_INDEX", "5"), ("CI_NODE_TOTAL", "5"), ("GITLAB_CI", "true")];
        assert_eq!(ask(&last, None), Ok(Some((4, 5))));
        let six = [("CI_NODE_INDEX", "6"), ("CI_NODE_TOTAL", "5"), ("GITLAB_CI", "true")];
        assert!(ask(&six, None).is_err());
    }

    #[test]
    fn slurm_array_supports_offset_and_step() {
        assert_eq!(ask_slurm(&slurm_array("4", "0", "5", "1", "6"), None), Ok(Some((4, 6))));
        assert_eq!(ask_slurm(&slurm_array("6", "1", "6", "1", "6"), None), Ok(Some((5, 6))));
        assert_eq!(ask_slurm(&slurm_array("14", "10", "18", "4", "3"), None), Ok(Some((1, 3))));
        assert_eq!(ask_slurm(&slurm_array("6", "1", "6", "1", "6"), Some(6)), Ok(Some((5, 6))));
        // `--array=5` is shard 1 of 1, which runs all missing chunks.
        assert_eq!(ask_slurm(&slurm_array("5", "5", "5", "1", "1"), None), Ok(Some((0, 1))));
    }

    #[test]
    fn sparse_slurm_array_requires_shard_count() {
        let sparse = slurm_array("7", "3", "7", "1", "2");
        assert!(ask_slurm(&sparse, None).unwrap_err().contains("--shard auto/N"));
        assert_eq!(ask_slurm(&sparse, Some(8)), Ok(Some((7, 8))));
        assert!(ask_slurm(&sparse, Some(2)).unwrap_err().contains("out of range"));
        let incomplete = [("SLURM_ARRAY_TASK_ID", "3"), ("SLURM_ARRAY_TASK_MIN", "0")];
        assert!(ask(&incomplete, None).unwrap_err().contains("SLURM_ARRAY_TASK_MAX"));
    }

    #[test]
    fn inconsistent_variables_are_rejected() {
        let aws = [("AWS_BATCH_JOB_ARRAY_INDEX", "1"), ("AWS_BATCH_JOB_ARRAY_SIZE", "4")];
        assert!(ask(&aws, Some(5)).unwrap_err().contains("gives 5 shards"));
        assert_eq!(ask(&aws, Some(4)), Ok(Some((1, 4))));
        let beyond = [("AWS_BATCH_JOB_ARRAY_INDEX", "4"), ("AWS_BATCH_JOB_ARRAY_SIZE", "4")];
        assert!(ask(&beyond, None).unwrap_err().contains("out of range"));
        assert!(ask(&[("JOB_COMPLETION_INDEX", "4")], Some(4)).is_err());
        let words = [("BATCH_TASK_INDEX", "first"), ("BATCH_TASK_COUNT", "4")];
        assert!(ask(&words, None).unwrap_err().contains("not a number"));
        let uncounted = [("CIRCLE_NODE_INDEX", "1")];
        assert!(ask(&uncounted, None).unwrap_err().contains("--shard auto/N"));
    }

    #[test]
    fn cpu_count_comes_from_slurm_allocation() {
        let env = |name: &str| (name == "SLURM_CPUS_ON_NODE").then(|| "12".to_owned());
        assert_eq!(allocated_cpus(&env), Some(12));
        assert_eq!(allocated_cpus(&|_| None), None);
    }
}
