//! A probe system that makes clock and link faults observable. Every 10 ms of local time, each node
//! sends its clock reading to n1, and n1 sends to n2.

use squall_system::{
    BootContext, Contract, DecodeError, Effects, Halt, Input, LinkContract, MessageKind,
    MessageSummary, NodeStatus, RestartContract, System, Timer,
};
use squall_trace::{Event, EventKind, Phase};

pub(crate) struct ClockProbe {
    to: u64,
}

pub(crate) const TICK: u64 = 10_000_000;

impl System for ClockProbe {
    type Config = ();
    type Message = u64;

    fn contract((): &()) -> Contract {
        let link = LinkContract::DATAGRAMS;
        let restart = RestartContract::Durable;
        Contract { link, restart, ..Contract::MINIMAL }
    }

    fn boot((): &(), boot: BootContext, effects: &Effects<u64>) -> Result<Self, Halt> {
        effects.set_timer(Timer("tick"), TICK, true);
        Ok(ClockProbe { to: if boot.id == 1 { 2 } else { 1 } })
    }

    fn handle(&mut self, now: u64, input: Input<u64>, effects: &Effects<u64>) {
        if let Input::Timer(_) = input {
            effects.send(self.to, now);
        }
    }

    fn status(&self) -> NodeStatus {
        NodeStatus::default()
    }

    fn summary(message: &u64) -> MessageSummary {
        MessageSummary::new(MessageKind::Other).with_bytes(8).with_term(*message)
    }

    fn encode(message: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&message.to_le_bytes());
    }

    fn decode(bytes: &[u8]) -> Result<u64, DecodeError> {
        let bytes = bytes.try_into().map_err(|_| {
            DecodeError::Invalid(format!("expected 8 bytes, found {}", bytes.len()))
        })?;
        Ok(u64::from_le_bytes(bytes))
    }
}

/// Runs three nodes of the probe test system for two seconds, with `lines` added to the scenario.
/// Returns the events of the fault phase.
pub(crate) fn watch(lines: &str) -> Vec<Event> {
    watch_for("2s", lines)
}

/// Runs three nodes of the probe test system with a fault phase of the given `duration`, and
/// returns the events of that phase.
pub(crate) fn watch_for(duration: &str, lines: &str) -> Vec<Event> {
    let text = format!(
        "about = 'watched'\n[cluster]\nnodes = 3\nclients = 0\n[limits]\nduration = '{duration}'\n\
         recovery-deadline = '100ms'\n{lines}"
    );
    let scenario = squall_scenario::parse_scenario("watch.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let mut events = Vec::new();
    let mut healed = false;
    squall_simulator::simulate::<ClockProbe>(
        &squall_simulator::build_plan(&scenario, 1),
        &(),
        &mut |event| {
            healed |= event.kind == EventKind::Phase { name: Phase::Recovery };
            if !healed {
                events.push(event.clone());
            }
        },
    );
    events
}

/// Returns `(virtual time, local time)` for each message that `node` sent.
pub(crate) fn clock_of(events: &[Event], node: u64) -> Vec<(u64, u64)> {
    let sent = events.iter().filter_map(|event| match &event.kind {
        EventKind::Send { message, summary, .. } if message.from == node => {
            Some((event.at, summary.term?))
        }
        _ => None,
    });
    sent.collect()
}
