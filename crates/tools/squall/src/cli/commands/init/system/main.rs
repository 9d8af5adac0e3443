//! The `squall` command line for this system.
//!
//! Try `cargo run --profile test -F cli -- run basic --seed 1`.

fn main() -> std::process::ExitCode {
    squall::main(my_raft::sut())
}
