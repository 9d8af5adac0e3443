//! A node with bugs that a panic handler cannot catch, such as hangs, aborts and global state.

use std::sync::atomic::{AtomicU64, Ordering};

use squall_system::{
    BootContext, Contract, Effects, Halt, HaltReason, Input, Nanos, System, Timer,
};

/// The number of nodes that this process has started.
static STARTS: AtomicU64 = AtomicU64::new(0);

/// A node that never replies. When its timer fires, it misbehaves in the way that its configuration
/// string names.
pub(crate) struct Unruly(String);

impl System for Unruly {
    type Config = String;
    type Message = ();

    fn contract(_: &String) -> Contract {
        Contract::MINIMAL
    }

    fn boot(bug: &String, _: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        // With `global`, the timer fires at a different time in each run of one process.
        let leaked = if bug == "global" { STARTS.fetch_add(1, Ordering::Relaxed) } else { 0 };
        effects.set_timer(Timer("misbehave"), 1 + leaked, false);
        Ok(Unruly(bug.clone()))
    }

    fn handle(&mut self, _: Nanos, _: Input<()>, effects: &Effects<()>) {
        match self.0.as_str() {
            "hang" => loop {
                std::thread::park();
            },
            "abort" => std::process::abort(),
            "hoard" => loop {
                std::hint::black_box(vec![1_u8; 1 << 20].leak());
            },
            "exit" => std::process::exit(0),
            "overflow" => drop(recurse(0)),
            "print" => print!("a line\nand a half"),
            "socket" => {
                let detail = "it opened a real socket".to_owned();
                return effects.halt(Halt { reason: HaltReason::Unsupported, detail });
            }
            _ => {}
        }
        panic!("the node gives up");
    }
}

fn recurse(depth: u64) -> Option<Box<u64>> {
    let frame = std::hint::black_box([depth; 512]);
    let deeper = recurse(depth.checked_add(1)?)?;
    Some(Box::new(*deeper + frame[7]))
}
