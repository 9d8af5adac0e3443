//! The `raftkv` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    squall_raftkv::main()
}
