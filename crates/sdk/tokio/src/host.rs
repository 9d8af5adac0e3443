//! The [`System`] implementation that connects an application to the simulator.

use std::fmt;
use std::marker::PhantomData;
use std::rc::Rc;

use squall_system::options::SECOND;
use squall_system::panics::Panic;
use squall_system::{
    BootContext, ConfigOverrides, Contract, CrashModel, Effect, Effects, EntryFingerprint, Halt,
    Input, MessageKind, MessageSummary, Nanos, NodeStatus, System, Timer,
};

use crate::message::{Body, Packet};
use crate::node::{Exit, unsupported};
use crate::process::Process;
use crate::{Application, Storage};

const WAKE: Timer = Timer("tokio");

/// The maximum timer duration that is passed to the simulator. Longer timers are capped, because
/// applications often use a very long sleep to mean "forever".
const MAX_TIMER: Nanos = 86_400 * SECOND;

/// A [`System`] that runs one node of the tokio application `A`. Pass this type to
/// `squall::Sut::new`. Its configuration type is [`Application::Config`].
pub struct TokioNode<A> {
    process: Rc<Process>,
    /// The node uptime at which its wake-up timer fires, or `None` if the timer is not running.
    timer: Option<Nanos>,
    application: PhantomData<A>,
}

impl<A> TokioNode<A> {
    /// Runs the node until all of its threads are blocked, and queues the resulting effects.
    /// Returns the halt reason if the node has halted.
    fn run(&mut self, now: Nanos, effects: &Effects<Packet>) -> Option<Halt> {
        let process = &self.process;
        let node = &self.process.node;
        let uptime = process.advance(now);
        node.with_sockets(|sockets| sockets.network.advance(uptime));

        let deadline =
            process.run().into_iter().chain(node.state().sockets.network.deadline()).min();
        node.flush_effects(effects);

        // Most timeouts are cancelled or postponed, so a timer that is too early is left running.
        if let Some(at) = deadline
            && self.timer.is_none_or(|timer| at < timer)
        {
            let after = at.saturating_sub(uptime).clamp(1, MAX_TIMER);
            self.timer = Some(at.min(uptime + after));
            // The timer has to start now, and not after the turn's writes have completed.
            effects.push_front(Effect::SetTimer { timer: WAKE, after, periodic: false });
        }

        match node.take_exit()? {
            Exit::Halt(halt) => Some(halt),
            Exit::Panic(panic) => panic.resume(),
            Exit::Failure(message) => fail(message),
            Exit::Killed => None,
        }
    }
}

/// Fails the run with a panic that has no source location.
fn fail(message: String) -> ! {
    Panic { place: String::new(), message, backtrace: None }.resume()
}

impl<A: Application> System for TokioNode<A> {
    type Config = A::Config;
    type Message = Packet;

    fn contract(config: &A::Config) -> Contract {
        let crash_model = match A::storage(config) {
            Storage::Simulated => CrashModel::Ext4,
            Storage::SimulatedPosix => CrashModel::Posix,
        };
        Contract { crash_model, ..A::contract(config) }
    }

    fn apply_overrides(config: &A::Config, overrides: &ConfigOverrides) -> A::Config {
        A::apply_overrides(config, overrides)
    }

    fn boot(
        config: &A::Config,
        boot: BootContext,
        effects: &Effects<Packet>,
    ) -> Result<Self, Halt> {
        let now = boot.now;
        let process = Process::start::<A>(config, boot, effects).map_err(unsupported)?;

        let mut node = TokioNode { process, timer: None, application: PhantomData };
        match node.run(now, effects) {
            Some(halt) => Err(halt),
            None => Ok(node),
        }
    }

    fn handle(&mut self, now: Nanos, input: Input<Packet>, _: &Effects<Packet>) {
        match input {
            Input::Timer(_) => self.timer = None,
            Input::Completed { failure, .. } => {
                self.process.sync_completed(failure.map_or(Ok(()), |failure| Err(failure.error)));
            }
            input => self.process.node.deliver(self.process.advance(now), input),
        }
    }

    fn flush(&mut self, now: Nanos, effects: &Effects<Packet>) {
        if let Some(halt) = self.run(now, effects) {
            effects.halt(halt);
        }
    }

    fn clock_jumped(&mut self, by: i64) {
        self.process.clock_jumped(by);
    }

    fn status(&self) -> NodeStatus {
        self.process.node.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        // The lookup might need a lock that the syncing thread holds.
        if self.process.is_syncing() { None } else { self.process.node.entry(index) }
    }

    fn summary(Packet(body): &Packet) -> MessageSummary {
        match body {
            Body::Rpc(envelope) => match envelope.payload() {
                Some(payload) => payload.summarize(),
                None => MessageSummary::new(MessageKind::Other).with_name("NoResponse"),
            },
            Body::Tcp(segment) => segment.summary(),
        }
    }

    fn describe(Packet(body): &Packet, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match body {
            Body::Rpc(envelope) => envelope.payload().map_or(Ok(()), |body| write!(f, "{body:?}")),
            Body::Tcp(segment) => write!(f, "{segment}"),
        }
    }
}

impl<A> Drop for TokioNode<A> {
    fn drop(&mut self) {
        self.process.kill();
    }
}

impl<A> fmt::Debug for TokioNode<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TokioNode").field(&self.process.node).finish()
    }
}
