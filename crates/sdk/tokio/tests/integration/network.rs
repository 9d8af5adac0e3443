//! Tests of messages, remote calls and TCP on the simulated network.

use std::io::{ErrorKind, Read, Write};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use squall_system::Halt;
use squall_tokio::{Message, Rpc};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::sleep;

use crate::script::{Script, millis, script};

const CRASH: &str = "crash = { at = '300ms', for = '1s', target = 'n1', how = 'kill' }";

#[derive(Clone, Debug)]
struct Number(u64);

impl Message for Number {}

impl Rpc for Number {
    type Response = Number;
}

#[test]
fn messages_and_calls_are_routed_by_type() {
    let exchange = script(|node, log| async move {
        if node.id() == 1 {
            // Nothing is lost while the node is starting.
            sleep(millis(100)).await;
            log.push(node.messages::<Number>().recv().await);
            node.serve(|from, Number(number)| async move { Number(10 * number + from) });
            log.push(node.call(1, Number(5)).await);
            return Ok(());
        }
        node.send(1, ());
        node.send(1, Number(7));
        log.push(node.call(1, Number(4)).await);
        Ok(())
    });
    assert_eq!(exchange.nodes(2).log(), ["(2, Number(7))", "Ok(Number(51))", "Ok(Number(42))"]);
}

#[test]
fn call_fails_if_the_peer_is_down_or_does_not_respond() {
    let calls = script(|node, log| async move {
        if node.id() == 1 {
            drop(node.incoming_calls::<Number>().recv().await);
            return Ok(());
        }
        log.push(node.call(1, Number(1)).await);
        sleep(millis(400)).await;
        log.push(node.call(1, Number(2)).await);
        log.push(node.call(1, Number(3)).await);
        Ok(())
    });
    let expected = ["Err(NoResponse(1))", "Err(Unreachable(1))", "Err(Unreachable(1))"];
    assert_eq!(calls.nodes(2).fault(CRASH).log(), expected);
}

/// Runs an echo server on port 7 of n1, and `client` on n2.
fn with_echo_server<F>(client: fn(crate::script::Log) -> F) -> Script
where
    F: Future<Output = crate::script::Outcome> + 'static,
{
    let script = script(move |node, log| async move {
        if node.id() == 2 {
            return client(log).await;
        }
        let listener = TcpListener::bind("0.0.0.0:7").await?;
        loop {
            let (mut reader, mut writer) = listener.accept().await?.0.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    });
    script.nodes(2)
}

#[test]
fn stream_is_reliable_on_an_unreliable_network() {
    let echo = with_echo_server(|log| async move {
        let sent: Vec<u8> = (0..700_000_u32).map(|at| (at % 251) as u8).collect();
        let (mut reader, mut writer) = TcpStream::connect("n1:7").await?.into_split();
        let chunks = sent.clone();
        tokio::spawn(async move {
            for chunk in chunks.chunks(9_001) {
                writer.write_all(chunk).await.unwrap();
            }
        });
        sleep(millis(2000)).await;
        let mut received = Vec::new();
        reader.read_to_end(&mut received).await?;
        log.push(received == sent);
        Ok(())
    });
    let echo = echo.set("net = { loss = 0.2, duplicate = 0.2, reorder = 0.3 }").seconds(30);
    for seed in 0..8 {
        assert_eq!(echo.clone().seed(seed).log(), ["true"], "seed {seed}");
    }
}

#[test]
fn call_to_a_machine_without_power_gets_no_answer() {
    let calls = script(|node, log| async move {
        if node.id() == 2 {
            sleep(millis(400)).await;
            log.push(tokio::time::timeout(millis(500), node.call(1, Number(1))).await);
        }
        Ok(())
    });
    assert_eq!(calls.nodes(2).fault(&CRASH.replace("kill", "power")).log(), ["Err(Elapsed(()))"]);
}

#[test]
fn exit_delivers_the_data_written_before_it_and_no_other() {
    for halts in [false, true] {
        let transfer = script(move |node, log| async move {
            if node.id() == 2 {
                sleep(millis(10)).await;
                let mut stream = TcpStream::connect("n1:7").await?;
                let mut text = String::new();
                stream.read_to_string(&mut text).await?;
                log.push(text);
            } else if node.incarnation() == 0 {
                let (mut stream, _) = TcpListener::bind("0.0.0.0:7").await?.accept().await?;
                sleep(millis(200)).await;
                stream.write_all(b"before").await?;
                if halts {
                    node.stopped().await;
                    node.halt(Halt::stopped());
                    stream.write_all(b" after").await?;
                }
                std::future::pending::<()>().await;
            }
            Ok(())
        });

        // Only a retransmission after the exit can deliver the data.
        let partition = "partition = { at = '100ms', for = '400ms', pairs = [['n1', 'n2']] }";
        let exit = CRASH.replace("kill", if halts { "stop" } else { "kill" });
        assert_eq!(transfer.nodes(2).fault(partition).fault(&exit).run().log, ["before"]);
    }
}

/// Creates a script whose client connects, waits 1.4 s and sends one byte to an echo server. It
/// logs the result and the elapsed seconds.
fn late_ping() -> Script {
    with_echo_server(|log| async move {
        let mut stream = TcpStream::connect("n1:7").await?;
        sleep(millis(1400)).await;
        let start = Instant::now();
        stream.write_u8(1).await?;
        let echo = stream.read_u8().await.map_err(|error| error.kind());
        log.push((echo, start.elapsed().as_secs()));
        Ok(())
    })
}

#[test]
fn peer_resets_old_connections_after_a_power_failure() {
    let power_failure = CRASH.replace("kill", "power");
    assert_eq!(late_ping().fault(&power_failure).log(), ["(Err(ConnectionReset), 0)"]);
}

#[test]
fn partition_stalls_a_connection_until_it_heals() {
    let partition = |length: &str| {
        let fault =
            format!("partition = {{ at = '1s', for = '{length}', pairs = [['n1', 'n2']] }}");
        late_ping().seconds(30).fault(&fault).log()
    };
    assert_eq!(partition("3500ms"), ["(Ok(1), 3)"]);
    assert_eq!(partition("25s"), ["(Ok(1), 24)"]);
}

#[test]
fn writes_wait_for_a_slow_reader() {
    let local = script(|_, log| async move {
        let listener = TcpListener::bind("localhost:0").await?;
        let address = listener.local_addr()?;
        log.push(TcpListener::bind(address).await.unwrap_err().kind());
        let mut client = TcpStream::connect(address).await?;
        let mut written = 0;
        while let Ok(len) = tokio::time::timeout(millis(500), client.write(&[0; 1 << 16])).await {
            written += len?;
        }
        drop(client);
        let read = listener.accept().await?.0.read_to_end(&mut Vec::new()).await?;
        log.push((written >> 10, read >> 10));
        Ok(())
    });
    assert_eq!(local.log(), ["AddrInUse", "(4352, 4352)"]);
}

#[test]
fn blocking_client_outlasts_a_partition_and_its_own_crash() {
    // Waiting for a peer is not a deadlock, even on the runtime's thread.
    let client = with_echo_server(|log| async move {
        sleep(millis(50)).await;
        let mut stream = std::net::TcpStream::connect("n1:7")?;
        sleep(millis(200)).await;
        stream.write_all(b"x")?;
        let mut echo = [0];
        log.push(stream.read(&mut echo)?);

        // The crash ends this read, so that the thread doesn't leak.
        log.push(stream.read(&mut echo).unwrap_err().kind());
        Ok(())
    });
    let partition = "partition = { at = '200ms', for = '7s', pairs = [['n1', 'n2']] }";
    assert_eq!(client.seconds(10).fault(partition).log(), ["1", "ConnectionAborted"]);
}

#[test]
fn ipv6_wildcard_and_loopback_stand_for_those_of_ipv4() {
    let local = script(|_, log| async move {
        let _listener = TcpListener::bind("[::]:80").await?;
        for address in ["[::1]:80", "127.0.0.1:80", "[::ffff:127.0.0.11]:80", "[2001:db8::1]:80"] {
            let peer = TcpStream::connect(address).await.and_then(|stream| stream.peer_addr());
            log.push(peer.map_err(|error| error.kind()));
        }
        Ok(())
    });
    let expected =
        ["Ok(127.0.0.1:80)", "Ok(127.0.0.1:80)", "Ok(127.0.0.11:80)", "Err(NetworkUnreachable)"];
    assert_eq!(local.log(), expected);
}

#[test]
fn node_reaches_neither_the_real_network_nor_a_real_resolver() {
    let real = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    real.set_nonblocking(true).unwrap();
    let address = real.local_addr().unwrap();

    let client = script(move |_, log| async move {
        log.push(TcpStream::connect(address).await.unwrap_err().kind());
        log.push(std::net::TcpStream::connect(address).unwrap_err().kind());
        // glibc would turn this name into a loopback address.
        log.push(tokio::net::lookup_host("0x7f.1:80").await.is_err());
        Ok(())
    });
    assert_eq!(client.log(), ["ConnectionRefused", "ConnectionRefused", "true"]);

    let foreign = Arc::new(Mutex::new(Some(TcpSocket::new_v4().unwrap())));
    let smuggler = script(move |_, _| {
        let socket = foreign.lock().unwrap().take();
        async move { Ok(socket.ok_or("restarted")?.connect(address).await.map(drop)?) }
    });
    smuggler.assert_fails_with("`connect` on a socket that it has not opened");

    assert_eq!(real.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn node_sees_the_environment_without_its_proxies() {
    const NAMES: [&str; 4] = ["SQUALL_TEST_CHILD", "HTTP_PROXY", "https_proxy", "ALL_PROXY"];
    if std::env::var_os(NAMES[0]).is_none() {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args([std::thread::current().name().unwrap(), "--exact"]);
        let output = child.envs(NAMES.map(|name| (name, "set"))).output().unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
    }

    let reader = script(|_, log| async move {
        log.push(NAMES.map(|name| std::env::var(name).is_ok()));
        Ok(())
    });
    assert_eq!(reader.log(), ["[true, false, false, false]"]);
    assert!(std::env::var("HTTP_PROXY").is_ok());
}

#[test]
fn idle_connections_wake_up_beside_a_busy_one() {
    const IDLE: usize = 100;
    const BUSY_ROUNDS: usize = 100;

    let exchange = script(|node, log| async move {
        if node.id() == 1 {
            let listener = TcpListener::bind("0.0.0.0:80").await?;
            loop {
                let (mut reader, mut writer) = listener.accept().await?.0.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
            }
        }

        sleep(millis(100)).await;
        let mut streams = Vec::new();
        for _ in 0..=IDLE {
            streams.push(TcpStream::connect("n1:80").await?);
        }

        // Keep the first connection busy, and then use each of the others once.
        for index in std::iter::repeat_n(0, BUSY_ROUNDS).chain(1..=IDLE) {
            streams[index].write_u8(7).await?;
            assert_eq!(streams[index].read_u8().await?, 7);
        }
        log.push("done");
        Ok(())
    });
    assert_eq!(exchange.nodes(2).seconds(10).log(), ["done"]);
}
