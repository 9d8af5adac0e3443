//! The `squall` command line for this system. Try `cargo run --release -- run basic --seed 1`.

fn main() -> std::process::ExitCode {
    squall::main(my_raft::sut())
}
