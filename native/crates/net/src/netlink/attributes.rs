//! Parses the attributes of a netlink message. A truncated attribute is treated as absent.

use super::constants::NLA_TYPE_MASK;
use super::message::aligned;
use std::net::Ipv4Addr;

/// A sequence of encoded attributes.
#[derive(Debug, Clone, Copy)]
pub struct Attributes<'a> {
    bytes: &'a [u8],
}

impl<'a> Attributes<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Iterates over the types and payloads, stopping at the first incomplete attribute.
    pub fn iter(self) -> impl Iterator<Item = (u16, &'a [u8])> {
        let mut rest = self.bytes;
        std::iter::from_fn(move || {
            let [a, b, c, d] = *rest.first_chunk()?;
            let length = usize::from(u16::from_ne_bytes([a, b]));
            let payload = rest.get(4..length)?;
            rest = rest.get(aligned(length)..).unwrap_or(&[]);
            Some((u16::from_ne_bytes([c, d]) & NLA_TYPE_MASK, payload))
        })
    }

    /// Returns the payload of the first attribute of this type.
    pub fn get(self, kind: u16) -> Option<&'a [u8]> {
        self.iter()
            .find(|(found, _)| *found == kind)
            .map(|(_, payload)| payload)
    }

    pub fn nest(self, kind: u16) -> Option<Attributes<'a>> {
        self.get(kind).map(Attributes::new)
    }

    /// Reads a NUL-terminated string.
    pub fn string(self, kind: u16) -> Option<&'a str> {
        std::str::from_utf8(self.get(kind)?.split(|byte| *byte == 0).next()?).ok()
    }

    pub fn u8(self, kind: u16) -> Option<u8> {
        self.get(kind)?.first().copied()
    }

    pub fn u32(self, kind: u16) -> Option<u32> {
        Some(u32::from_ne_bytes(*self.get(kind)?.first_chunk()?))
    }

    /// Reads a `u16` in network byte order.
    pub fn be16(self, kind: u16) -> Option<u16> {
        Some(u16::from_be_bytes(*self.get(kind)?.first_chunk()?))
    }

    pub fn ipv4(self, kind: u16) -> Option<Ipv4Addr> {
        let bytes: [u8; 4] = self.get(kind)?.try_into().ok()?;
        Some(Ipv4Addr::from(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_attributes_are_absent() {
        for bytes in [
            &[][..],
            &[1, 0, 0],
            &[3, 0, 1, 0],
            &[12, 0, 1, 0, 9, 9, 9, 9],
            &[0, 0, 0, 0, 0, 0, 0, 0],
        ] {
            assert_eq!(Attributes::new(bytes).get(1), None, "{bytes:?}");
        }
        assert_eq!(
            Attributes::new(&[6, 0, 1, 0x80, 7, 8]).get(1),
            Some(&[7, 8][..])
        );
    }
}
