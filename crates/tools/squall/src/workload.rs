//! The user's side of a workload: the [`Client`] handle, and the process in which the workload runs.
//!
//! A workload gets a simulated process, like a node of a tokio application, and is therefore just as
//! deterministic. Its clients only queue their calls. The simulator collects the calls after each turn,
//! and performs them with the same code as the operations of the built-in clients.

use std::collections::VecDeque;
use std::error::Error;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use squall_history::client::workload_client;
use squall_history::{ClientName, Operation};
use squall_simulator::external::{
    Call, ExternalWorkload, Progress, RunningWorkload, Streams, View,
};
use squall_system::{Contract, Nanos, NodeId, NodeSet, Op, Random};
use squall_tokio::{Application, BoxError, Node, Standalone};
use tokio::sync::oneshot;

/// A simulated client that a [workload](crate::Sut::with_workload) controls.
///
/// A client never crashes and its clock is always right, but its requests cross the simulated network.
/// It has one operation in flight, so concurrent calls take turns. It is displayed as its name in
/// traces and scenarios, such as `w1`.
pub struct Client {
    /// The client's position in the workload's array.
    index: usize,
    shared: Shared,
}

impl Client {
    /// Performs `op` as a built-in client would: finds the leader, retries while that is safe, and gives
    /// up after `workload.op-timeout`. Returns the outcome, with the true times of the start and the end.
    ///
    /// A write or an [`Op::call`] that gets no reply within `workload.attempt-timeout` ends as
    /// [`Unknown`](crate::trace::Outcome::Unknown), unless a session makes it safe to repeat. Dropping
    /// the future doesn't cancel an operation that has started.
    pub async fn call(&self, op: Op) -> Operation {
        self.perform(Call { op, node: None }).await
    }

    /// Like [`call`](Self::call), but makes only one attempt, at `node`.
    pub async fn call_at(&self, node: NodeId, op: Op) -> Operation {
        self.perform(Call { op, node: Some(node) }).await
    }

    async fn perform(&self, call: Call) -> Operation {
        let (responder, response) = oneshot::channel();
        self.shared.lock().clients[self.index].waiting.push_back((call, responder));
        response.await.expect("the simulator completes every call that is awaited")
    }

    /// Waits for `duration` nanoseconds. Like tokio's timers, this rounds up to a millisecond.
    pub async fn sleep(&self, duration: Nanos) {
        tokio::time::sleep(Duration::from_nanos(duration)).await;
    }

    /// Returns the true time since the start of the run, in nanoseconds. No clock fault affects it.
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.shared.lock().view.now
    }

    /// Returns a number in `range` that depends only on the seed, this client and its earlier draws.
    ///
    /// # Panics
    ///
    /// Panics if `range` is empty.
    #[must_use]
    #[track_caller]
    pub fn random(&self, range: Range<u64>) -> u64 {
        assert!(!range.is_empty(), "the range {range:?} is empty");
        let bits = self.shared.lock().clients[self.index].random.next_u64();
        range.start + ((u128::from(bits) * u128::from(range.end - range.start)) >> 64) as u64
    }

    /// Returns the current members of the cluster, some of which may be down or cut off.
    #[must_use]
    pub fn nodes(&self) -> NodeSet {
        self.shared.lock().view.members
    }

    /// Returns whether the fault phase is over, so that the workload should make its final checks and
    /// return. From then on, a call only starts once the cluster has recovered.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.shared.lock().view.is_ending
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shared.lock().clients[self.index].is_dropped = true;
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ClientName(workload_client(self.index as u64 + 1)).fmt(f)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({self})")
    }
}

/// The state that a running workload shares with the simulator.
#[derive(Clone)]
struct Shared(Arc<Mutex<State>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct State {
    view: View,
    clients: Vec<ClientState>,
    /// The result of the user's function, once it has returned.
    result: Option<Result<(), String>>,
}

struct ClientState {
    random: Box<dyn Random + Send>,
    /// The calls that have yet to start, each with the channel for its result.
    waiting: VecDeque<(Call, oneshot::Sender<Operation>)>,
    /// The channel for the result of the operation in flight.
    in_flight: Option<oneshot::Sender<Operation>>,
    is_dropped: bool,
}

/// A user's function, without its type.
type Function = Arc<dyn Fn(Shared) -> Task + Send + Sync>;

type Task = Pin<Box<dyn Future<Output = Result<(), Box<dyn Error>>>>>;

/// Wraps a user's async function for the simulator.
pub(crate) fn erase<const N: usize>(
    workload: impl AsyncFn([Client; N]) -> Result<(), Box<dyn Error>> + Send + Sync + 'static,
) -> ExternalWorkload {
    let workload = Arc::new(workload);
    let function: Function = Arc::new(move |shared| {
        let workload = Arc::clone(&workload);
        let clients = std::array::from_fn(|index| Client { index, shared: shared.clone() });
        Box::pin(async move { workload(clients).await })
    });
    ExternalWorkload {
        clients: N as u64,
        start: Arc::new(move |streams| start(&function, streams)),
    }
}

fn start(function: &Function, streams: Streams) -> Result<Box<dyn RunningWorkload>, String> {
    let clients = streams.clients.into_iter();
    let clients = clients.map(|random| ClientState {
        random,
        waiting: VecDeque::new(),
        in_flight: None,
        is_dropped: false,
    });
    let state = State { view: View::default(), clients: clients.collect(), result: None };
    let shared = Shared(Arc::new(Mutex::new(state)));

    let process =
        Standalone::start::<Main>(&(Arc::clone(function), shared.clone()), streams.process)?;
    Ok(Box::new(Running { process, shared }))
}

/// The main function of a workload's process.
struct Main;

impl Application for Main {
    type Config = (Function, Shared);

    fn contract(_: &Self::Config) -> Contract {
        unreachable!("the process is not a node")
    }

    async fn run((function, shared): Self::Config, _: Node) -> Result<(), BoxError> {
        let result = function(shared.clone()).await.map_err(|error| describe(&*error));
        shared.lock().result = Some(result);
        std::future::pending().await
    }
}

/// Returns the message of `error`, followed by its causes.
fn describe(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

struct Running {
    process: Standalone,
    shared: Shared,
}

impl RunningWorkload for Running {
    fn run(&mut self, view: View) -> Progress {
        self.shared.lock().view = view;
        let wake_at = match self.process.run(view.now) {
            Ok(wake_at) => wake_at,
            Err(call) => return Progress::Unsupported(call),
        };

        // A spawned task that still has a client may have checks left, so success must wait for it.
        let mut state = self.shared.lock();
        let is_over = state.clients.iter().all(|client| client.is_dropped);
        match state.result.take_if(|result| is_over || result.is_err()) {
            Some(result) => Progress::Returned(result),
            None => Progress::Waiting { wake_at },
        }
    }

    fn next_call(&mut self, index: usize) -> Option<Call> {
        let client = &mut self.shared.lock().clients[index];

        // Skip the calls whose futures the workload has dropped.
        client.waiting.retain(|(_, responder)| !responder.is_closed());
        let (call, responder) = client.waiting.pop_front()?;
        client.in_flight = Some(responder);
        Some(call)
    }

    fn complete(&mut self, index: usize, operation: Operation) {
        let responder = self.shared.lock().clients[index].in_flight.take();
        let _ = responder.expect("a call is in flight").send(operation);
    }
}
