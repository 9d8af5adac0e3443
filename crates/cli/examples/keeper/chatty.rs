//! A variant of the `keeper` example system that produces every kind of debugging output.

use squall_keeper::{Keeper, Options};
use squall_system::{
    BootContext, Contract, Effects, Halt, Input, MessageKind, MessageSummary, Nanos, NodeStatus,
    System,
};

/// A `Keeper` node that logs each request and prints each message it receives.
pub(crate) struct Chatty {
    keeper: Keeper,
    logger: slog::Logger,
    messages: u64,
    /// A function that is called when the node receives its third message, to trigger a bug.
    bug: fn(),
}

impl System for Chatty {
    type Config = (Options, fn());
    type Message = u64;

    fn contract((options, _): &Self::Config) -> Contract {
        Keeper::contract(options)
    }

    fn boot(
        config: &Self::Config,
        boot: BootContext,
        effects: &Effects<u64>,
    ) -> Result<Self, Halt> {
        let (options, bug) = *config;
        log::warn!("node {} starts", boot.id);
        let keeper = Keeper::boot(&options, boot, effects)?;
        Ok(Chatty { keeper, logger: squall_kit::logger(), messages: 0, bug })
    }

    fn handle(&mut self, now: Nanos, input: Input<u64>, effects: &Effects<u64>) {
        match &input {
            Input::Message { from, .. } => self.count_message(*from),
            Input::Request { id, .. } => tracing::debug!(id, "request arrives"),
            _ => {}
        }
        self.keeper.handle(now, input, effects);
    }

    fn status(&self) -> NodeStatus {
        self.keeper.status()
    }

    fn summary(_: &u64) -> MessageSummary {
        MessageSummary::new(MessageKind::Other).with_name("Gossip")
    }

    fn describe(message: &u64, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Gossip({message})")
    }
}

impl Chatty {
    #[inline(never)]
    fn count_message(&mut self, from: u64) {
        self.messages += 1;
        println!("println: message {}", self.messages);
        slog::info!(self.logger, "message arrives"; "from" => from, "count" => self.messages);
        if self.messages == 3 && std::panic::catch_unwind(self.bug).is_err() {
            panic!("a consequence of the first panic");
        }
    }
}
