//! All of `squall` for this system: `cargo run --release -- run storm --seed 1`.

fn main() -> std::process::ExitCode {
    squall::main(my_raft::sut())
}
