//! The calls that send and receive on sockets, with addresses and descriptors.

use std::mem::offset_of;

use libc::*;
use squall_posix::net::Network;
use squall_posix::socket::MAX_DATAGRAM_BYTES;
use squall_system::Nanos;

use super::Open;
use super::io::{Source, read_vectors};
use super::sockets::{read_address, write_address};
use crate::abi::{Address, Fd, IoVector, Pointer, Wire, structs};
use crate::kernel::objects::interfaces;
use crate::kernel::objects::socket::{Credentials, Family, Message, Socket, SocketAddress};
use crate::kernel::objects::unix::{self, InFlight};
use crate::kernel::{Break, Call, CallResult, Kernel, errno};
use crate::ptrace::memory::Buffers;

/// The number of descriptors that one message can carry.
const MAX_DESCRIPTORS: usize = 253;

const MAX_CONTROL_BYTES: u64 = 20 << 10;

/// The alignment of a control message.
const CONTROL_ALIGNMENT: usize = 8;

structs! {
    /// `struct msghdr`.
    struct MessageHeader {
        name: Address,
        name_len: u32,
        padding: u32,
        parts: Pointer<IoVector>,
        part_count: u64,
        control: Address,
        control_len: u64,
        flags: i32,
        end_padding: u32,
    }

    /// `struct mmsghdr`.
    struct BatchEntry {
        header: MessageHeader,
        len: u32,
        padding: u32,
    }

    /// `struct in_pktinfo`.
    struct PacketInfo {
        interface: i32,
        local_ip: [u8; 4],
        destination_ip: [u8; 4],
    }

    /// `struct cmsghdr`.
    struct ControlHeader {
        len: u64,
        level: i32,
        kind: i32,
    }
}

/// Everything about an outgoing message apart from its bytes.
#[derive(Default)]
pub(super) struct Envelope {
    to: Option<SocketAddress>,
    descriptors: Vec<InFlight>,
}

pub(super) struct Received {
    /// The result of the call.
    pub(super) len: u64,
    is_truncated: bool,
    /// The last message that has been read.
    message: Message,
}

/// The control messages of an incoming message.
struct Control {
    bytes: Vec<u8>,
    capacity: usize,
    is_truncated: bool,
}

impl Control {
    fn new(header: &MessageHeader) -> Self {
        let capacity = if header.control == 0 { 0 } else { header.control_len as usize };
        Control { bytes: Vec::new(), capacity, is_truncated: false }
    }

    /// Returns the number of bytes of data that the next control message can have.
    fn room(&self) -> usize {
        self.capacity.saturating_sub(self.bytes.len() + ControlHeader::BYTES)
    }

    fn add(&mut self, level: i32, kind: i32, data: &[u8]) {
        if data.len() > self.room() {
            self.is_truncated = true;
            return;
        }

        let len = (ControlHeader::BYTES + data.len()) as u64;
        ControlHeader { len, level, kind }.put(&mut self.bytes);
        self.bytes.extend_from_slice(data);
        let padded = self.bytes.len().next_multiple_of(CONTROL_ALIGNMENT);
        self.bytes.resize(padded.min(self.capacity), 0);
    }

    /// Adds what the options of `socket` ask to know about a message.
    fn describe(&mut self, socket: &Socket, message: &Message, net: &Network, user: u32) {
        if let Some(process) = message.process
            && socket.options.is_enabled(SOL_SOCKET, SO_PASSCRED)
        {
            self.add(SOL_SOCKET, SCM_CREDENTIALS, &Credentials::of(process, user).encode());
        }

        if let SocketAddress::Inet(sender) = message.sender
            && socket.options.is_enabled(IPPROTO_IP, IP_PKTINFO)
        {
            let ip = net.source_for(*sender.ip()).octets();
            let info =
                PacketInfo { interface: interfaces::INDEX, local_ip: ip, destination_ip: ip };
            self.add(IPPROTO_IP, IP_PKTINFO, &info.encode());
        }
    }
}

impl Kernel {
    pub(super) fn sys_sendto(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Address,
        len: u64,
        flags: i32,
        to: Address,
        to_len: u32,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let source = Source::Memory(Buffers::single(call.memory, buffer, len));
        let envelope =
            Envelope { to: read_destination(call, to, to_len)?, descriptors: Vec::new() };
        self.send(call, &open, &source, envelope, flags)
    }

    pub(super) fn sys_sendmsg(
        &mut self,
        call: Call,
        fd: Fd,
        header: Pointer<MessageHeader>,
        flags: i32,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let header = call.memory.read(header)?;
        let source = Source::Memory(read_vectors(call, header.parts, header.part_count)?);
        let to = read_destination(call, header.name, header.name_len)?;
        let descriptors = self.read_control(call, &header)?;
        self.send(call, &open, &source, Envelope { to, descriptors }, flags)
    }

    pub(super) fn sys_sendmmsg(
        &mut self,
        call: Call,
        fd: Fd,
        entries: Pointer<BatchEntry>,
        count: u32,
        flags: i32,
    ) -> CallResult {
        self.transfer_batch(call, fd, entries, count, flags, Kernel::sys_sendmsg)
    }

    /// Waits only for the first message, as if `MSG_WAITFORONE` were always set.
    pub(super) fn sys_recvmmsg(
        &mut self,
        call: Call,
        fd: Fd,
        entries: Pointer<BatchEntry>,
        count: u32,
        flags: i32,
    ) -> CallResult {
        self.transfer_batch(call, fd, entries, count, flags, Kernel::sys_recvmsg)
    }

    /// Transfers messages until one would have to wait, and returns their number.
    fn transfer_batch(
        &mut self,
        call: Call,
        fd: Fd,
        entries: Pointer<BatchEntry>,
        count: u32,
        flags: i32,
        transfer: fn(&mut Kernel, Call, Fd, Pointer<MessageHeader>, i32) -> CallResult,
    ) -> CallResult {
        let count = u64::from(count.min(UIO_MAXIOV as u32));
        for index in 0..count {
            let entry = entries.at(index);
            let flags = if index == 0 { flags } else { flags | MSG_DONTWAIT | MSG_NOSIGNAL };
            let len = match transfer(self, call, fd, Pointer::new(entry.address), flags) {
                Err(Break::Errno(_)) if index > 0 => return Ok(index),
                result => result? as u32,
            };

            call.memory.write(entry, &BatchEntry { len, ..call.memory.read(entry)? })?;
            if std::mem::take(&mut self.thread_mut(call).call_state.transferred) > 0 {
                // The stream has no room for another message.
                return Ok(index + 1);
            }
        }
        Ok(count)
    }

    /// Returns the descriptors in the control messages of an outgoing message.
    fn read_control(&self, call: Call, header: &MessageHeader) -> CallResult<Vec<InFlight>> {
        if header.control_len > MAX_CONTROL_BYTES {
            return errno(ENOBUFS);
        }

        let control = call.memory.read_bytes(header.control, header.control_len)?;
        let mut rest = &control[..];
        let mut descriptors = Vec::new();
        while let Some(ControlHeader { len, level, kind }) = ControlHeader::decode(rest) {
            let data = rest.get(ControlHeader::BYTES..len as usize).ok_or(Break::Errno(EINVAL))?;
            let fds = data.chunks(Fd::BYTES).filter_map(Fd::decode);
            match (level, kind) {
                (SOL_SOCKET, SCM_RIGHTS) if data.len() / Fd::BYTES <= MAX_DESCRIPTORS => {
                    for fd in fds {
                        descriptors
                            .push(self.unix_names.put_in_flight(self.description(call, fd)?)?);
                    }
                }
                (SOL_SOCKET, SCM_CREDENTIALS)
                    if data != Credentials::of(call.process, self.user).encode() =>
                {
                    return errno(EPERM);
                }
                // A process has only one identity, and a node only one address to send from.
                (SOL_SOCKET, SCM_CREDENTIALS) | (IPPROTO_IP, IP_PKTINFO) => {}
                _ => return errno(EINVAL),
            }

            rest =
                rest.get((len as usize).next_multiple_of(CONTROL_ALIGNMENT)..).unwrap_or_default();
        }
        Ok(descriptors)
    }

    /// Sends a message, or writes to a stream. `flags` are the `MSG_*` flags.
    pub(super) fn send(
        &mut self,
        call: Call,
        open: &Open,
        source: &Source,
        mut envelope: Envelope,
        flags: i32,
    ) -> CallResult {
        let timeout = open.with_socket(|socket| Ok(socket.options.timeout(SO_SNDTIMEO)))?;
        let timeout = if flags & MSG_DONTWAIT == 0 { timeout } else { Some(0) };
        if flags & (MSG_OOB | MSG_FASTOPEN) != 0 {
            return errno(EOPNOTSUPP);
        }

        let blocks = timeout != Some(0) && open.description.borrow().flags & O_NONBLOCK == 0;
        let len = open.with_socket(|socket| match &socket.family {
            Family::Inet(inet) if !blocks => Ok(inet.shorten_write(&mut self.net, source.len())),
            _ => Ok(source.len()),
        })?;
        let source = if len < source.len() { &Source::Bytes(source.part(0, len)?) } else { source };

        let result = self.write_stream(call, open, source.len(), timeout, |kernel, offset| {
            if offset > 0 {
                // The descriptors have left with the first part.
                envelope.descriptors.clear();
            }
            open.with_socket(|socket| kernel.send_part(call, socket, source, offset, &envelope))
        });

        let is_stream = open.with_socket(|socket| Ok(socket.kind == SOCK_STREAM))?;
        let raises = is_stream && flags & MSG_NOSIGNAL == 0;
        if raises { self.raise_broken_pipe(call, result) } else { result }
    }

    /// Sends a whole message, or as much of a stream from `offset` on as there is room for.
    fn send_part(
        &mut self,
        call: Call,
        socket: &mut Socket,
        source: &Source,
        offset: u64,
        envelope: &Envelope,
    ) -> CallResult {
        let is_stream = socket.kind == SOCK_STREAM;
        let mut len = source.len() - offset;
        match (&mut socket.family, envelope.to.clone()) {
            // After a partial write, TCP keeps its error for the next call.
            (Family::Inet(inet), _) if offset > 0 && inet.has_failed(&self.net) => {
                return errno(ECONNRESET);
            }
            (Family::Inet(inet), _) if is_stream => {
                len = inet.room_for(&self.net, len)?;
                inet.write(&mut self.net, &source.part(offset, len)?)?;
            }
            (Family::Inet(_), _) if len > MAX_DATAGRAM_BYTES => return errno(EMSGSIZE),
            (Family::Inet(inet), None) => self.send_datagram(inet, None, &source.part(0, len)?)?,
            (Family::Inet(inet), Some(SocketAddress::Inet(to))) => {
                self.send_datagram(inet, Some(to), &source.part(0, len)?)?;
            }
            (Family::Inet(_), Some(_)) => return errno(EAFNOSUPPORT),
            (Family::Unix(_), _) if !is_stream && len > unix::BUFFER_BYTES as u64 => {
                return errno(EMSGSIZE);
            }
            (Family::Unix(unix), to) => {
                let recipient = match to {
                    Some(SocketAddress::Unix(name)) if socket.kind == SOCK_DGRAM => {
                        self.find_unix(call, name)?
                    }
                    Some(_) if is_stream => return errno(EISCONN),
                    _ => unix.recipient()?,
                };

                let room = recipient.room()?;
                len = if is_stream { len.min(room) } else { len };
                let message = Message {
                    descriptors: envelope.descriptors.clone(),
                    process: Some(call.process),
                    ..Message::new(source.part(offset, len)?)
                };
                unix.send(&recipient, message)?;
                self.scheduler.notify();
            }
            (Family::Netlink(netlink), _) => {
                netlink.request(&source.part(0, len)?, self.net.address())?;
                self.scheduler.notify();
            }
        }
        Ok(len)
    }

    pub(super) fn sys_recvfrom(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Address,
        len: u64,
        flags: i32,
        from: Address,
        from_len: Pointer<u32>,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let received =
            self.receive(call, &open, &Buffers::single(call.memory, buffer, len), flags)?;
        write_address(call, &received.message.sender, from, from_len)?;
        Ok(received.len)
    }

    pub(super) fn sys_recvmsg(
        &mut self,
        call: Call,
        fd: Fd,
        pointer: Pointer<MessageHeader>,
        flags: i32,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let mut header = call.memory.read(pointer)?;
        let buffers = read_vectors(call, header.parts, header.part_count)?;
        let received = self.receive(call, &open, &buffers, flags)?;

        header.flags = flags & MSG_CMSG_CLOEXEC | if received.is_truncated { MSG_TRUNC } else { 0 };
        let mut control = Control::new(&header);
        open.with_socket(|socket| {
            control.describe(socket, &received.message, &self.net, self.user);
            Ok(())
        })?;
        let closes_on_exec = flags & MSG_CMSG_CLOEXEC != 0;
        self.pass_descriptors(call, &mut control, &received.message.descriptors, closes_on_exec);

        call.memory.write_bytes(header.control, &control.bytes)?;
        header.control_len = control.bytes.len() as u64;
        header.flags |= if control.is_truncated { MSG_CTRUNC } else { 0 };
        call.memory.write(pointer, &header)?;

        let name_len = Pointer::new(pointer.address + offset_of!(msghdr, msg_namelen) as u64);
        write_address(call, &received.message.sender, header.name, name_len)?;
        Ok(received.len)
    }

    /// Gives the caller as many of the descriptors of an incoming message as it has room for.
    fn pass_descriptors(
        &mut self,
        call: Call,
        control: &mut Control,
        descriptors: &[InFlight],
        closes_on_exec: bool,
    ) {
        let mut fds = Vec::new();
        for InFlight { description, .. } in descriptors.iter().take(control.room() / Fd::BYTES) {
            match self.add_descriptor(call, description.clone(), 0, closes_on_exec) {
                Ok(fd) => fd.put(&mut fds),
                Err(_) => break,
            }
        }

        control.is_truncated |= fds.len() / Fd::BYTES < descriptors.len();
        if !fds.is_empty() {
            control.add(SOL_SOCKET, SCM_RIGHTS, &fds);
        }
    }

    /// Receives a message, or reads from a stream. `flags` are the `MSG_*` flags.
    pub(super) fn receive(
        &mut self,
        call: Call,
        open: &Open,
        buffers: &Buffers,
        flags: i32,
    ) -> CallResult<Received> {
        let timeout = open.with_socket(|socket| Ok(socket.options.timeout(SO_RCVTIMEO)))?;
        let is_stream = open.with_socket(|socket| Ok(socket.kind == SOCK_STREAM))?;
        let timeout = if flags & MSG_DONTWAIT == 0 { timeout } else { Some(0) };
        if flags & MSG_OOB != 0 {
            return errno(EINVAL);
        }
        if flags & MSG_ERRQUEUE != 0 {
            return errno(EAGAIN);
        }

        let peeks = flags & MSG_PEEK != 0;
        let fills = flags & MSG_WAITALL != 0 && is_stream && !peeks;
        let is_inet = open.with_socket(|socket| Ok(matches!(socket.family, Family::Inet(_))))?;
        // With `MSG_TRUNC`, TCP discards the bytes instead of copying them.
        let discards = flags & MSG_TRUNC != 0 && is_stream && is_inet;
        if peeks && flags & MSG_WAITALL != 0 {
            self.wait_for_bytes(call, open, buffers.len(), timeout)?;
        }

        // An earlier attempt may have filled a part of the buffers before it had to wait.
        let mut filled = self.thread(call).call_state.transferred.min(buffers.len());
        loop {
            let room = buffers.len() - filled;
            let result = open.with_socket(|socket| match &socket.family {
                // After a partial read, TCP keeps its error for the next call.
                Family::Inet(inet)
                    if filled > 0
                        && inet.has_failed(&self.net)
                        && inet.unread_bytes(&self.net) == 0 =>
                {
                    errno(ECONNRESET)
                }
                _ => self.receive_part(socket, room, peeks),
            });

            let result = match result {
                Err(Break::Errno(EAGAIN)) => {
                    self.thread_mut(call).call_state.transferred = filled;
                    self.block(call, open, timeout).map(|_| Message::new(Vec::new()))
                }
                result => result,
            };

            // A partial read returns its length instead of the error.
            let message = match result {
                Err(Break::Errno(_)) if filled > 0 => Message::new(Vec::new()),
                result => result?,
            };

            let Message { bytes, descriptors, .. } = &message;
            let copied =
                if discards { bytes.len() as u64 } else { buffers.scatter(filled, bytes)? };
            let full_len = filled + bytes.len() as u64;
            filled += copied;
            if !peeks {
                self.record_transfer(copied);
            }

            if !fills || bytes.is_empty() || filled == buffers.len() || !descriptors.is_empty() {
                let len = if flags & MSG_TRUNC == 0 { filled } else { full_len };
                return Ok(Received { len, is_truncated: filled < full_len, message });
            }
        }
    }

    /// Receives a whole message, or at most `room` bytes of a stream. The network may shorten a
    /// read from a TCP socket.
    fn receive_part(&mut self, socket: &mut Socket, room: u64, peeks: bool) -> CallResult<Message> {
        let is_stream = socket.kind == SOCK_STREAM;
        let len = match &socket.family {
            Family::Inet(inet) if is_stream && !peeks && inet.unread_bytes(&self.net) > 0 => {
                let available = room.min(inet.unread_bytes(&self.net) as u64);
                inet.shorten(&mut self.net, available)
            }
            _ => room,
        };
        socket.receive(self, len, peeks)
    }

    /// Makes a call wait until a TCP socket has `len` unread bytes, its stream has ended, or the
    /// call may wait no longer.
    fn wait_for_bytes(
        &mut self,
        call: Call,
        open: &Open,
        len: u64,
        timeout: Option<Nanos>,
    ) -> CallResult<()> {
        let is_incomplete = open.with_socket(|socket| {
            Ok(matches!(&socket.family, Family::Inet(inet) if inet.awaits_bytes(&self.net, len)))
        })?;
        if !is_incomplete {
            return Ok(());
        }

        match self.block(call, open, timeout) {
            Err(wait @ Break::Wait(..)) => Err(wait),
            _ => Ok(()),
        }
    }
}

fn read_destination(call: Call, to: Address, len: u32) -> CallResult<Option<SocketAddress>> {
    if to == 0 || len == 0 { Ok(None) } else { read_address(call, to, len).map(Some) }
}
