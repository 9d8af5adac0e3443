//! Custom models that the subprocess implements, including their state transitions and operation
//! generators.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(test)]
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use squall_system::model::{CallKind, READ_CALL};
use squall_system::{Model, Random};

use crate::child::ChildProcess;
use crate::request::HostRequest;
use crate::{SubprocessCommand, wire};

/// The size limit of the cache of model steps, in bytes. The cache is cleared when it exceeds this
/// limit.
const MAX_CACHE_BYTES: usize = 32 << 20;

/// A program's declaration of a custom model: a replicated object other than a key-value store.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct DeclaredModel {
    name: String,
    about: String,
    /// The object's operations. The built-in `read` operation, which returns the state, is not
    /// listed.
    calls: Vec<DeclaredCall>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields)]
struct DeclaredCall {
    name: String,
    returns_value: bool,
}

/// The response to `step`.
#[derive(Clone, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct StepResponse {
    /// The new state. Equal states must be equal strings.
    state: String,
    result: String,
}

/// The response to `generate`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct GenerateResponse {
    /// An operation with its argument, such as `enqueue 7`.
    call: String,
}

/// A [`Model`] implemented by an external program. The model runs in its own process, separate from
/// the nodes.
///
/// Model methods cannot return errors, so they return placeholder values if the process fails. The
/// caller must check [`take_error`](Self::take_error) and discard the run's verdict if there was an
/// error.
pub struct SubprocessModel {
    name: &'static str,
    about: &'static str,
    calls: &'static [CallKind],
    program: SubprocessCommand,
    state: Mutex<State>,
}

/// A failure of the process that implements a [`SubprocessModel`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the model `{model}` failed: {problem}")]
pub struct ModelError {
    model: &'static str,
    problem: String,
}

#[derive(Default)]
struct State {
    child: Option<ChildProcess>,
    /// A cache of step results, keyed by state, call and argument. The linearizability checker
    /// repeats most of its steps.
    steps: BTreeMap<[String; 3], StepResponse>,
    cached_bytes: usize,
    error: Option<String>,
}

impl SubprocessModel {
    pub(crate) fn new(program: SubprocessCommand, model: DeclaredModel) -> Self {
        let calls = model.calls.into_iter();
        let calls = calls
            .map(|call| CallKind { name: call.name.leak(), returns_value: call.returns_value });
        let calls = calls.collect::<Vec<_>>().leak();

        let name = model.name.leak();
        let about = model.about.leak();
        SubprocessModel { name, about, calls, program, state: Mutex::default() }
    }

    /// Returns and clears the first error from the model's process, or returns `None` if none has
    /// occurred since the last call.
    pub fn take_error(&self) -> Option<ModelError> {
        let problem = self.lock().error.take()?;
        Some(ModelError { model: self.name, problem })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ask<T: DeserializeOwned>(&self, state: &mut State, request: &HostRequest<'_>) -> Option<T> {
        if state.error.is_some() {
            return None;
        }

        match self.exchange(state, request) {
            Ok(response) => Some(response),
            Err(error) => {
                state.error = Some(error);
                None
            }
        }
    }

    /// Sends a request to the model's process, starting one if necessary. A process that fails is
    /// killed.
    fn exchange<T: DeserializeOwned>(
        &self,
        state: &mut State,
        request: &HostRequest<'_>,
    ) -> Result<T, String> {
        let mut child = match state.child.take() {
            Some(child) => child,
            None => ChildProcess::start(&self.program, None).map_err(|error| error.to_string())?,
        };
        let line = child.exchange(request).map_err(|error| error.to_string())?;
        let response = wire::parse(line)?;

        state.child = Some(child);
        Ok(response)
    }
}

impl fmt::Debug for SubprocessModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SubprocessModel").field(&self.name).finish()
    }
}

impl Model for SubprocessModel {
    fn name(&self) -> &'static str {
        self.name
    }

    fn description(&self) -> &'static str {
        self.about
    }

    fn calls(&self) -> &'static [CallKind] {
        self.calls
    }

    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String) {
        let mut model = self.lock();
        let key = [state, call, argument].map(str::to_owned);
        if let Some(step) = model.steps.get(&key) {
            return (step.state.clone(), step.result.clone());
        }

        let request = HostRequest::Step { model: self.name, state, call, argument };
        let Some(step) = self.ask::<StepResponse>(&mut model, &request) else {
            return (String::new(), String::new());
        };

        let texts = key.iter().chain([&step.state, &step.result]);
        model.cached_bytes += texts.map(|text| size_of::<String>() + text.len()).sum::<usize>();
        if model.cached_bytes > MAX_CACHE_BYTES {
            model.steps.clear();
            model.cached_bytes = 0;
        }
        model.steps.insert(key, step.clone());
        (step.state, step.result)
    }

    fn generate(&self, random: &mut dyn Random, client: u64, number: u64) -> String {
        let mut model = self.lock();
        let seed = random.next_u64().to_string();
        let request = HostRequest::Generate { model: self.name, seed, client, number };

        if let Some(GenerateResponse { call }) = self.ask(&mut model, &request) {
            let name = call.split(' ').next();
            if self.calls.iter().chain([&READ_CALL]).any(|known| Some(known.name) == name) {
                return call;
            }
            model.error =
                Some(format!("the model generated `{call:.100}`, which is not a declared call"));
        }

        // This placeholder is used only after a failure, which `take_error` reports.
        READ_CALL.name.to_owned()
    }
}
