//! Builds netlink requests.

use super::constants::{
    IFLA_NET_NS_FD, NLA_F_NESTED, NLM_F_REQUEST, RT_SCOPE_UNIVERSE, RT_TABLE_MAIN, RTN_UNICAST,
    RTPROT_STATIC,
};
use std::os::fd::{AsRawFd, OwnedFd};

/// The size of `struct nlmsghdr`.
pub const HEADER_BYTES: usize = 16;
/// The alignment of attributes and messages.
const ALIGNMENT: usize = 4;

/// Rounds `length` up to the netlink alignment.
pub fn aligned(length: usize) -> usize {
    length.next_multiple_of(ALIGNMENT)
}

/// A request, consisting of a header, a family-specific fixed struct and attributes. The socket
/// sets the sequence number and the ACK flag when it sends the request.
#[derive(Debug, Clone)]
pub struct Message {
    bytes: Vec<u8>,
}

impl Message {
    /// Creates a request from its `RTM_*` type, `NLM_F_*` flags and fixed struct. `NLM_F_REQUEST`
    /// is added automatically.
    pub fn new(kind: u16, flags: u16, fixed: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(96);
        bytes.extend_from_slice(&0u32.to_ne_bytes());
        bytes.extend_from_slice(&kind.to_ne_bytes());
        bytes.extend_from_slice(&(flags | NLM_F_REQUEST).to_ne_bytes());
        bytes.extend_from_slice(&[0; 8]);
        Self { bytes }.raw(fixed)
    }

    /// Creates a request to a netfilter subsystem for an address family.
    pub fn netfilter(subsystem: u16, kind: u16, flags: u16, family: u8) -> Self {
        Self::new(subsystem << 8 | kind, flags, &netfilter_header(family, 0))
    }

    /// Adds an attribute with these bytes.
    pub fn attribute(mut self, kind: u16, payload: &[u8]) -> Self {
        let length = u16::try_from(4 + payload.len()).expect("attributes are short");
        self.bytes.extend_from_slice(&length.to_ne_bytes());
        self.bytes.extend_from_slice(&kind.to_ne_bytes());
        self.raw(payload)
    }

    /// Adds an attribute of one byte.
    pub fn u8(self, kind: u16, value: u8) -> Self {
        self.attribute(kind, &[value])
    }

    /// Adds a `u32` attribute in host byte order.
    pub fn u32(self, kind: u16, value: u32) -> Self {
        self.attribute(kind, &value.to_ne_bytes())
    }

    /// Adds a `u32` attribute in network byte order.
    pub fn be32(self, kind: u16, value: u32) -> Self {
        self.attribute(kind, &value.to_be_bytes())
    }

    /// Sets the network namespace to place a link in.
    pub fn namespace(self, namespace: &OwnedFd) -> Self {
        self.u32(IFLA_NET_NS_FD, namespace.as_raw_fd().cast_unsigned())
    }

    /// Adds a NUL-terminated string.
    pub fn string(self, kind: u16, value: &str) -> Self {
        let mut bytes = value.as_bytes().to_vec();
        bytes.push(0);
        self.attribute(kind, &bytes)
    }

    /// Adds an attribute whose payload is what `fill` appends.
    pub fn nest(mut self, kind: u16, fill: impl FnOnce(Self) -> Self) -> Self {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 2]);
        self.bytes
            .extend_from_slice(&(kind | NLA_F_NESTED).to_ne_bytes());
        let mut filled = fill(self);
        let length = u16::try_from(filled.bytes.len() - start).expect("attributes are short");
        filled.bytes[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        filled
    }

    /// Appends raw bytes without an attribute header, such as the fixed struct inside
    /// VETH_INFO_PEER.
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.bytes.extend_from_slice(bytes);
        self.bytes.resize(aligned(self.bytes.len()), 0);
        self
    }

    /// Appends the finished request to `out`, with its length, extra flags and sequence number filled in.
    pub fn write(&self, out: &mut Vec<u8>, flags: u16, sequence: u32) {
        let start = out.len();
        out.extend_from_slice(&self.bytes);
        let length = u32::try_from(self.bytes.len()).expect("messages are short");
        let header = &mut out[start..start + HEADER_BYTES];
        let base_flags = u16::from_ne_bytes([header[6], header[7]]);
        header[0..4].copy_from_slice(&length.to_ne_bytes());
        header[6..8].copy_from_slice(&(base_flags | flags).to_ne_bytes());
        header[8..12].copy_from_slice(&sequence.to_ne_bytes());
    }
}

/// Builds a `struct nfgenmsg` from an address family and a resource ID.
pub fn netfilter_header(family: u8, resource: u16) -> [u8; 4] {
    let [high, low] = resource.to_be_bytes();
    [family, 0, high, low]
}

/// Builds a `struct ifinfomsg`. Only the flags whose bits are set in `change` are modified.
pub fn link_header(family: u8, index: u32, flags: u32, change: u32) -> [u8; 16] {
    let mut fixed = [0; 16];
    fixed[0] = family;
    fixed[4..8].copy_from_slice(&index.to_ne_bytes());
    fixed[8..12].copy_from_slice(&flags.to_ne_bytes());
    fixed[12..16].copy_from_slice(&change.to_ne_bytes());
    fixed
}

/// Builds a `struct ifaddrmsg` for an address with global scope.
pub fn address_header(family: u8, prefix_length: u8, index: u32) -> [u8; 8] {
    let [a, b, c, d] = index.to_ne_bytes();
    [family, prefix_length, 0, 0, a, b, c, d]
}

/// Builds a `struct rtmsg` for a route in the main table with global scope.
pub fn route_header(family: u8, prefix_length: u8) -> [u8; 12] {
    let mut fixed = [0; 12];
    fixed[..2].copy_from_slice(&[family, prefix_length]);
    fixed[4..8].copy_from_slice(&[RT_TABLE_MAIN, RTPROT_STATIC, RT_SCOPE_UNIVERSE, RTN_UNICAST]);
    fixed
}

/// Builds a `struct ndmsg` for a neighbor or forwarding entry.
pub fn neighbour_header(family: u8, index: u32, state: u16, flags: u8) -> [u8; 12] {
    let mut fixed = [0; 12];
    fixed[0] = family;
    fixed[4..8].copy_from_slice(&index.to_ne_bytes());
    fixed[8..10].copy_from_slice(&state.to_ne_bytes());
    fixed[10] = flags;
    fixed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::attributes::Attributes;

    #[test]
    fn nested_attributes_round_trip() {
        let message = Message::new(16, 0x400, &link_header(0, 7, 1, 1))
            .string(3, "br0")
            .nest(18, |nest| {
                nest.string(1, "bridge").nest(2, |data| data.u32(5, 0))
            });
        let mut bytes = Vec::new();
        message.write(&mut bytes, 4, 42);
        assert_eq!(
            u32::from_ne_bytes(bytes[0..4].try_into().unwrap()) as usize,
            bytes.len()
        );
        assert_eq!(u16::from_ne_bytes(bytes[6..8].try_into().unwrap()), 0x405);
        assert_eq!(u32::from_ne_bytes(bytes[8..12].try_into().unwrap()), 42);
        let attributes = Attributes::new(&bytes[32..]);
        assert_eq!(attributes.string(3), Some("br0"));
        let info = attributes.nest(18).unwrap();
        assert_eq!(info.string(1), Some("bridge"));
        assert_eq!(info.nest(2).unwrap().u32(5), Some(0));
    }
}
