//! Runs one of the programs of `squall_portable::faults`. The arguments are its name and the node's ID.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

#[cfg(not(target_os = "linux"))]
fn main() {}

#[cfg(target_os = "linux")]
fn main() -> std::io::Result<()> {
    use squall_portable::faults::{Machine, run};

    let [_, program, id] = &Vec::from_iter(std::env::args())[..] else {
        panic!("invalid arguments")
    };
    let log = Box::new(|line| println!("{line}"));
    let machine = Machine { id: id.parse().unwrap(), directory: ".".into(), log };

    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        run(program, machine).await?;
        std::future::pending().await
    })
}
