//! The stand-in for the runner on platforms other than x86-64 Linux.

use squall_system::{BootContext, Contract, Effects, Halt, HaltReason, Input, Nanos, System};

use crate::ServerConfig;

/// A node that runs an unmodified server binary. On this platform, it refuses to start.
pub struct ServerNode(());

impl System for ServerNode {
    type Config = ServerConfig;
    type Message = ();

    fn contract(config: &ServerConfig) -> Contract {
        config.contract()
    }

    fn boot(_: &ServerConfig, _: BootContext, _: &Effects<()>) -> Result<Self, Halt> {
        let detail = "Squall can run servers only on x86-64 Linux; use a virtual machine or a CI \
                      runner of that kind";
        Err(Halt { reason: HaltReason::Unsupported, detail: detail.to_owned() })
    }

    fn handle(&mut self, _: Nanos, _: Input<()>, _: &Effects<()>) {}
}
