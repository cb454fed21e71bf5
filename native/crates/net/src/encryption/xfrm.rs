//! Netlink messages for the kernel's IPsec framework (linux/xfrm.h). A state holds the key for one
//! direction between two nodes. A policy selects the packets that must be encrypted.

use super::keys::{KEY_BYTES, Key};
use crate::netlink::attributes::Attributes;
use crate::netlink::constants as nl;
use crate::netlink::message::Message;
use std::net::Ipv4Addr;

const XFRM_MSG_NEWSA: u16 = 0x10;
const XFRM_MSG_DELSA: u16 = 0x11;
const XFRM_MSG_GETSA: u16 = 0x12;
const XFRM_MSG_NEWPOLICY: u16 = 0x13;
const XFRM_MSG_DELPOLICY: u16 = 0x14;
const XFRM_MSG_GETPOLICY: u16 = 0x15;
/// Adds a policy, or replaces one with the same selector.
const XFRM_MSG_UPDPOLICY: u16 = 0x19;
const XFRMA_TMPL: u16 = 5;
const XFRMA_REPLAY_VAL: u16 = 10;
const XFRMA_SRCADDR: u16 = 13;
const XFRMA_ALG_AEAD: u16 = 18;

const PROTOCOL_ESP: u8 = 50;
const PROTOCOL_UDP: u8 = 17;
/// The request ID that marks Shoal's states and policies: the bytes `shoa`.
pub const SHOAL_REQID: u32 = u32::from_be_bytes(*b"shoa");
const ALGORITHM: &[u8] = b"rfc4106(gcm(aes))";
const ALGORITHM_NAME_BYTES: usize = 64;
/// The length of the integrity check value that follows each packet.
const CHECKSUM_BITS: u32 = 128;
/// The size of an address field, which fits both IPv4 and IPv6.
const ADDRESS_BYTES: usize = 16;
const SELECTOR_BYTES: usize = 56;
const STATE_BYTES: usize = 224;
const POLICY_BYTES: usize = 168;
const TEMPLATE_BYTES: usize = 64;
/// The offsets of the lifetime limits in a state and in a policy. Both start with a selector.
const STATE_LIFETIME_OFFSET: usize = 96;
const POLICY_LIFETIME_OFFSET: usize = SELECTOR_BYTES;

/// The direction of the packets that a policy applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Direction {
    Inbound = 0,
    Outbound = 1,
}

/// An IPsec state: the key for packets from one node to another. The kernel identifies it by
/// destination and `number`, which is the SPI.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    pub from: Ipv4Addr,
    pub to: Ipv4Addr,
    pub number: u32,
    pub key: Key,
}

/// A state read from the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstalledState {
    pub state: State,
    /// The number of packets sent with this state.
    pub sent: u32,
}

/// Builds a fixed-size C struct by writing fields at their offsets.
struct StructBuilder<const N: usize>([u8; N]);

impl<const N: usize> StructBuilder<N> {
    fn new() -> Self {
        Self([0; N])
    }
    fn put(mut self, offset: usize, bytes: &[u8]) -> Self {
        self.0[offset..offset + bytes.len()].copy_from_slice(bytes);
        self
    }
    /// Sets unlimited byte and packet limits. The time limits stay 0, which means no expiry.
    fn unlimited(self, offset: usize) -> Self {
        self.put(offset, &[0xff; 32])
    }
}

/// Adds a state.
pub fn add_state(state: &State) -> Message {
    let header = StructBuilder::<STATE_BYTES>::new()
        .put(56, &state.to.octets())
        .put(72, &state.number.to_be_bytes())
        .put(76, &[PROTOCOL_ESP])
        .put(80, &state.from.octets())
        .unlimited(STATE_LIFETIME_OFFSET)
        .put(208, &SHOAL_REQID.to_ne_bytes())
        .put(212, &u16::from(nl::AF_INET).to_ne_bytes());
    let mut algorithm = ALGORITHM.to_vec();
    algorithm.resize(ALGORITHM_NAME_BYTES, 0);
    let key_bits = u32::try_from(8 * KEY_BYTES).expect("keys are short");
    algorithm.extend_from_slice(&key_bits.to_ne_bytes());
    algorithm.extend_from_slice(&CHECKSUM_BITS.to_ne_bytes());
    algorithm.extend_from_slice(state.key.bytes());
    Message::new(XFRM_MSG_NEWSA, 0, &header.0).attribute(XFRMA_ALG_AEAD, &algorithm)
}

/// Removes a state.
pub fn remove_state(state: &State) -> Message {
    let header = StructBuilder::<24>::new()
        .put(0, &state.to.octets())
        .put(16, &state.number.to_be_bytes())
        .put(20, &u16::from(nl::AF_INET).to_ne_bytes())
        .put(22, &[PROTOCOL_ESP]);
    Message::new(XFRM_MSG_DELSA, 0, &header.0).attribute(XFRMA_SRCADDR, &address(state.from))
}

/// Requires encryption for UDP packets to a port, from any source. Without `replace`, an existing policy is an error.
pub fn put_policy(direction: Direction, port: u16, replace: bool) -> Message {
    const PRIORITY: u32 = 1;
    let header = StructBuilder::<POLICY_BYTES>::new()
        .put(0, &selector(port))
        .unlimited(POLICY_LIFETIME_OFFSET)
        .put(152, &PRIORITY.to_ne_bytes())
        .put(160, &[direction as u8]);
    let template = StructBuilder::<TEMPLATE_BYTES>::new()
        .put(20, &[PROTOCOL_ESP])
        .put(44, &SHOAL_REQID.to_ne_bytes())
        // Allow every algorithm.
        .put(52, &[0xff; 12]);
    let kind = if replace {
        XFRM_MSG_UPDPOLICY
    } else {
        XFRM_MSG_NEWPOLICY
    };
    Message::new(kind, 0, &header.0).attribute(XFRMA_TMPL, &template.0)
}

/// Removes the policy of a port.
pub fn remove_policy(direction: Direction, port: u16) -> Message {
    let header = StructBuilder::<64>::new()
        .put(0, &selector(port))
        .put(60, &[direction as u8]);
    Message::new(XFRM_MSG_DELPOLICY, 0, &header.0)
}

pub fn all_states() -> Message {
    Message::new(XFRM_MSG_GETSA, 0, &[])
}

pub fn all_policies() -> Message {
    Message::new(XFRM_MSG_GETPOLICY, 0, &[])
}

/// Parses a state. Returns `None` if it does not belong to Shoal.
pub fn read_state(body: &[u8]) -> Option<InstalledState> {
    let (header, rest) = body.split_at_checked(STATE_BYTES)?;
    if header[76] != PROTOCOL_ESP || header[208..212] != SHOAL_REQID.to_ne_bytes() {
        return None;
    }
    let attributes = Attributes::new(rest);
    let key_offset = ALGORITHM_NAME_BYTES + 8;
    let key = attributes
        .get(XFRMA_ALG_AEAD)
        .and_then(|bytes| {
            bytes
                .get(key_offset..key_offset + KEY_BYTES)?
                .try_into()
                .ok()
        })
        .unwrap_or([0; KEY_BYTES]);
    Some(InstalledState {
        state: State {
            from: read_address(header, 80)?,
            to: read_address(header, 56)?,
            number: u32::from_be_bytes(header[72..76].try_into().ok()?),
            key: Key::new(key),
        },
        sent: attributes.u32(XFRMA_REPLAY_VAL).unwrap_or(0),
    })
}

/// Parses a policy's direction and port. Returns `None` if it does not belong to Shoal.
pub fn read_policy(body: &[u8]) -> Option<(Direction, u16)> {
    let (header, rest) = body.split_at_checked(POLICY_BYTES)?;
    let template = Attributes::new(rest).get(XFRMA_TMPL)?;
    if template.get(44..48)? != SHOAL_REQID.to_ne_bytes() {
        return None;
    }
    let direction = [Direction::Inbound, Direction::Outbound]
        .into_iter()
        .find(|candidate| *candidate as u8 == header[160])?;
    Some((direction, u16::from_be_bytes([header[32], header[33]])))
}

/// Builds the selector for IPv4 UDP packets to a port.
fn selector(port: u16) -> [u8; SELECTOR_BYTES] {
    StructBuilder::new()
        .put(32, &port.to_be_bytes())
        .put(34, &[0xff; 2])
        .put(40, &u16::from(nl::AF_INET).to_ne_bytes())
        .put(44, &[PROTOCOL_UDP])
        .0
}

fn address(address: Ipv4Addr) -> [u8; ADDRESS_BYTES] {
    StructBuilder::new().put(0, &address.octets()).0
}

fn read_address(bytes: &[u8], offset: usize) -> Option<Ipv4Addr> {
    let octets: [u8; 4] = bytes.get(offset..offset + 4)?.try_into().ok()?;
    Some(octets.into())
}
