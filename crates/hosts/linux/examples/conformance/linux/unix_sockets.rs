//! Cases for Unix sockets, and for passing descriptors through them.

use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener, UnixStream};

use super::*;

/// A control message with room for two descriptors.
#[repr(C)]
struct Control {
    header: cmsghdr,
    fds: [i32; 2],
}

unsafe fn pair(kind: i32) -> [i32; 2] {
    let mut ends = [0; 2];
    socketpair(AF_UNIX, kind, 0, ends.as_mut_ptr());
    ends
}

unsafe fn header(part: &mut iovec, control: &mut Control, control_len: usize) -> msghdr {
    let mut header: msghdr = zeroed();
    header.msg_iov = part;
    header.msg_iovlen = 1;
    header.msg_control = std::ptr::from_mut(control).cast();
    header.msg_controllen = control_len as _;
    header
}

unsafe fn send_descriptors(socket: i32, text: &str, fds: [i32; 2]) -> isize {
    let mut control = Control { header: zeroed(), fds };
    control.header.cmsg_len = size_of::<Control>() as _;
    control.header.cmsg_level = SOL_SOCKET;
    control.header.cmsg_type = SCM_RIGHTS;
    let mut part = iovec { iov_base: text.as_ptr() as _, iov_len: text.len() };
    sendmsg(socket, &header(&mut part, &mut control, size_of::<Control>()), 0)
}

/// Receives a message with room for `count` descriptors. Shows its lengths and flags.
unsafe fn receive_descriptors(socket: i32, count: usize) -> [i32; 2] {
    let mut control = Control { header: zeroed(), fds: [-1; 2] };
    let mut bytes = [0_u8; 9];
    let mut part = iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
    let mut header = header(&mut part, &mut control, size_of::<cmsghdr>() + 4 * count);
    show!(recvmsg(socket, &mut header, MSG_CMSG_CLOEXEC));
    show!((header.msg_controllen, header.msg_flags & (MSG_CTRUNC | MSG_TRUNC)));
    control.fds
}

fn kind<T>(result: io::Result<T>) -> Result<(), io::ErrorKind> {
    result.map(drop).map_err(|error| error.kind())
}

cases! {
    fn named_socket_is_a_file() {
        show!(kind(UnixStream::connect("socket")));
        let listener = UnixListener::bind("socket").unwrap();
        show!(fs::metadata("socket").unwrap().file_type().is_socket());
        show!(kind(UnixListener::bind("socket")));
        fs::rename("socket", "renamed").unwrap();
        let client = UnixStream::connect("renamed").unwrap();
        let (server, peer) = listener.accept().unwrap();
        show!((peer, client.peer_addr().unwrap(), server.local_addr().unwrap()));
        put(client.as_raw_fd(), "abc");
        show!(get(server.as_raw_fd(), 9));
        drop(listener);
        show!(kind(UnixStream::connect("renamed")));
        show!(kind(UnixListener::bind("renamed")));
    }

    fn abstract_name_ends_with_its_socket() {
        let address = SocketAddr::from_abstract_name(format!("conformance-{}", getpid())).unwrap();
        let listener = UnixListener::bind_addr(&address).unwrap();
        show!(kind(UnixListener::bind_addr(&address)));
        let client = UnixStream::connect_addr(&address).unwrap();
        drop(listener);
        show!(get(client.as_raw_fd(), 1).unwrap_or_default());
        show!(kind(UnixStream::connect_addr(&address)));
    }

    fn unix_stream_ends_and_resets() {
        signal(SIGPIPE, SIG_IGN);
        let [first, second] = pair(SOCK_STREAM);
        put(first, "ab");
        put(first, "cd");
        shutdown(first, SHUT_WR);
        show!((events(first), events(second), unread_bytes(second)));
        show!(get(second, 3));
        show!(put(first, "x"));
        close(second);
        show!(events(first));
        show!([get(first, 1), get(first, 1)]);
    }

    fn unix_stream_fills_up() {
        let [first, second] = pair(SOCK_STREAM | SOCK_NONBLOCK);
        let epoll = epoll_create1(0);
        while put(first, [0; 4096]) > 0 {}
        watch(epoll, EPOLL_CTL_ADD, first, EPOLLOUT | EPOLLET);
        show!((events(first), ready_count(epoll)));
        while get(second, 4096).is_ok() {}
        show!((events(first), ready_count(epoll)));
    }

    fn unix_messages_keep_their_boundaries() {
        for kind in [SOCK_DGRAM, SOCK_SEQPACKET] {
            let [first, second] = pair(kind | SOCK_NONBLOCK);
            show!([put(first, "abc"), put(first, ""), put(first, "de")]);
            show!([get(second, 2), get(second, 9), get(second, 9), get(second, 9)]);
            close(first);
            show!(get(second, 9));
        }
    }

    fn unix_datagram_names_its_sender() {
        let receiver = UnixDatagram::bind("receiver").unwrap();
        UnixDatagram::bind("sender").unwrap().send_to(b"abc", "receiver").unwrap();
        UnixDatagram::unbound().unwrap().send_to(b"d", "receiver").unwrap();
        show!(receiver.recv_from(&mut [0; 9]).unwrap());
        show!(receiver.recv_from(&mut [0; 9]).unwrap());
        show!(kind(UnixStream::connect("receiver")));
    }

    fn peer_credentials_name_the_process() {
        let mut credentials: ucred = zeroed();
        let mut len = size_of::<ucred>() as u32;
        getsockopt(pair(SOCK_STREAM)[0], SOL_SOCKET, SO_PEERCRED, (&raw mut credentials).cast(), &mut len);
        show!((credentials.pid == getpid(), credentials.uid == getuid()));
    }

    fn message_can_name_its_process() {
        let [sender, receiver] = pair(SOCK_STREAM);
        show!(setsockopt(receiver, SOL_SOCKET, SO_PASSCRED, std::ptr::from_ref(&1).cast(), 4));
        let child = spawn(|| _ = put(sender, "x"));
        let (kind, credentials) = receive_control::<ucred>(receiver);
        show!((kind, credentials.pid == child, credentials.uid == getuid()));
    }

    fn credentials_cannot_be_forged() {
        #[repr(C)]
        struct Claim(cmsghdr, ucred);
        let [sender, _] = pair(SOCK_STREAM);
        // Not even a privileged process can claim the ID of a process that doesn't exist.
        for pid in [getpid(), i32::MAX] {
            let mut claim = Claim(zeroed(), ucred { pid, uid: getuid(), gid: getgid() });
            claim.0.cmsg_len = CMSG_LEN(size_of::<ucred>() as u32) as _;
            claim.0.cmsg_level = SOL_SOCKET;
            claim.0.cmsg_type = SCM_CREDENTIALS;
            let mut part = iovec { iov_base: "x".as_ptr() as _, iov_len: 1 };
            let mut header: msghdr = zeroed();
            header.msg_iov = &mut part;
            header.msg_iovlen = 1;
            header.msg_control = (&raw mut claim).cast();
            header.msg_controllen = size_of::<Claim>() as _;
            show!(sendmsg(sender, &header, 0) == 1);
        }
    }

    fn socket_permissions() {
        let fd = socket(AF_UNIX, SOCK_STREAM, 0);
        fchmod(fd, 0o600);
        show!(format!("{:o}", status(fd).st_mode));
    }

    fn descriptors_pass_between_processes() {
        let [parent, child] = pair(SOCK_STREAM);
        outcome(spawn(|| {
            let [reader, writer] = new_pipe(0);
            let file = create(c"file");
            put(writer, "piped");
            put(file, "abc");
            put(child, "a");
            show!(send_descriptors(child, "b", [reader, file]));
            show!(send_descriptors(child, "b", [reader, 999]));
            put(child, "c");
        }));
        let [reader, file] = receive_descriptors(parent, 2);
        show!((get(reader, 9), lseek(file, 0, SEEK_CUR), fcntl(file, F_GETFD)));
        show!(get(parent, 9));
    }

    fn descriptors_without_room_are_closed() {
        let [sender, receiver] = pair(SOCK_DGRAM);
        let [reader, writer] = new_pipe(O_NONBLOCK);
        send_descriptors(sender, "more than nine bytes", [0, writer]);
        close(writer);
        show!(get(reader, 1));
        receive_descriptors(receiver, 1);
        show!(get(reader, 1));
    }

    fn batches_transfer_several_messages() {
        let [sender, receiver] = pair(SOCK_DGRAM);
        let mut bytes = *b"abc";
        let mut part = iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
        let mut entries: [mmsghdr; 3] = zeroed();
        for entry in &mut entries {
            entry.msg_hdr.msg_iov = &mut part;
            entry.msg_hdr.msg_iovlen = 1;
        }
        show!(sendmmsg(sender, entries.as_mut_ptr(), 2, 0));
        show!(recvmmsg(receiver, entries.as_mut_ptr(), 3, MSG_WAITFORONE as _, null_mut()));
        show!(entries.map(|entry| entry.msg_len));
    }
}
