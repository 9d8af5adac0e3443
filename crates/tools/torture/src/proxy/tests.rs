//! Tests that the proxies delay, throttle, stall and break connections without altering their
//! bytes.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::links::{ConditionsOverride, LinkTable, ProxyConditions};
use crate::proxy::{ProxyRoute, ProxySet};
use squall_environment::{Delay, KeyedRng};

const PLAIN: ProxyConditions = ProxyConditions { delay: Delay::Fixed(0), bandwidth: None };

/// A proxied link from n1 to n2.
struct ProxiedLink {
    links: Arc<LinkTable>,
    proxies: ProxySet,
    dialed: SocketAddr,
    listener: TcpListener,
}

impl ProxiedLink {
    fn new(conditions: ProxyConditions) -> Self {
        let bind = || TcpListener::bind("127.0.0.1:0").expect("a port is available");
        let (proxy, listener) = (bind(), bind());
        let dialed = proxy.local_addr().expect("bound");
        let target = listener.local_addr().expect("bound");
        let links = Arc::new(LinkTable::new(conditions));
        let route = ProxyRoute { link: (1, 2), listener: proxy, target };
        let proxies = ProxySet::start(vec![route], Arc::clone(&links), KeyedRng::new(1));
        ProxiedLink { links, proxies: proxies.expect("started"), dialed, listener }
    }

    /// Opens a connection and returns n1's end and n2's end.
    fn connect(&self) -> (TcpStream, TcpStream) {
        let near = TcpStream::connect(self.dialed).expect("dialed");
        let (far, _) = self.listener.accept().expect("the proxy forwards the connection");
        for end in [&near, &far] {
            end.set_read_timeout(Some(Duration::from_secs(5))).expect("set");
        }
        (near, far)
    }
}

fn receive(from: &mut TcpStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    from.read_exact(&mut bytes).expect("all bytes arrive");
    bytes
}

/// Returns whether no data arrives within 80 ms.
fn receives_nothing(from: &mut TcpStream) -> bool {
    from.set_read_timeout(Some(Duration::from_millis(80))).expect("set");
    let read = from.read(&mut [0; 16]);
    from.set_read_timeout(Some(Duration::from_secs(5))).expect("set");
    matches!(read, Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}

/// Returns whether the other side has closed the connection.
fn is_over(end: &mut TcpStream) -> bool {
    match end.read(&mut [0; 16]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

#[test]
fn bytes_arrive_in_order_in_both_directions() {
    let delay = Delay::LongTail { min: 0, median: 200_000, max: 5_000_000 };
    let wire = ProxiedLink::new(ProxyConditions { delay, bandwidth: None });
    let (mut near, mut far) = wire.connect();
    let sent: Vec<u8> = (0..300_000_u32).map(|i| (i * 7 % 251) as u8).collect();
    let back: Vec<u8> = sent.iter().rev().copied().collect();
    let (sent_too, back_too) = (sent.clone(), back.clone());
    let mut writer = near.try_clone().expect("the socket can be cloned");
    let mut answerer = far.try_clone().expect("the socket can be cloned");
    let writing = std::thread::spawn(move || writer.write_all(&sent_too));
    let answering = std::thread::spawn(move || answerer.write_all(&back_too));
    assert!(receive(&mut far, sent.len()) == sent, "n2 received different bytes");
    assert!(receive(&mut near, back.len()) == back, "n1 received different bytes");
    writing.join().expect("the writer thread panicked").expect("written");
    answering.join().expect("the writer thread panicked").expect("written");
    // A chunk is counted after it is written, so the reader may see it first.
    let counted = || wire.proxies.traffic().bytes.load(Ordering::Relaxed);
    let timeout = Instant::now() + Duration::from_secs(5);
    while counted() < 600_000 && Instant::now() < timeout {
        std::thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(counted(), 600_000);
}

#[test]
fn delay_applies_to_each_direction() {
    let wire = ProxiedLink::new(PLAIN);
    let (mut near, mut far) = wire.connect();
    let mut turn = || {
        let begun = Instant::now();
        near.write_all(b"ping").expect("sent");
        assert_eq!(receive(&mut far, 4), b"ping");
        far.write_all(b"pong").expect("sent");
        assert_eq!(receive(&mut near, 4), b"pong");
        begun.elapsed()
    };
    let quick = turn();
    wire.links.override_conditions(
        1,
        ConditionsOverride { delay: Some(Delay::Fixed(60_000_000)), bandwidth: None },
    );
    let slow = turn();
    assert!(slow >= Duration::from_millis(120), "{slow:?}");
    assert!(quick < Duration::from_millis(60), "{quick:?}");
    wire.links.clear_fault(1);
    assert!(turn() < Duration::from_millis(60), "the delay must end with the fault");
}

#[test]
fn bandwidth_limit_slows_transfer() {
    let wire =
        ProxiedLink::new(ProxyConditions { delay: Delay::Fixed(0), bandwidth: Some(1_000_000) });
    let (mut near, mut far) = wire.connect();
    let begun = Instant::now();
    near.write_all(&[7; 200_000]).expect("sent");
    assert_eq!(receive(&mut far, 200_000), [7; 200_000]);
    assert!(begun.elapsed() >= Duration::from_millis(180), "{:?}", begun.elapsed());
}

#[test]
fn clog_holds_data_without_losing_it() {
    let wire = ProxiedLink::new(PLAIN);
    let (mut near, mut far) = wire.connect();
    wire.links.clog(1, vec![(1, 2)]);
    near.write_all(b"one").expect("sent");
    assert!(receives_nothing(&mut far));
    // The reverse direction is a separate link.
    far.write_all(b"back").expect("sent");
    assert_eq!(receive(&mut near, 4), b"back");
    near.write_all(b" two").expect("sent");
    assert!(receives_nothing(&mut far));
    wire.links.clear_fault(1);
    assert_eq!(receive(&mut far, 7), b"one two");
}

#[test]
fn partition_closes_existing_and_new_connections() {
    let wire = ProxiedLink::new(PLAIN);
    let (mut near, mut far) = wire.connect();
    wire.links.partition(1, vec![(1, 2)]);
    assert!(is_over(&mut near) && is_over(&mut far));
    let mut refused = TcpStream::connect(wire.dialed).expect("the proxy is listening");
    refused.set_read_timeout(Some(Duration::from_secs(5))).expect("set");
    assert!(is_over(&mut refused));
    assert_eq!(wire.proxies.traffic().broken.load(Ordering::Relaxed), 2);
    wire.links.clear_fault(1);
    let (mut near, mut far) = wire.connect();
    near.write_all(b"again").expect("sent");
    assert_eq!(receive(&mut far, 5), b"again");
}

#[test]
fn reverse_partition_stalls_responses() {
    let wire = ProxiedLink::new(PLAIN);
    let (mut near, mut far) = wire.connect();
    wire.links.partition(1, vec![(2, 1)]);
    near.write_all(b"there").expect("sent");
    assert_eq!(receive(&mut far, 5), b"there");
    far.write_all(b"back").expect("sent");
    assert!(receives_nothing(&mut near));
    wire.links.clear_all_faults();
    assert_eq!(receive(&mut near, 4), b"back");
}

#[test]
fn dropping_proxies_closes_connections_and_listeners() {
    let wire = ProxiedLink::new(PLAIN);
    let (mut near, mut far) = wire.connect();
    let ProxiedLink { proxies, dialed, .. } = wire;
    drop(proxies);
    assert!(is_over(&mut near) && is_over(&mut far));
    assert!(TcpStream::connect(dialed).is_err());
}
