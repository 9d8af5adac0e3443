//! Tests of a workload's own TCP connections.

use std::time::Duration;

use squall::scenario::{MILLISECOND, SECOND};
use squall::system::Contract;
use squall::tokio::net::{TcpListener, TcpStream};
use squall::tokio::{Application, BoxError, Node, TokioNode};
use squall::{Client, InconclusiveCause, Simulation, Sut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Ended, doubt, on_demo, passing, scenario};

/// Returns every byte that it receives on port 80.
struct Echo;

impl Application for Echo {
    type Config = ();

    fn contract(_: &()) -> Contract {
        squall::tokio::CONTRACT
    }

    async fn run(_: (), _: Node) -> Result<(), BoxError> {
        let listener = TcpListener::bind("0.0.0.0:80").await?;
        loop {
            let (mut reader, mut writer) = listener.accept().await?.0.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    }
}

fn on_echo<const N: usize>(
    fault: &str,
    workload: impl AsyncFn([Client; N]) -> Ended + Send + Sync + 'static,
) -> Simulation {
    let sut = Sut::new::<TokioNode<Echo>>("echo", "1", |_| ()).with_workload(workload);
    let text = format!("cluster = {{ nodes = 1, clients = 0 }}\nlimits.duration = '2s'\n{fault}");
    Simulation::new(sut, scenario(&text))
}

/// Exchanges a byte with n1, from another task, as a client library would.
async fn ping() -> Ended {
    let exchange = tokio::spawn(async {
        let mut stream = TcpStream::connect("n1:80").await?;
        stream.write_u8(7).await?;
        stream.read_u8().await
    });
    assert_eq!(exchange.await??, 7);
    Ok(())
}

/// Waits until the node listens, and returns the time at which a [`ping`] then ends.
async fn time_of_ping(client: &Client) -> Result<u64, Box<dyn std::error::Error>> {
    client.sleep(500 * MILLISECOND).await;
    ping().await?;
    Ok(client.now())
}

#[test]
fn workload_that_only_uses_sockets_passes_and_repeats() {
    let simulation = on_echo("", async |[client]| time_of_ping(&client).await.map(drop));
    assert_eq!(passing(&simulation).hash(), passing(&simulation).hash());
}

#[test]
fn refused_connection_tests_nothing() {
    let simulation = on_echo("", async |[client]| {
        client.sleep(500 * MILLISECOND).await;
        assert!(TcpStream::connect("n1:81").await.is_err());
        Ok(())
    });
    assert_eq!(doubt(&simulation), InconclusiveCause::NothingTested);
}

#[test]
fn fault_cuts_off_only_the_connections_of_the_client_that_it_names() {
    for cut in ["w1", "w2", "w3"] {
        let fault = format!(
            "fault = [{{ partition = {{ at = '1ms', for = '1s', pairs = [['{cut}', 'all']] }} }}]"
        );
        let check = async move |client: Client| -> Ended {
            let was_cut_off = time_of_ping(&client).await? > SECOND;
            assert_eq!(was_cut_off, client.to_string() == cut, "{client}");
            Ok(())
        };

        // The first client stays on the workload's own machine.
        passing(&on_echo(&fault, async move |[a, b, c]| {
            tokio::try_join!(check(a), b.spawn(check), c.spawn(check))?;
            Ok(())
        }));
    }
}

#[test]
fn connection_outlasts_a_restart_only_as_an_error() {
    let fault = "fault = [{ crash = { at = '1s', for = '100ms', target = 'n1', how = 'kill' } }]";
    passing(&on_echo(fault, async |[client]| {
        client.sleep(500 * MILLISECOND).await;
        let mut stream = TcpStream::connect("n1:80").await?;
        assert!(stream.read_u8().await.is_err());
        assert!((SECOND..SECOND + 100 * MILLISECOND).contains(&client.now()));
        time_of_ping(&client).await.map(drop)
    }));
}

#[test]
fn machines_wake_each_other_at_once() {
    passing(&on_echo("", async |[a, b]| {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let late = b.spawn(async move |client| {
            sender.send(time_of_ping(&client).await?).unwrap();
            Ok(())
        });
        let early = a.spawn(async move |client| {
            let sent_at = receiver.await?;
            assert!(client.now() - sent_at < 10);
            Ok(())
        });
        tokio::try_join!(late, early)?;
        Ok(())
    }));
}

#[test]
fn error_of_a_spawned_function_fails_the_run_even_if_nobody_awaits_it() {
    let simulation = on_echo("", async |[client]| {
        drop(client.spawn(async |client| {
            drop(client);
            tokio::time::sleep(Duration::from_secs(1)).await;
            Err("too late".into())
        }));
        Ok(())
    });
    let run = simulation.run(0).unwrap();
    assert!(run.violations()[0].message.contains("too late"), "{run}");
}

#[test]
fn connection_to_a_missing_node_or_without_tokio_is_a_setup_error() {
    let connect = async |address| {
        _ = TcpStream::connect(address).await;
        Ok(())
    };
    let error = on_echo("", async move |[_client]| connect("n9:80").await).run(0).unwrap_err();
    assert!(error.to_string().contains("connected to n9"), "{error}");

    let error = on_demo(async move |[_client]| connect("n1:80").await).run(0).unwrap_err();
    assert!(error.to_string().contains("only a tokio application"), "{error}");
}
