//! The path of a request from the simulator to a node's server, and of the response back.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use squall_linux::{Exit, Kernel};
use squall_system::options::SECOND;
use squall_system::{AdminRequest, Nanos, NodeId, Op, Refusal, Reply, Request, RequestId};

use super::machine::{NodeMachine, Phase};
use crate::description::Interface;
use crate::operations::{ChangeKind, MemberChange};
use crate::runner::clients::client_program::ClientProgram;
use crate::runner::clients::requests::{Answer, READINESS_READ, Requests, Wire, as_stale};
use crate::runner::deployment::readiness::Milestone;

/// The key whose read shows that a node has joined. It is never written.
const READINESS_KEY: &str = "ready";

/// The time for which a client program stays connected to a server that is stopping. Starting the program
/// again is expensive, and most servers don't wait for it.
const LINGER: Nanos = 2 * SECOND;

/// The time for which a client keeps its connection if the server owes it an answer, which outlasts any run.
const PATIENT_TIMEOUT: Nanos = 30 * 24 * 3600 * SECOND;

/// The client programs of the nodes that are down.
pub(super) type ParkedClients = Rc<RefCell<BTreeMap<NodeId, Box<ClientProgram>>>>;

/// The client that talks to one node's server, and its requests in flight.
pub(super) struct Service {
    client: Client,
    parked: ParkedClients,
    /// The operations that have not been answered, each with the monotonic time of its start.
    operations: BTreeMap<RequestId, (Op, Nanos)>,
    /// The unanswered requests whose success retires a node.
    retirements: BTreeMap<RequestId, NodeId>,
    /// The monotonic time at which the client program is ended, because the server is stopping.
    disconnect_at: Option<Nanos>,
}

enum Client {
    /// The server has no key-value interface, or its client program has not started yet.
    None,
    Http(Requests),
    Program(Box<ClientProgram>),
}

/// Managing the client.
impl Service {
    pub(super) fn new(parked: ParkedClients) -> Self {
        Service {
            client: Client::None,
            parked,
            operations: BTreeMap::new(),
            retirements: BTreeMap::new(),
            disconnect_at: None,
        }
    }

    /// Resumes the node's parked client program, or creates its HTTP client.
    pub(super) fn connect(&mut self, machine: &mut NodeMachine) {
        let config = &machine.deployment.config;
        if let Some(mut client) = self.parked.borrow_mut().remove(&machine.id) {
            client.kernel.set_epoch(machine.deployment.epoch_of(machine.id));
            self.client = Client::Program(client);
        } else if let Interface::Http(_) = config.description.interface
            && config.port_of(machine.id).is_some()
        {
            let wire = Wire { deployment: Rc::clone(&machine.deployment), node: machine.id };
            self.client = Client::Http(Requests::new(wire));
        }
    }

    /// Keeps the client program for the node's next boot, or closes the HTTP client's connections.
    pub(super) fn park(&mut self, machine: &mut NodeMachine) {
        if let Client::Program(mut client) = std::mem::replace(&mut self.client, Client::None) {
            client.abandon_requests();
            self.parked.borrow_mut().insert(machine.id, client);
        } else {
            machine.kernel.net.close_all();
        }
    }

    /// Starts the client program for the request `id`, if it is not running and can start.
    fn start_client(&mut self, machine: &mut NodeMachine, id: RequestId) {
        let interface = &machine.deployment.config.description.interface;
        let (Client::None, Interface::Program(command, _)) = (&self.client, interface) else {
            return;
        };

        // The command may need a file that the operator has yet to write. A later request retries.
        let wire = Wire { deployment: Rc::clone(&machine.deployment), node: machine.id };
        let launch = match machine.fill(command) {
            Ok(launch) => launch,
            Err(missing) => return wire.response(id, format_args!("({missing})")),
        };

        // A program that can't be started is an error in the setup.
        match ClientProgram::start(wire, &launch, machine.now, machine.random.next_u64()) {
            Ok(program) => self.client = Client::Program(Box::new(program)),
            Err(exit) => machine.give_up(Exit::Unsupported(exit.to_string())),
        }
    }

    pub(super) fn can_list_members(&self) -> bool {
        matches!(&self.client, Client::Http(client) if client.can_list_members())
    }

    pub(super) fn http_client(&mut self) -> Option<&mut Requests> {
        match &mut self.client {
            Client::Http(client) => Some(client),
            Client::None | Client::Program(_) => None,
        }
    }

    pub(super) fn client_kernel(&mut self) -> Option<&mut Kernel> {
        match &mut self.client {
            Client::Program(client) => Some(&mut client.kernel),
            Client::None | Client::Http(_) => None,
        }
    }

    /// Returns the monotonic time at which the client must next run.
    pub(super) fn deadline(&self) -> Option<Nanos> {
        match &self.client {
            Client::None => None,
            Client::Http(client) => client.deadline(),
            Client::Program(client) => {
                client.kernel.deadline().into_iter().chain(self.disconnect_at).min()
            }
        }
    }
}

/// Serving requests.
impl Service {
    /// Passes a request to the client, or refuses it at once.
    pub(super) fn start_request(
        &mut self,
        machine: &mut NodeMachine,
        id: RequestId,
        request: Request,
    ) {
        // Apart from operations, only a change of one member is supported, and not at tiers.
        let deployment = &machine.deployment;
        let change = match request {
            Request::Op { op, .. } => return self.perform(machine, id, op),
            Request::Admin(_) if deployment.config.tier_of(machine.id).is_some() => {
                let refusal = Reply::Failed(Refusal::NotLeader { hint: 0 });
                return self.answer(machine, id, refusal);
            }
            Request::Admin(AdminRequest::Reconfigure { changes, .. }) => match changes[..] {
                [change] => deployment.membership().request_change(change),
                _ => None,
            },
            Request::Admin(AdminRequest::Transfer { .. }) | Request::OpenSession => None,
        };

        // A server that joins by itself would undo its removal, so it must then be switched off.
        if let Some(MemberChange { node, kind: ChangeKind::Remove }) = change
            && deployment.config.description.auto_join
        {
            self.retirements.insert(id, node);
        }

        // Hand the change to the client.
        self.start_client(machine, id);
        let deadline = machine.request_deadline();
        let refusal = match (&mut self.client, change) {
            (_, None) => Some(Reply::Failed(Refusal::Unsupported)),
            (Client::None, _) => Some(Reply::Failed(Refusal::Stopping)),
            (Client::Http(client), Some(change)) => {
                return client.change(&mut machine.kernel.net, id, change, deadline);
            }
            (Client::Program(client), Some(change)) => client.change(id, change),
        };
        if let Some(refusal) = refusal {
            self.answer(machine, id, refusal);
        }
    }

    /// Passes an operation to the client, or refuses it at once.
    fn perform(&mut self, machine: &mut NodeMachine, id: RequestId, op: Op) {
        machine.deployment.requests.update(|count| count + 1);
        self.operations.insert(id, (op.clone(), machine.kernel.now()));

        // Hand the operation to the client.
        self.start_client(machine, id);
        let is_patient = machine.deployment.config.contract.capabilities.always_replies;
        let deadline = if is_patient && id != READINESS_READ {
            machine.kernel.now() + PATIENT_TIMEOUT
        } else {
            machine.request_deadline()
        };
        let refusal = match &mut self.client {
            Client::None => Some(Reply::Failed(Refusal::Stopping)),
            Client::Http(client) => {
                return client.perform(&mut machine.kernel.net, id, op, deadline);
            }
            Client::Program(client) => client.perform(id, op),
        };
        if let Some(refusal) = refusal {
            self.answer(machine, id, refusal);
        }
    }

    /// Reads a key once per election timeout, while the node's readiness waits for a first operation.
    pub(super) fn test_readiness(&mut self, machine: &mut NodeMachine) {
        let Some(read_at) = machine.record().readiness.read_at() else { return };
        let now = machine.kernel.now();
        if now < read_at {
            return;
        }

        let timeout = machine.deployment.config.description.election_timeout;
        machine.record().readiness.schedule_read(now + timeout);
        if machine.has(Milestone::Listened) {
            self.perform(machine, READINESS_READ, Op::Get { key: READINESS_KEY.into() });
        }
    }

    /// Runs the server and the client, and queues their packets and replies.
    pub(super) fn run(&mut self, machine: &mut NodeMachine) {
        // Local packets arrive at once, so the two take turns until the client sends no more of them.
        let mut answers = Vec::new();
        loop {
            machine.kernel.run();
            let packets = machine.kernel.net.packets_received;
            match self.run_client(&mut machine.kernel) {
                Ok(received) => answers.extend(received),
                Err(failure) => machine.give_up(Exit::Unsupported(failure.to_string())),
            }
            if machine.phase == Phase::Stopping {
                self.disconnect(&mut machine.kernel);
            }
            if machine.kernel.net.packets_received == packets {
                break;
            }
        }

        // Queue the packets for other machines, and then the replies.
        machine.outbox.collect_packets(&mut machine.kernel.net);
        for Answer { id, reply } in answers {
            self.answer(machine, id, reply);
        }
    }

    /// Lets go of a `server` that is stopping, because it may be waiting for its clients to leave.
    fn disconnect(&mut self, server: &mut Kernel) {
        let now = server.now();
        match &mut self.client {
            Client::None => {}
            Client::Http(client) => client.close_idle(&mut server.net),
            Client::Program(client) => {
                if now >= *self.disconnect_at.get_or_insert(now + LINGER) {
                    client.kill(&mut server.net);
                    self.client = Client::None;
                    self.disconnect_at = None;
                }
            }
        }
    }

    /// Runs the client on the network of the `server`, and returns its new answers.
    fn run_client(&mut self, server: &mut Kernel) -> Result<Vec<Answer>, Exit> {
        let now = server.now();
        match &mut self.client {
            Client::None => Ok(Vec::new()),
            Client::Http(client) => Ok(client.receive(&mut server.net, now)),
            Client::Program(client) => {
                client.run(&mut server.net);
                client.receive()
            }
        }
    }

    /// Records the outcome of a request, and queues its reply.
    fn answer(&mut self, machine: &mut NodeMachine, id: RequestId, mut reply: Reply) {
        let deployment = &machine.deployment;
        let has_succeeded = matches!(reply, Reply::Ok { .. });

        // Retire a node that has now been removed.
        if let Some(node) = self.retirements.remove(&id)
            && has_succeeded
        {
            deployment.membership().retire(node);
        }

        if let Some((op, started_at)) = self.operations.remove(&id) {
            // A success shows that the server works, and a write that it wasn't shutting down.
            if has_succeeded {
                machine.record().readiness.record(Milestone::Served);
                deployment.membership().end_recovery(machine.id);
                if !op.is_read() {
                    machine.log.borrow_mut().record_work(started_at);
                }
            }

            // Mark a read that the description allows to be stale.
            if op.is_read() && deployment.config.description.has_stale_reads() {
                reply = as_stale(reply);
            }
        }

        // Reply, unless the node itself has made the request.
        if id != READINESS_READ {
            machine.outbox.add_reply(id, reply);
        }
    }
}
