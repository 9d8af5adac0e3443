//! The `raftkv` server, built as an example of this package so that Cargo builds it for the tests
//! of the server runner.

fn main() -> std::process::ExitCode {
    squall_raftkv::main()
}
