//! The `squall` command line for this application, with parallel sweeps and shrinking. Try
//! `cargo run --profile test -F cli --example squall -- sweep chaos`. For long sweeps, use
//! the optimized profile that `squall init` adds to the project, with `--profile sweep`.

#[path = "../tests/simulation/sut.rs"]
mod sut;

fn main() -> std::process::ExitCode {
    squall_commands::main(sut::sut())
}
