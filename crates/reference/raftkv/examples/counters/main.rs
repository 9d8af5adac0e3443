//! A counter service with the same flags and subcommands as `raftkv`.
//!
//! ```text
//! cargo run --example counters -- demo
//! curl http://127.0.0.1:12380/v1/call/tickets -d counter.next
//! curl http://127.0.0.1:22380/tickets
//! ```

fn main() -> std::process::ExitCode {
    squall_raftkv::main_with::<squall_counters::Counters>("counters")
}
