//! The user's side of a workload: the [`Client`] handle, and the process in which the workload runs.
//!
//! A workload gets a simulated process, like a node of a tokio application, and is therefore just as
//! deterministic. Its clients only queue their calls. The simulator collects the calls after each turn,
//! and performs them with the same code as the operations of the built-in clients.
//!
//! A connection must belong to a client, so that faults can cut it off. But a client library may connect from
//! any task that it has spawned, and tokio doesn't reveal who has spawned a task. A client can therefore get
//! a process of its own, on a machine with its own address. All processes run in each turn.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use squall_history::client::workload_client;
use squall_history::{ClientName, Operation};
use squall_simulator::external::{
    Call, ExternalWorkload, Packet, Progress, RunningWorkload, Streams, View,
};
use squall_system::server_contract::WORKLOAD_MACHINE;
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

    /// Starts `function` on this client's own machine, and returns a future of its result.
    ///
    /// All connections that the function and its tasks open belong to this client, so a fault that names
    /// the client cuts them off. Those of the workload's own function belong to its first client. The machine
    /// has a runtime of its own, so share state through an `Arc` or a channel.
    ///
    /// # Errors
    ///
    /// The future returns the function's error. That also fails the run if the future has been dropped.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::error::Error;
    ///
    /// use squall::Client;
    /// use squall::tokio::net::TcpStream;
    ///
    /// async fn visit(client: Client) -> Result<(), Box<dyn Error>> {
    ///     while !client.is_ending() && TcpStream::connect("n1:80").await.is_err() {
    ///         client.sleep(squall::scenario::MILLISECOND).await;
    ///     }
    ///     Ok(())
    /// }
    ///
    /// async fn workload([a, b]: [Client; 2]) -> Result<(), Box<dyn Error>> {
    ///     let first = a.spawn(visit);
    ///     let second = b.spawn(visit);
    ///     first.await?;
    ///     second.await
    /// }
    /// ```
    pub fn spawn<F>(self, function: F) -> impl Future<Output = Result<(), Box<dyn Error>>> + use<F>
    where
        F: AsyncFnOnce(Client) -> Result<(), Box<dyn Error>> + Send + 'static,
    {
        let (responder, response) = oneshot::channel();
        let shared = self.shared.clone();
        let index = self.index;
        let start = move || -> Task {
            let shared = self.shared.clone();
            Box::pin(async move {
                let result = function(self).await.map_err(|error| describe(&*error));
                if let Err(Err(unheard)) = responder.send(result) {
                    shared.lock().result = Some(Err(unheard));
                }
                shared.lock().spawned_functions -= 1;
            })
        };

        let mut state = shared.lock();
        state.spawned_functions += 1;
        state.unstarted.push((index, Function::new(start)));
        async { Ok(response.await.expect("a machine runs until the workload ends")?) }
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
    /// Creates the state of a workload with a client for each of the `streams`.
    fn new(streams: Vec<Box<dyn Random + Send>>) -> Self {
        let clients = streams.into_iter().map(|random| ClientState {
            random,
            waiting: VecDeque::new(),
            in_flight: None,
            is_dropped: false,
        });
        Shared(Arc::new(Mutex::new(State {
            view: View::default(),
            clients: clients.collect(),
            result: None,
            unstarted: Vec::new(),
            spawned_functions: 0,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct State {
    view: View,
    clients: Vec<ClientState>,
    /// The result of the user's function, once it has returned.
    result: Option<Result<(), String>>,
    /// The functions that have been [spawned](Client::spawn) in this turn, each with its client's index.
    unstarted: Vec<(usize, Function)>,
    /// The number of spawned functions that have yet to return.
    spawned_functions: usize,
}

struct ClientState {
    random: Box<dyn Random + Send>,
    /// The calls that have yet to start, each with the channel for its result.
    waiting: VecDeque<(Call, oneshot::Sender<Operation>)>,
    /// The channel for the result of the operation in flight.
    in_flight: Option<oneshot::Sender<Operation>>,
    is_dropped: bool,
}

/// The function that creates the task of a process, on that process's thread. It is only called once.
#[derive(Clone)]
struct Function(Arc<Mutex<Option<Start>>>);

type Start = Box<dyn FnOnce() -> Task + Send>;
type Task = Pin<Box<dyn Future<Output = ()>>>;

impl Function {
    fn new(start: impl FnOnce() -> Task + Send + 'static) -> Self {
        Function(Arc::new(Mutex::new(Some(Box::new(start)))))
    }
}

impl Application for Function {
    type Config = Function;

    fn contract(_: &Function) -> Contract {
        unreachable!("the process is not a node")
    }

    async fn run(Function(start): Function, _: Node) -> Result<(), BoxError> {
        let start = start.lock().unwrap_or_else(PoisonError::into_inner).take();
        start.expect("a workload's process never restarts")().await;
        std::future::pending().await
    }
}

/// Wraps a user's async function for the simulator.
pub(crate) fn erase<const N: usize>(
    workload: impl AsyncFn([Client; N]) -> Result<(), Box<dyn Error>> + Send + Sync + 'static,
) -> ExternalWorkload {
    let workload = Arc::new(workload);
    let start = move |streams: Streams| -> Result<Box<dyn RunningWorkload>, String> {
        let shared = Shared::new(streams.clients);
        let clients = std::array::from_fn(|index| Client { index, shared: shared.clone() });

        let workload = Arc::clone(&workload);
        let for_result = shared.clone();
        let main = Function::new(move || {
            Box::pin(async move {
                let result = workload(clients).await.map_err(|error| describe(&*error));
                for_result.lock().result.get_or_insert(result);
            })
        });

        let process = Standalone::start::<Function>(WORKLOAD_MACHINE, &main, streams.process)?;
        Ok(Box::new(Running {
            processes: BTreeMap::from([(WORKLOAD_MACHINE, process)]),
            streams: streams.machines.into_iter().map(Some).collect(),
            shared,
        }))
    };
    ExternalWorkload { clients: N as u64, start: Arc::new(start) }
}

/// Returns the message of `error`, followed by its causes.
fn describe(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

struct Running {
    /// The process on each machine that has been started.
    processes: BTreeMap<NodeId, Standalone>,
    /// The random stream of each client's machine, until that starts.
    streams: Vec<Option<Box<dyn Random>>>,
    shared: Shared,
}

impl Running {
    /// Gives each process a turn. Returns the time of the next turn, or the call that can't be simulated.
    fn run_processes(&mut self, now: Nanos) -> Result<Option<Nanos>, String> {
        let mut deadlines = Vec::new();
        for process in self.processes.values() {
            deadlines.extend(process.run(now)?);
        }

        let unstarted = std::mem::take(&mut self.shared.lock().unstarted);
        for (index, function) in unstarted {
            let random = self.streams[index].take().ok_or("it spawned one client twice")?;
            let id = WORKLOAD_MACHINE + 1 + index as u64;
            self.processes.insert(id, Standalone::start::<Function>(id, &function, random)?);
        }

        // A new process needs a turn at once, and so does one that another has woken, for example
        // through a channel.
        if self.processes.len() > 1 && self.processes.values().any(Standalone::is_woken) {
            deadlines.push(now);
        }
        Ok(deadlines.into_iter().min())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A function that has never started owns its client, and so would keep the state alive.
        self.processes.clear();
        let _unstarted = std::mem::take(&mut self.shared.lock().unstarted);
    }
}

impl RunningWorkload for Running {
    fn run(&mut self, view: View) -> Progress {
        self.shared.lock().view = view;
        let wake_at = match self.run_processes(view.now) {
            Ok(wake_at) => wake_at,
            Err(call) => return Progress::Unsupported(call),
        };

        // A spawned task that still has a client may have checks left, so success must wait for it.
        let mut state = self.shared.lock();
        let is_over =
            state.spawned_functions == 0 && state.clients.iter().all(|client| client.is_dropped);
        match state.result.take_if(|result| is_over || result.is_err()) {
            Some(result) => Progress::Returned(result),
            None => Progress::Waiting { wake_at },
        }
    }

    fn take_packets(&mut self) -> Vec<Packet> {
        let mut packets = Vec::new();
        for (&from, process) in &self.processes {
            for (to, body) in process.take_packets() {
                packets.push(Packet { from, to, body: Box::new(body) });
            }
        }
        packets
    }

    fn receive(&mut self, now: Nanos, Packet { from, to, body }: Packet) -> bool {
        match (self.processes.get(&to), body.downcast()) {
            (Some(process), Ok(body)) => process.receive(now, from, *body),
            _ => false,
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
