//! The machine's only network interface, `lo`, as netlink and `ioctl` describe it.
//!
//! It has two addresses, 127.0.0.1 and the machine's own, because some servers look for theirs.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};

use libc::*;
use squall_posix::net::Readiness;

use super::socket::SocketAddress;
use crate::abi::{Address, Pointer, Wire, structs};
use crate::kernel::{Break, Call, CallResult, errno};

const NAME: [u8; IFNAMSIZ] = *b"lo\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
pub(crate) const INDEX: i32 = 1;
const FLAGS: i32 = IFF_UP | IFF_LOOPBACK | IFF_RUNNING;
const MTU: i32 = 65536;
const PREFIX_BITS: u8 = 8;
const HARDWARE_ADDRESS: [u8; 6] = [0; 6];

/// The number of unread responses at which a netlink socket refuses requests.
const MAX_RESPONSES: usize = 64;

structs! {
    /// `struct nlmsghdr`.
    struct NetlinkHeader {
        len: u32,
        kind: u16,
        flags: u16,
        sequence: u32,
        port: u32,
    }

    /// `struct rtattr`.
    struct AttributeHeader {
        len: u16,
        kind: u16,
    }

    /// `struct ifinfomsg`.
    struct LinkInfo {
        family: u16,
        hardware: u16,
        index: i32,
        flags: i32,
        changed: u32,
    }

    /// `struct ifaddrmsg`.
    struct AddressInfo {
        family: u8,
        prefix_bits: u8,
        flags: u8,
        scope: u8,
        index: i32,
    }

    /// `struct ifreq`.
    struct InterfaceRequest {
        name: [u8; IFNAMSIZ],
        value: [u8; 24],
    }

    /// `struct ifconf`.
    struct InterfaceList {
        len: u32,
        padding: u32,
        entries: Pointer<InterfaceRequest>,
    }
}

/// A netlink socket, which lists the interface and its addresses. All other lists are empty.
#[derive(Default)]
pub(crate) struct RouteSocket {
    pub(crate) responses: VecDeque<Vec<u8>>,
    requests: u64,
}

impl RouteSocket {
    pub(crate) fn readiness(&self) -> Readiness {
        Readiness::new(!self.responses.is_empty(), true, self.requests)
    }

    pub(crate) fn request(&mut self, bytes: &[u8], own_ip: Ipv4Addr) -> CallResult<()> {
        let request = NetlinkHeader::decode(bytes).ok_or(Break::Errno(EINVAL))?;
        if self.responses.len() >= MAX_RESPONSES {
            return errno(ENOBUFS);
        }

        let message = |kind: u16, payload: Vec<u8>| {
            let len = (NetlinkHeader::BYTES + payload.len()) as u32;
            let header = NetlinkHeader { len, kind, flags: NLM_F_MULTI as u16, port: 0, ..request };
            [header.encode(), payload].concat()
        };

        let family = bytes.get(NetlinkHeader::BYTES).map_or(AF_UNSPEC, |family| (*family).into());
        match request.kind {
            RTM_GETLINK => self.responses.push_back(message(RTM_NEWLINK, describe_link())),
            RTM_GETADDR if matches!(family, AF_UNSPEC | AF_INET) => {
                for ip in [Ipv4Addr::LOCALHOST, own_ip] {
                    self.responses.push_back(message(RTM_NEWADDR, describe_address(ip)));
                }
            }
            _ => {}
        }

        self.responses.push_back(message(NLMSG_DONE as u16, 0_i32.encode()));
        self.requests += 1;
        Ok(())
    }
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let len = AttributeHeader::BYTES + value.len();
    let mut bytes = AttributeHeader { len: len as u16, kind }.encode();
    bytes.extend_from_slice(value);
    bytes.resize(len.next_multiple_of(4), 0);
    bytes
}

fn describe_link() -> Vec<u8> {
    let info =
        LinkInfo { hardware: ARPHRD_LOOPBACK, index: INDEX, flags: FLAGS, ..LinkInfo::default() };
    let name = attribute(IFLA_IFNAME, b"lo\0");
    let mtu = attribute(IFLA_MTU, &MTU.encode());
    [info.encode(), name, mtu, attribute(IFLA_ADDRESS, &HARDWARE_ADDRESS)].concat()
}

fn describe_address(ip: Ipv4Addr) -> Vec<u8> {
    let info = AddressInfo {
        family: AF_INET as u8,
        prefix_bits: PREFIX_BITS,
        flags: IFA_F_PERMANENT as u8,
        scope: RT_SCOPE_HOST,
        index: INDEX,
    };
    let ip = ip.octets();
    let label = attribute(IFA_LABEL, b"lo\0");
    [info.encode(), attribute(IFA_ADDRESS, &ip), attribute(IFA_LOCAL, &ip), label].concat()
}

/// Handles an `ioctl` on a socket that asks about interfaces. Fails with `ENOTTY` for any other.
pub(crate) fn query_interface(
    call: Call,
    request: u64,
    argument: Address,
    own_ip: Ipv4Addr,
) -> CallResult {
    let address = |ip| SocketAddress::Inet(SocketAddrV4::new(ip, 0)).encode();
    let entry = |value: &[u8]| InterfaceRequest {
        name: NAME,
        value: std::array::from_fn(|index| value.get(index).copied().unwrap_or(0)),
    };

    let value = match request {
        SIOCGIFCONF => {
            let entries = [Ipv4Addr::LOCALHOST, own_ip].map(|ip| entry(&address(ip)));
            return list_interfaces(call, Pointer::new(argument), &entries);
        }
        SIOCGIFINDEX | SIOCGIFNAME => INDEX.encode(),
        SIOCGIFFLAGS => FLAGS.encode(),
        SIOCGIFMTU => MTU.encode(),
        SIOCGIFHWADDR => ARPHRD_LOOPBACK.encode(),
        SIOCGIFADDR | SIOCGIFDSTADDR => address(Ipv4Addr::LOCALHOST),
        SIOCGIFBRDADDR => address(Ipv4Addr::UNSPECIFIED),
        SIOCGIFNETMASK => address(Ipv4Addr::from_bits(!(u32::MAX >> PREFIX_BITS))),
        _ => return errno(ENOTTY),
    };

    let pointer = Pointer::<InterfaceRequest>::new(argument);
    let asked = call.memory.read(pointer)?;
    let exists = match request {
        SIOCGIFNAME => i32::decode(&asked.value) == Some(INDEX),
        _ => asked.name.starts_with(b"lo\0"),
    };
    if !exists {
        return errno(ENODEV);
    }

    call.memory.write(pointer, &entry(&value))?;
    Ok(0)
}

fn list_interfaces(
    call: Call,
    pointer: Pointer<InterfaceList>,
    entries: &[InterfaceRequest],
) -> CallResult {
    let list = call.memory.read(pointer)?;

    // Without a buffer, the caller only asks for the size.
    let mut count = entries.len();
    if !list.entries.is_null() {
        count = count.min(list.len as usize / InterfaceRequest::BYTES);
        call.memory.write_array(list.entries, &entries[..count])?;
    }

    let len = (count * InterfaceRequest::BYTES) as u32;
    call.memory.write(pointer, &InterfaceList { len, ..list })?;
    Ok(0)
}
