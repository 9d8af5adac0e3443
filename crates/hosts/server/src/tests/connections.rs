//! Tests of connections whose other end has vanished.

use std::sync::Arc;

use super::operator::{THREE_NODES, scripted};
use super::*;

/// Returns the signatures of a cluster whose followers only read from their connections to n1, first
/// without keepalive and then with it.
fn signatures(fault: &str, reset_after: &str) -> [String; 2] {
    let settings = [
        THREE_NODES,
        ("limits.duration", "1s"),
        ("limits.recovery-deadline", "3s"),
        ("node.reset-after", reset_after),
    ];
    ["none", "keepalive"].map(|option| {
        let mut server = scripted(&format!("exec FIXTURE subscribe {{id}} {option}"), "");
        // A trial would find that every node serves reads.
        Arc::make_mut(&mut server.calibration).common_operations = Some(["get".to_owned()].into());
        run(&server, 1, &format!("[[fault]]\n{fault}"), &settings).signature()
    })
}

#[test]
fn lost_reset_stalls_a_reader_unless_it_has_keepalive() {
    let partition = "partition = { at = '200ms', for = '700ms', shape = 'isolate-n3' }";
    assert_eq!(signatures(partition, "200ms"), ["liveness/not-converged", "Pass"]);
}

#[test]
fn power_failure_stalls_a_reader_unless_it_has_keepalive() {
    // While n1 is down, the followers try to forward requests to it.
    let crash = "crash = { at = '320ms', for = '300ms', node = 'n1', how = 'power' }";
    assert_eq!(signatures(crash, "0s"), ["liveness/not-converged", "Pass"]);
}

#[test]
fn killed_server_leaves_no_connection_half_open() {
    let crash = "crash = { at = '320ms', for = '300ms', node = 'n1', how = 'kill' }";
    assert_eq!(signatures(crash, "0s"), ["Pass", "Pass"]);
}

#[test]
fn peer_sees_what_linux_shows_when_a_sender_goes_down() {
    let refused = "connect: Err(ConnectionRefused)";
    for (how, keys, expected) in [
        ("kill", "", format!("read: Ok(()), {refused}")),
        ("stop", "", format!("read: Ok(()), {refused}")),
        ("kill", "env.SENDS_GREETING = '1'", format!("read: Err(ConnectionReset), {refused}")),
        ("power", "", "read: Err(WouldBlock), connect: Err(TimedOut)".to_owned()),
    ] {
        let server = scripted("exec FIXTURE stream {id}", keys);
        let crash = format!(
            "[[fault]]\ncrash = {{ at = '100ms', for = '180ms', node = 'n1', how = '{how}' }}"
        );
        let settings = [("cluster.nodes", "2"), ("cluster.clients", "0"), ("net.delay", "1ms")];
        let run = simulate(&server, &short_plan(1, &crash, &settings));

        let first = run.other_logs.iter().find(|(_, line)| line.starts_with("read"));
        assert_eq!(first.map(|(_, line)| line), Some(&expected), "{how} {keys}");
    }
}

#[test]
fn client_program_does_not_wait_for_a_node_that_has_lost_power() {
    // Each client program sends one request at a time to n1, and has no timeout. The power fails
    // after n1 has acknowledged the segments of a request, while it syncs the write.
    let path = fixture_path();
    let server = load(&format!(
        "command = ['{path}', 'proxy', '{{id}}']\nelection-timeout = '100ms'\n\
         client.command = ['{path}', 'client', '127.0.0.11']"
    ));
    let steps = "op = [{ client = 1, at = '500ms', to = 'n2', put = { key = 'k', value = 'v' } }]
                 fault = [{ crash = { at = '600ms', for = '10ms', node = 'n1' } }]";
    let settings = [
        THREE_NODES,
        ("limits.duration", "700ms"),
        ("disk.sync", "50ms"),
        ("limits.recovery-deadline", "3s"),
    ];
    assert_eq!(run(&server.unwrap(), 1, steps, &settings).signature(), "Pass");
}
