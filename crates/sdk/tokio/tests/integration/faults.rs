//! Runs the programs that must observe the same faults in process as they do in a server.

use std::io;

use squall_portable::faults::{CASES, Case, Machine, Sockets, run};
use squall_tokio::net::{TcpListener, TcpStream};

use crate::script::script;

struct Tcp;

impl Sockets for Tcp {
    type Stream = TcpStream;

    async fn connect(address: &str) -> io::Result<TcpStream> {
        TcpStream::connect(address).await
    }

    async fn accept(address: &str) -> io::Result<TcpStream> {
        Ok(TcpListener::bind(address).await?.accept().await?.0)
    }
}

#[test]
fn faults_show_as_on_linux() {
    for Case { program, scenario, expected } in CASES {
        let case = script(async |node, log| {
            let directory = node.data_dir().to_owned();
            let log = Box::new(move |line: String| log.push(line));
            Ok(run::<Tcp>(program, Machine { id: node.id(), directory, log }).await?)
        });
        let log = case.nodes(2).set(scenario).log();
        assert_eq!(log[..expected.len().min(log.len())], **expected, "{program}: {scenario}");
    }
}
