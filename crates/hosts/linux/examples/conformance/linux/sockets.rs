//! Cases for TCP and UDP.

use super::*;

const ADDRESS_BYTES: u32 = size_of::<sockaddr_in>() as u32;

fn loopback(port: u16) -> sockaddr_in {
    let sin_addr = in_addr { s_addr: INADDR_LOOPBACK.to_be() };
    sockaddr_in { sin_family: AF_INET as u16, sin_port: port.to_be(), sin_addr, sin_zero: [0; 8] }
}

/// Returns a local address other than 127.0.0.1. In the simulator, it is the first node's.
fn node_address(port: u16) -> sockaddr_in {
    let sin_addr = in_addr { s_addr: u32::from_ne_bytes([127, 0, 0, 11]) };
    sockaddr_in { sin_addr, ..loopback(port) }
}

unsafe fn datagram_socket_at(address: sockaddr_in) -> i32 {
    let fd = socket(AF_INET, SOCK_DGRAM, 0);
    assert_eq!(bind(fd, (&raw const address).cast(), ADDRESS_BYTES), 0);
    fd
}

unsafe fn bind_to(fd: i32, port: u16) -> i32 {
    bind(fd, std::ptr::from_ref(&loopback(port)).cast(), ADDRESS_BYTES)
}

unsafe fn connect_to(fd: i32, port: u16) -> i32 {
    connect(fd, std::ptr::from_ref(&loopback(port)).cast(), ADDRESS_BYTES)
}

/// Returns a port from `getsockname` or `getpeername`, or -1.
unsafe fn port(
    fd: i32,
    get_name: unsafe extern "C" fn(i32, *mut sockaddr, *mut u32) -> i32,
) -> i32 {
    let mut address = loopback(0);
    match get_name(fd, (&raw mut address).cast(), &mut { ADDRESS_BYTES }) {
        0 => u16::from_be(address.sin_port).into(),
        _ => -1,
    }
}

unsafe fn tcp() -> i32 {
    socket(AF_INET, SOCK_STREAM, 0)
}

/// Returns a socket that is bound to a free port, and that port.
unsafe fn bound(kind: i32) -> (i32, u16) {
    let fd = socket(AF_INET, kind, 0);
    bind_to(fd, 0);
    (fd, port(fd, getsockname) as u16)
}

unsafe fn listening() -> (i32, u16) {
    let (fd, port) = bound(SOCK_STREAM);
    listen(fd, 8);
    (fd, port)
}

/// Returns the client's and the server's end of a connection.
unsafe fn connection() -> (i32, i32) {
    let (listener, port) = listening();
    let client = tcp();
    connect_to(client, port);
    (client, accept(listener, null_mut(), null_mut()))
}

unsafe fn set<T>(fd: i32, level: i32, name: i32, value: T) -> i32 {
    setsockopt(fd, level, name, (&raw const value).cast(), size_of::<T>() as u32)
}

unsafe fn option(fd: i32, level: i32, name: i32) -> i32 {
    let mut value = -1;
    getsockopt(fd, level, name, (&raw mut value).cast(), &mut 4);
    value
}

/// Makes a socket send a keepalive probe after each idle second, and give up if one has no answer.
unsafe fn keep_alive(fd: i32) {
    set(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    for name in [TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT] {
        set(fd, IPPROTO_TCP, name, 1);
    }
}

unsafe fn receive(fd: i32, len: usize, flags: i32) -> isize {
    recv(fd, vec![0_u8; len].as_mut_ptr().cast(), len, flags)
}

cases! {
    fn unconnected_socket_refuses_transfers() {
        signal(SIGPIPE, SIG_IGN);
        let fd = tcp();
        show!(events(fd));
        show!(receive(fd, 1, 0));
        show!(put(fd, "x"));
        show!(shutdown(fd, SHUT_RDWR));
        show!(port(fd, getpeername));
        show!(accept(fd, null_mut(), null_mut()));
        show!(listen(new_pipe(0)[0], 1));
    }

    fn shutdown_wakes_an_edge_triggered_epoll() {
        for how in [SHUT_RD, SHUT_WR, SHUT_RDWR] {
            let (client, _server) = connection();
            let epoll = epoll_create1(0);
            watch(epoll, EPOLL_CTL_ADD, client, EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET);
            show!((ready_count(epoll), ready_count(epoll)));
            shutdown(client, how);
            show!((ready_count(epoll), events(client)));
        }
    }

    fn data_after_a_full_shutdown_resets_the_connection() {
        signal(SIGPIPE, SIG_IGN);
        let (client, server) = connection();
        shutdown(server, SHUT_RDWR);
        wait_for(client, POLLRDHUP);
        show!(put(client, "late"));
        wait_for(client, 0);
        show!((events(client), put(client, "later")));
        show!((events(server), get(server, 9), option(server, SOL_SOCKET, SO_ERROR)));
    }

    fn send_queue_holds_the_unacknowledged_bytes() {
        let unsent_bytes = |fd| {
            let mut count = -2;
            if ioctl(fd, TIOCOUTQ, &mut count) == 0 { count } else { -1 }
        };
        show!(unsent_bytes(listening().0));
        show!(unsent_bytes(bound(SOCK_DGRAM).0));

        let (client, _server) = connection();
        show!(unsent_bytes(client));
        fcntl(client, F_SETFL, O_NONBLOCK);
        while put(client, vec![0; 1 << 16]) > 0 {}
        show!(unsent_bytes(client) > 0);
    }

    fn killed_process_ends_its_streams_and_refuses_connections() {
        for unread in ["", "unread"] {
            let (listener, port) = listening();
            let child = spawn(|| {
                let server = accept(listener, null_mut(), null_mut());
                if !unread.is_empty() {
                    wait_for(server, POLLIN);
                }
                put(server, "half");
                pause();
            });
            close(listener);

            let client = tcp();
            connect_to(client, port);
            put(client, unread);
            show!(get(client, 9));
            kill(child, SIGKILL);
            show!(outcome(child));
            show!(get(client, 9));
            show!(connect_to(tcp(), port));
        }
    }

    fn half_closed_connection_still_receives() {
        handle(SIGPIPE, 0);
        let (client, server) = connection();
        put(client, "hi");
        shutdown(client, SHUT_WR);
        wait_for(server, POLLRDHUP);
        show!((events(server), unread_bytes(server)));
        show!(option(server, IPPROTO_TCP, TCP_INFO) as u8);
        show!([get(server, 9), get(server, 9)]);
        show!(put(server, "yo"));
        show!(get(client, 9));
        show!(put(client, "x"));
        show!(send(client, "x".as_ptr().cast(), 1, MSG_NOSIGNAL));
        show!(handled());
    }

    fn second_write_to_a_closed_peer_fails() {
        signal(SIGPIPE, SIG_IGN);
        let (client, server) = connection();
        close(client);
        wait_for(server, POLLRDHUP);
        show!(put(server, "a"));
        wait_for(server, 0);
        show!(put(server, "a"));
        show!(get(server, 1));
    }

    fn closing_with_unread_data_resets() {
        signal(SIGPIPE, SIG_IGN);
        let (client, server) = connection();
        put(client, "a");
        wait_for(server, POLLIN);
        close(server);
        wait_for(client, 0);
        show!(events(client));
        show!([get(client, 1), get(client, 1)]);
        show!(events(client));
        show!(put(client, "a"));
    }

    fn closing_without_lingering_resets() {
        let (client, server) = connection();
        set(client, SOL_SOCKET, SO_LINGER, linger { l_onoff: 1, l_linger: 0 });
        close(client);
        show!(get(server, 1));
    }

    fn reset_outlasts_a_partial_transfer() {
        for is_write in [false, true] {
            let (client, server) = connection();
            put(client, "a");
            wait_for(server, POLLIN);
            set(client, SOL_SOCKET, SO_LINGER, linger { l_onoff: 1, l_linger: 0 });
            let mut data = vec![0_u8; 32 << 20];
            when_blocked(move || _ = close(client));
            let len = match is_write {
                true => send(server, data.as_ptr().cast(), data.len(), MSG_NOSIGNAL),
                false => recv(server, data.as_mut_ptr().cast(), 2, MSG_WAITALL),
            };
            show!((len > 0, option(server, SOL_SOCKET, SO_ERROR)));
        }
    }

    fn connection_stays_open_while_a_child_has_it() {
        let (client, server) = connection();
        let [reader, writer] = new_pipe(0);
        spawn(|| _ = get(reader, 1));
        close(client);
        show!(events(server));
        put(writer, "x");
        show!(get(server, 1));
    }

    fn full_buffers_shorten_writes() {
        let (client, server) = connection();
        let data = vec![0_u8; 32 << 20];
        let sent = send(client, data.as_ptr().cast(), data.len(), MSG_DONTWAIT);
        show!((1..data.len() as isize).contains(&sent));
        set(client, SOL_SOCKET, SO_SNDTIMEO, timeval { tv_sec: 0, tv_usec: 1000 });
        while put(client, &data[..1 << 20]) > 0 {}
        show!(io::Error::last_os_error().kind());
        show!(receive(server, sent as usize, MSG_WAITALL) == sent);
    }

    fn large_transfer_arrives_whole() {
        let (client, server) = connection();
        spawn(|| _ = put(client, vec![0; 6 << 20]));
        show!(receive(server, 6 << 20, MSG_WAITALL));
    }

    fn receive_can_peek_and_time_out() {
        let (client, server) = connection();
        show!(receive(server, 1, MSG_DONTWAIT));
        put(client, "abc");
        show!(receive(server, 2, MSG_PEEK));
        set(server, SOL_SOCKET, SO_RCVTIMEO, timeval { tv_sec: 0, tv_usec: 1000 });
        show!(receive(server, 9, MSG_WAITALL));
        show!(receive(server, 1, 0));
    }

    fn peek_can_wait_for_all_bytes() {
        let (client, server) = connection();
        put(client, "a");
        wait_for(server, POLLIN);
        when_blocked(move || _ = put(client, "b"));
        show!(receive(server, 2, MSG_PEEK | MSG_WAITALL));
        show!(receive(server, 3, MSG_PEEK | MSG_WAITALL | MSG_DONTWAIT));
        close(client);
        show!(receive(server, 3, MSG_PEEK | MSG_WAITALL));
    }

    fn truncating_receive_discards_stream_data() {
        let (client, server) = connection();
        put(client, "abc");
        show!(recv(server, null_mut(), 2, MSG_TRUNC | MSG_WAITALL));
        show!(get(server, 9));
    }

    fn options_are_remembered_and_inherited() {
        let (listener, port) = listening();
        show!(set(listener, IPPROTO_TCP, TCP_NODELAY, 5));
        show!(set(listener, IPPROTO_TCP, TCP_KEEPIDLE, 30));
        show!(set(listener, SOL_SOCKET, SO_SNDBUF, 8192));
        show!(set(listener, SOL_SOCKET, SO_KEEPALIVE, 1_u8));
        show!(set(listener, SOL_SOCKET, 9999, 1));
        connect_to(tcp(), port);
        let accepted = accept(listener, null_mut(), null_mut());
        show!([TCP_NODELAY, TCP_KEEPIDLE].map(|name| option(accepted, IPPROTO_TCP, name)));
        let names = [SO_SNDBUF, SO_TYPE, SO_DOMAIN, SO_PROTOCOL, SO_ACCEPTCONN, SO_ERROR];
        show!(names.map(|name| option(listener, SOL_SOCKET, name)));
    }

    fn timeout_options_have_defaults_and_ranges() {
        let fd = tcp();
        show!([option(fd, SOL_SOCKET, SO_KEEPALIVE), option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT)]);
        for name in [TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT, TCP_SYNCNT, TCP_USER_TIMEOUT] {
            for value in [-1, 0, 1, 127, 128, 32767, 32768] {
                show!(set(fd, IPPROTO_TCP, name, value));
            }
            show!(option(fd, IPPROTO_TCP, name));
        }
    }

    fn keepalive_finds_a_peer_that_has_vanished() {
        let (idle, _peer) = connection();
        keep_alive(idle);

        // One socket has no keepalive, one inherits it from its listener, and one enables it itself.
        let (unprobed, first_peer) = connection();
        let (listener, port) = listening();
        keep_alive(listener);
        let second_peer = tcp();
        connect_to(second_peer, port);
        let accepted = accept(listener, null_mut(), null_mut());
        let (connected, third_peer) = connection();
        keep_alive(connected);

        // On loopback, an end only vanishes without a packet once it has been closed for a while.
        for peer in [first_peer, second_peer, third_peer] {
            set(peer, IPPROTO_TCP, TCP_LINGER2, 1);
            close(peer);
        }
        for fd in [accepted, connected] {
            wait_for(fd, 0);
            show!(events(fd));
        }
        show!(events(unprobed));
        show!(events(idle));
    }

    fn user_timeout_gives_up_on_a_peer_that_does_not_read() {
        signal(SIGPIPE, SIG_IGN);
        let (client, server) = connection();
        set(client, IPPROTO_TCP, TCP_USER_TIMEOUT, 100);
        let data = vec![0; 1 << 20];
        while put(client, &data) > 0 {}
        show!(io::Error::last_os_error().kind());
        show!(events(client));
        show!(put(client, "x"));
        show!(get(client, 1));
        show!(events(server));
    }

    fn connect_is_refused_without_a_listener() {
        let (_reserved, port) = bound(SOCK_STREAM);
        show!(connect_to(tcp(), port));
        let fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        show!(connect_to(fd, port));
        wait_for(fd, POLLOUT);
        show!(events(fd));
        show!([option(fd, SOL_SOCKET, SO_ERROR), option(fd, SOL_SOCKET, SO_ERROR)]);
    }

    fn nonblocking_connect_reports_its_outcome_once() {
        let (_, port) = listening();
        let fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        show!(connect_to(fd, port));
        wait_for(fd, POLLOUT);
        show!(connect_to(fd, port));
        show!(connect_to(fd, port));
    }

    fn bound_address_is_in_use() {
        let (first, port) = bound(SOCK_STREAM);
        show!(bind_to(tcp(), port));
        show!(bind_to(first, 0));
        listen(first, 1);
        let second = tcp();
        set(second, SOL_SOCKET, SO_REUSEADDR, 1);
        show!(bind_to(second, port));
    }

    fn listeners_can_share_a_port() {
        let listeners = [tcp(), tcp()];
        let mut shared = 0;
        for fd in listeners {
            set(fd, SOL_SOCKET, SO_REUSEPORT, 1);
            show!(bind_to(fd, shared));
            show!(listen(fd, 1));
            shared = port(fd, getsockname) as u16;
        }
        close(listeners[0]);
        show!(connect_to(tcp(), shared));
        show!(accept(listeners[1], null_mut(), null_mut()) > 0);
    }

    fn connection_comes_from_the_bound_port() {
        let (listener, destination) = listening();
        let (client, source) = bound(SOCK_STREAM);
        connect_to(client, destination);
        show!(port(accept(listener, null_mut(), null_mut()), getpeername) == source.into());
    }

    fn shutdown_wakes_a_blocked_accept() {
        let (listener, _) = listening();
        when_blocked(move || _ = shutdown(listener, SHUT_RDWR));
        show!(accept(listener, null_mut(), null_mut()));
    }

    fn closing_a_listener_resets_its_backlog() {
        let (listener, port) = listening();
        let client = tcp();
        connect_to(client, port);
        wait_for(listener, POLLIN);
        close(listener);
        show!(get(client, 1));
    }

    fn datagrams_keep_their_boundaries() {
        let (receiver, port) = bound(SOCK_DGRAM);
        let sender = socket(AF_INET, SOCK_DGRAM, 0);
        show!(put(sender, "x"));
        connect_to(sender, port);
        show!([put(sender, "abc"), put(sender, ""), put(sender, "defg")]);
        show!(put(sender, vec![0; 70_000]));
        wait_for(receiver, POLLIN);
        show!(unread_bytes(receiver));
        show!([get(receiver, 2), get(receiver, 9)]);
        show!(receive(receiver, 1, MSG_TRUNC));
    }

    fn datagram_can_name_its_destination() {
        let (fd, port) = bound(SOCK_DGRAM);
        show!(set(fd, IPPROTO_IP, IP_PKTINFO, 1));
        connect_to(fd, port);
        put(fd, "x");
        let (kind, info) = receive_control::<in_pktinfo>(fd);
        show!((kind, info.ipi_ifindex, info.ipi_spec_dst.s_addr, info.ipi_addr.s_addr));
    }

    fn datagram_comes_from_the_bound_address() {
        let (receiver, port) = bound(SOCK_DGRAM);
        let sender = datagram_socket_at(node_address(0));
        connect_to(sender, port);
        put(sender, "x");
        let mut from = loopback(0);
        recvfrom(receiver, null_mut(), 0, 0, (&raw mut from).cast(), &mut { ADDRESS_BYTES });
        show!(from.sin_addr.s_addr.to_ne_bytes());
    }

    fn connected_socket_ignores_datagrams_from_other_addresses() {
        let (peer, peer_port) = bound(SOCK_DGRAM);
        let stranger = datagram_socket_at(node_address(peer_port));
        let (receiver, port) = bound(SOCK_DGRAM);
        connect_to(receiver, peer_port);
        connect_to(stranger, port);
        put(stranger, "stranger");
        show!((events(receiver), unread_bytes(receiver)));
        connect_to(peer, port);
        put(peer, "peer");
        show!(get(receiver, 9));
    }

    fn datagram_socket_can_be_shut_down() {
        let (fd, port) = bound(SOCK_DGRAM);
        when_blocked(move || _ = shutdown(fd, SHUT_RD));
        show!(get(fd, 1));
        connect_to(fd, port);
        show!(shutdown(fd, SHUT_WR));
        show!(events(fd));
        show!(put(fd, "x"));
    }

    fn receiving_a_batch() {
        let (fd, port) = bound(SOCK_DGRAM);
        connect_to(fd, port);
        put(fd, "a");
        when_blocked(move || _ = put(fd, "b"));
        show!(recvmmsg(fd, [zeroed(); 2].as_mut_ptr(), 2, 0, null_mut()));
    }

    fn listen_backlog() {
        let (listener, port) = bound(SOCK_STREAM);
        listen(listener, 0);
        connect_to(tcp(), port);
        wait_for(listener, POLLIN);
        let second = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        connect_to(second, port);
        show!(events(second));
    }

    fn port_of_a_connection() {
        let (listener, port) = listening();
        connect_to(tcp(), port);
        accept(listener, null_mut(), null_mut());
        close(listener);
        show!(bind_to(tcp(), port));
    }

    fn datagram_to_a_closed_port_is_refused() {
        let (receiver, port) = bound(SOCK_DGRAM);
        let (sender, _) = bound(SOCK_DGRAM);
        close(receiver);
        connect_to(sender, port);
        put(sender, "a");
        wait_for(sender, 0);
        show!(receive(sender, 1, MSG_DONTWAIT));
        show!(receive(sender, 1, MSG_DONTWAIT));
    }

    fn localhost_has_an_address() {
        use std::net::ToSocketAddrs;
        show!("localhost:1".to_socket_addrs().unwrap().any(|address| address.is_ipv4()));
    }

    fn optional_network_features() {
        show!(socket(AF_INET6, SOCK_STREAM, 0).min(0));
        let (client, _) = connection();
        show!(send(client, "x".as_ptr().cast(), 1, MSG_OOB));
        show!(set(client, SOL_SOCKET, SO_TIMESTAMP, 1));
    }

    fn loopback_interface_is_listed_first() {
        let mut entry = null_mut();
        show!(getifaddrs(&mut entry));
        while (*entry).ifa_addr.as_ref().is_none_or(|address| i32::from(address.sa_family) != AF_INET) {
            entry = (*entry).ifa_next;
        }
        show!((CStr::from_ptr((*entry).ifa_name), (*entry).ifa_flags as i32 & IFF_LOOPBACK));
        show!([(*entry).ifa_addr, (*entry).ifa_netmask].map(|address| (*address).sa_data));
        show!((if_nametoindex(c"lo".as_ptr()), if_nametoindex(c"missing".as_ptr())));
        let mut requests: [ifreq; 1] = zeroed();
        let mut list: ifconf = zeroed();
        list.ifc_len = size_of_val(&requests) as i32;
        list.ifc_ifcu.ifcu_req = requests.as_mut_ptr();
        show!((ioctl(tcp(), SIOCGIFCONF as _, &mut list), list.ifc_len));
        show!(ioctl(tcp(), SIOCGIFNETMASK as _, requests.as_mut_ptr()));
        show!(requests[0].ifr_ifru.ifru_netmask.sa_data);
    }
}
