//! Builds the expressions of an nftables rule. Expressions read and write four-byte registers,
//! numbered from 0.

use super::constants::{
    NFTA_DATA_VALUE, NFTA_DATA_VERDICT, NFTA_EXPR_DATA, NFTA_EXPR_NAME, NFTA_LIST_ELEM,
    NFTA_VERDICT_CODE,
};
use crate::netlink::message::Message;
use crate::operations::Protocol;
use crate::types::{Address, Cidr, octets};

/// The kernel's number for register 0 (NFT_REG32_00).
const REGISTER_BASE: u32 = 8;
/// The register that holds the verdict.
const VERDICT: u32 = 0;

/// A packet field: its header, byte offset and length.
#[derive(Debug, Clone, Copy)]
pub struct Field(u32, u32, u32);

/// The last four bytes of a frame's MAC addresses. Shoal derives them from the endpoint's IPv4
/// address (see `types::derive_mac`).
pub const FRAME_DESTINATION: Field = Field(0, 2, 4);
pub const FRAME_SOURCE: Field = Field(0, 8, 4);
pub const MAC_SOURCE: Field = Field(0, 6, 6);
/// The sender's IPv4 address in an ARP packet.
pub const ARP_SENDER: Field = Field(1, 14, 4);
/// The address that an IPv6 neighbor advertisement announces.
pub const NEIGHBOR_TARGET: Field = Field(2, 8, 16);
pub const IP_SOURCE: Field = Field(1, 12, 4);
pub const IP_DESTINATION: Field = Field(1, 16, 4);
pub const IPV6_SOURCE: Field = Field(1, 8, 16);
pub const IPV6_DESTINATION: Field = Field(1, 24, 16);
/// The port fields are the same for TCP, UDP and SCTP.
pub const SOURCE_PORT: Field = Field(2, 0, 2);
pub const DESTINATION_PORT: Field = Field(2, 2, 2);
pub const ICMP_TYPE: Field = Field(2, 0, 1);
pub const TCP_FLAGS: Field = Field(2, 13, 1);

/// Packet metadata keys.
#[derive(Debug, Clone, Copy)]
#[repr(u32)]
pub enum Meta {
    EtherType = 1,
    InputName = 6,
    OutputName = 7,
    /// The address family of the packet, in a table for both IPv4 and IPv6.
    Family = 15,
    Protocol = 16,
    /// The device group of the input interface.
    InputGroup = 21,
    OutputGroup = 22,
    /// One byte that is 1 if the packet arrived through IPsec.
    Decrypted = 25,
}

/// The response to a rejected packet.
#[derive(Debug, Clone, Copy)]
#[repr(u32)]
pub enum Rejection {
    TcpReset = 1,
    PortUnreachable = 2,
}

/// Connection tracking keys.
#[derive(Debug, Clone, Copy)]
#[repr(u32)]
pub enum Connection {
    State = 0,
    Status = 2,
    /// The connection mark, which persists for the whole connection.
    Mark = 3,
}

/// The direction of a packet within its connection.
#[derive(Debug, Clone, Copy)]
#[repr(u8)]
pub enum Direction {
    FromClient = 0,
    ToClient = 1,
}

/// The `Connection::State` bits for established and related packets.
pub const STATE_ESTABLISHED_OR_RELATED: u32 = 2 | 4;
/// The `Connection::Status` bit for connections with destination NAT.
pub const STATUS_REDIRECTED: u32 = 1 << 5;
/// The route type of the host's own addresses (RTN_LOCAL).
const ADDRESS_LOCAL: u32 = 2;

/// Returns the name of an interface as the packet filter compares it.
pub fn interface_key(name: &str) -> Vec<u8> {
    let mut key = name.as_bytes().to_vec();
    key.resize(libc::IFNAMSIZ, 0);
    key
}

/// A builder for the expressions of one rule.
pub struct Expressions(Message);

impl Expressions {
    pub fn fill(list: Message, build: impl FnOnce(Self) -> Self) -> Message {
        build(Self(list)).0
    }

    fn add(self, name: &str, data: impl FnOnce(Message) -> Message) -> Self {
        Self(self.0.nest(NFTA_LIST_ELEM, |element| {
            element
                .string(NFTA_EXPR_NAME, name)
                .nest(NFTA_EXPR_DATA, data)
        }))
    }

    pub fn load(self, register: u32, field: Field) -> Self {
        self.add("payload", |data| {
            data.be32(1, REGISTER_BASE + register)
                .be32(2, field.0)
                .be32(3, field.1)
                .be32(4, field.2)
        })
    }

    pub fn meta(self, register: u32, key: Meta) -> Self {
        self.add("meta", |data| {
            data.be32(1, REGISTER_BASE + register).be32(2, key as u32)
        })
    }

    pub fn connection(self, register: u32, key: Connection) -> Self {
        self.add("ct", |data| {
            data.be32(1, REGISTER_BASE + register).be32(2, key as u32)
        })
    }

    /// Matches packets in this direction.
    pub fn direction(self, direction: Direction) -> Self {
        const DIRECTION: u32 = 1;
        self.add("ct", |data| data.be32(1, REGISTER_BASE).be32(2, DIRECTION))
            .equals(0, &[direction as u8])
    }

    /// Writes a register into the connection's mark.
    pub fn set_mark(self, register: u32) -> Self {
        self.add("ct", |data| {
            data.be32(2, Connection::Mark as u32)
                .be32(4, REGISTER_BASE + register)
        })
    }

    /// Loads the connection's original destination address.
    pub fn original_destination(self, register: u32) -> Self {
        const DESTINATION: u32 = 20;
        self.load_original_tuple(register, DESTINATION)
    }

    /// Loads the connection's original destination port.
    pub fn original_port(self, register: u32) -> Self {
        const DESTINATION_PORT: u32 = 12;
        self.load_original_tuple(register, DESTINATION_PORT)
    }

    fn load_original_tuple(self, register: u32, key: u32) -> Self {
        self.add("ct", |data| {
            data.be32(1, REGISTER_BASE + register)
                .be32(2, key)
                .u8(3, Direction::FromClient as u8)
        })
    }

    /// Matches if the register starts with these bytes.
    pub fn equals(self, register: u32, bytes: &[u8]) -> Self {
        self.compare(register, 0, bytes)
    }

    /// Matches if the register does not start with these bytes.
    pub fn not_equals(self, register: u32, bytes: &[u8]) -> Self {
        self.compare(register, 1, bytes)
    }

    fn compare(self, register: u32, operator: u32, bytes: &[u8]) -> Self {
        self.add("cmp", |data| {
            data.be32(1, REGISTER_BASE + register)
                .be32(2, operator)
                .nest(3, |value| value.attribute(NFTA_DATA_VALUE, bytes))
        })
    }

    /// Applies a bit mask to a register.
    pub fn mask(self, register: u32, mask: &[u8]) -> Self {
        let length = u32::try_from(mask.len()).expect("masks are short");
        self.add("bitwise", |data| {
            data.be32(1, REGISTER_BASE + register)
                .be32(2, REGISTER_BASE + register)
                .be32(3, length)
                .nest(4, |value| value.attribute(NFTA_DATA_VALUE, mask))
                .nest(5, |value| {
                    value.attribute(NFTA_DATA_VALUE, &vec![0; mask.len()])
                })
        })
    }

    /// Matches if the address in the registers is in the subnet.
    pub fn in_subnet<A: Address>(self, register: u32, subnet: Cidr<A>) -> Self {
        let bits = u128::MAX.checked_shl(128 - u32::from(subnet.prefix_length));
        let mask = &bits.unwrap_or(0).to_be_bytes()[..usize::from(A::BITS / 8)];
        let address = octets(subnet.address);
        let network: Vec<u8> = address.iter().zip(mask).map(|(a, m)| a & m).collect();
        self.mask(register, mask).equals(register, &network)
    }

    /// Matches packets destined for a local address.
    pub fn to_local_address(self) -> Self {
        const TYPE: u32 = 3;
        const BY_DESTINATION: u32 = 2;
        self.add("fib", |data| {
            data.be32(1, REGISTER_BASE)
                .be32(2, TYPE)
                .be32(3, BY_DESTINATION)
        })
        .equals(0, &ADDRESS_LOCAL.to_ne_bytes())
    }

    /// Loads the name of the device on the route back to the packet's source into the first four
    /// registers. The rule continues only if there is such a route.
    pub fn reverse_path_device(self) -> Self {
        const DEVICE_NAME: u32 = 2;
        const BY_SOURCE: u32 = 1;
        self.add("fib", |data| {
            data.be32(1, REGISTER_BASE)
                .be32(2, DEVICE_NAME)
                .be32(3, BY_SOURCE)
        })
    }

    /// Loads the protocol and the destination port into the first two registers.
    pub fn protocol_and_port(self) -> Self {
        self.meta(0, Meta::Protocol).load(1, DESTINATION_PORT)
    }

    /// Loads a round-robin counter that cycles from 0 to `modulus - 1`.
    pub fn count(self, register: u32, modulus: u32) -> Self {
        const INCREMENTAL: u32 = 0;
        self.add("numgen", |data| {
            data.be32(1, REGISTER_BASE + register)
                .be32(2, modulus)
                .be32(3, INCREMENTAL)
        })
    }

    /// Matches if the set contains the value in the registers.
    pub fn in_set(self, set: &str, register: u32) -> Self {
        self.add("lookup", |data| {
            data.string(1, set).be32(2, REGISTER_BASE + register)
        })
    }

    /// Replaces the key in the registers with its value in the map. The rule continues only if the
    /// key is found.
    pub fn map(self, set: &str, set_id: Option<u32>, register: u32) -> Self {
        self.add("lookup", |data| {
            let data = data
                .string(1, set)
                .be32(2, REGISTER_BASE + register)
                .be32(3, REGISTER_BASE + register);
            match set_id {
                Some(set_id) => data.be32(4, set_id),
                None => data,
            }
        })
    }

    /// Jumps to the chain that the map associates with the value in the registers.
    pub fn jump_by_map(self, set: &str, register: u32) -> Self {
        self.add("lookup", |data| {
            data.string(1, set)
                .be32(2, REGISTER_BASE + register)
                .be32(3, VERDICT)
        })
    }

    /// Loads constant bytes, starting at `register`.
    pub fn put(self, register: u32, bytes: &[u8]) -> Self {
        self.add("immediate", |data| {
            data.be32(1, REGISTER_BASE + register)
                .nest(2, |value| value.attribute(NFTA_DATA_VALUE, bytes))
        })
    }

    /// Applies destination NAT to the address in the first registers. With `with_port`, the port is
    /// taken from the next register.
    pub fn redirect<A: Address>(self, with_port: bool) -> Self {
        const DESTINATION: u32 = 1;
        self.add("nat", |data| {
            let data = data
                .be32(1, DESTINATION)
                .be32(2, A::FAMILY.into())
                .be32(3, REGISTER_BASE);
            let port = REGISTER_BASE + u32::from(A::BITS / 32);
            if with_port { data.be32(5, port) } else { data }
        })
    }

    /// Matches packets of this protocol.
    pub fn protocol(self, protocol: Protocol) -> Self {
        self.meta(0, Meta::Protocol).equals(0, &[protocol.number()])
    }

    /// Matches the first packet of a TCP connection.
    pub fn tcp_syn(self) -> Self {
        const SYN: u8 = 0x02;
        const SYN_AND_ACK: u8 = 0x12;
        self.protocol(Protocol::Tcp)
            .load(0, TCP_FLAGS)
            .mask(0, &[SYN_AND_ACK])
            .equals(0, &[SYN])
    }

    /// Passes the packet to a queue, or drops it if no process reads the queue.
    pub fn queue(self, number: u16) -> Self {
        self.add("queue", |data| data.attribute(1, &number.to_be_bytes()))
    }

    /// Like `queue`, with the NFQUEUE target of iptables.
    pub fn queue_target(self, number: u16) -> Self {
        let settings = [&number.to_ne_bytes()[..], &[0; 6]].concat();
        self.add("target", |data| {
            data.string(1, "NFQUEUE").be32(2, 0).attribute(3, &settings)
        })
    }

    /// Writes a register to the Ethernet header, which has no checksum to update.
    pub fn set_frame(self, field: Field, register: u32) -> Self {
        self.add("payload", |data| {
            data.be32(2, field.0)
                .be32(3, field.1)
                .be32(4, field.2)
                .be32(5, REGISTER_BASE + register)
        })
    }

    /// Rewrites a port statelessly, without connection tracking.
    pub fn set_port(self, field: Field, protocol: Protocol, port: u16) -> Self {
        const INTERNET_CHECKSUM: u32 = 1;
        let checksum_offset = match protocol {
            Protocol::Tcp => 16,
            Protocol::Udp => 6,
            Protocol::Sctp => unreachable!("SCTP does not use the Internet checksum"),
        };
        self.put(0, &port.to_be_bytes()).add("payload", |data| {
            data.be32(2, field.0)
                .be32(3, field.1)
                .be32(4, field.2)
                .be32(5, REGISTER_BASE)
                .be32(6, INTERNET_CHECKSUM)
                .be32(7, checksum_offset)
        })
    }

    /// Exempts the packet from connection tracking.
    pub fn untracked(self) -> Self {
        self.add("notrack", |data| data)
    }

    /// Rewrites an IPv4 address statelessly, and corrects the checksum of the IP header. With
    /// `with_transport`, it also corrects that of TCP or UDP.
    pub fn set_address(self, field: Field, register: u32, with_transport: bool) -> Self {
        const INTERNET_CHECKSUM: u32 = 1;
        const CHECKSUM_OFFSET: u32 = 10;
        self.add("payload", |data| {
            data.be32(2, field.0)
                .be32(3, field.1)
                .be32(4, field.2)
                .be32(5, REGISTER_BASE + register)
                .be32(6, INTERNET_CHECKSUM)
                .be32(7, CHECKSUM_OFFSET)
                .be32(8, with_transport.into())
        })
    }

    /// Sets the connection's source address to that of the outgoing interface.
    pub fn masquerade(self) -> Self {
        self.add("masq", |data| data)
    }

    /// Clamps the TCP maximum segment size to the path MTU.
    pub fn clamp_mss(self) -> Self {
        const PATH_MSS: u32 = 3;
        const TO_NETWORK_ORDER: u32 = 1;
        self.add("rt", |data| data.be32(1, REGISTER_BASE).be32(2, PATH_MSS))
            .add("byteorder", |data| {
                data.be32(1, REGISTER_BASE)
                    .be32(2, REGISTER_BASE)
                    .be32(3, TO_NETWORK_ORDER)
                    .be32(4, 2)
                    .be32(5, 2)
            })
            .lower_mss()
    }

    /// Lowers the TCP maximum segment size to the value in register 0.
    pub fn lower_mss(self) -> Self {
        const TCP_OPTION: u32 = 1;
        const MAXIMUM_SEGMENT_SIZE: u8 = 2;
        self.add("exthdr", |data| {
            data.u8(2, MAXIMUM_SEGMENT_SIZE)
                .be32(3, 2)
                .be32(4, 2)
                .be32(6, TCP_OPTION)
                .be32(7, REGISTER_BASE)
        })
    }

    /// Loads one byte that is 1 if IPsec will encrypt the packet.
    pub fn load_ipsec_flag(self, register: u32) -> Self {
        const ENCRYPTED: u32 = 4;
        self.add("rt", |data| {
            data.be32(1, REGISTER_BASE + register).be32(2, ENCRYPTED)
        })
    }

    /// Counts the packets that reach this expression.
    pub fn counter(self) -> Self {
        self.add("counter", |data| data)
    }

    /// Counts the packet, drops it and notifies its sender.
    pub fn reject(self, rejection: Rejection) -> Self {
        const PORT_UNREACHABLE: u8 = 1;
        self.counter().add("reject", |data| {
            data.be32(1, rejection as u32).u8(2, PORT_UNREACHABLE)
        })
    }

    /// Ends the chain with a verdict: NF_ACCEPT or NF_DROP.
    pub fn verdict(self, code: i32) -> Self {
        self.add("immediate", |data| {
            data.be32(1, VERDICT).nest(2, |value| {
                value.nest(NFTA_DATA_VERDICT, |verdict| {
                    verdict.attribute(NFTA_VERDICT_CODE, &code.to_be_bytes())
                })
            })
        })
    }
}
