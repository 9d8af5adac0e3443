//! The `squall` command line for this system.
//!
//! Try `cargo run --release -F cli -- run basic --seed 1`.

fn main() -> std::process::ExitCode {
    squall::main(my_raft::sut())
}
