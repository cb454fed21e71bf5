//! Derives a key for each direction between two nodes from the swarm's secrets. The secrets
//! themselves never encrypt packets.

use sha2::{Digest, Sha256};
use std::fmt;
use std::net::Ipv4Addr;

/// A 128-bit AES key, followed by the four-byte salt that starts each nonce.
pub const KEY_BYTES: usize = 20;
pub const SECRET_BYTES: usize = 32;
/// How many secrets an SPI can distinguish. A node has at most three at a time.
const SECRET_SLOTS: u32 = 4;

/// A key in the kernel's format. Its `Debug` output omits the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; KEY_BYTES]);

impl Key {
    pub fn new(bytes: [u8; KEY_BYTES]) -> Self {
        Self(bytes)
    }
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
    /// Returns whether the kernel has redacted the key, as it does in lockdown mode.
    pub fn is_redacted(&self) -> bool {
        self.0 == [0; KEY_BYTES]
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Key")
    }
}

/// One of the swarm's secrets, with its number. Its `Debug` output omits the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    pub number: u32,
    bytes: [u8; SECRET_BYTES],
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Secret({})", self.number)
    }
}

impl Secret {
    /// Parses a secret from 64 hexadecimal digits.
    pub fn read(number: u32, text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "secret {number} is not {} hexadecimal digits",
                2 * SECRET_BYTES
            )
        };
        if text.len() != 2 * SECRET_BYTES || !text.is_ascii() {
            return Err(invalid());
        }
        let mut bytes = [0; SECRET_BYTES];
        for (index, byte) in bytes.iter_mut().enumerate() {
            *byte =
                u8::from_str_radix(&text[2 * index..2 * index + 2], 16).map_err(|_| invalid())?;
        }
        Ok(Self { number, bytes })
    }

    /// Derives the key for packets from one node to another. Each direction has its own key, so two
    /// nodes never use the same key and nonce. All hash inputs have fixed lengths, so their
    /// concatenation is unambiguous.
    pub fn key(&self, from: Ipv4Addr, to: Ipv4Addr) -> Key {
        let digest = Sha256::new()
            .chain_update(b"shoal overlay network 1")
            .chain_update(self.bytes)
            .chain_update(from.octets())
            .chain_update(to.octets())
            .finalize();
        let mut key = [0; KEY_BYTES];
        key.copy_from_slice(&digest[..KEY_BYTES]);
        Key(key)
    }

    /// Returns the SPI for packets from a node: 30 bits of its address, which identify the sender,
    /// and two bits of the secret's number.
    pub fn spi(&self, from: Ipv4Addr) -> u32 {
        (from.to_bits() << 2) | (self.number % SECRET_SLOTS)
    }
}
