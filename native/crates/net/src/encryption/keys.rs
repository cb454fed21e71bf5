//! Keys of single directions between two nodes, derived from the swarm's secrets, which never meet a packet.

use sha2::{Digest, Sha256};
use std::fmt;
use std::net::Ipv4Addr;

/// 128 bits for AES, and the four bytes that begin each of its nonces.
pub const KEY_BYTES: usize = 20;
pub const SECRET_BYTES: usize = 32;
/// Numbers of secrets that a kernel state can tell apart; a node has at most three at once.
const SECRETS_APART: u32 = 4;

/// A key as the kernel takes it. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; KEY_BYTES]);

impl Key {
    pub fn new(bytes: [u8; KEY_BYTES]) -> Self {
        Self(bytes)
    }
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
    /// True where the kernel keeps its keys to itself (lockdown).
    pub fn is_hidden(&self) -> bool {
        self.0 == [0; KEY_BYTES]
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Key")
    }
}

/// One of the swarm's secrets, with its number. It is never printed.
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
    /// Reads its 64 hexadecimal digits.
    pub fn read(number: u32, text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "secret {number} is not {} hexadecimal digits",
                2 * SECRET_BYTES
            )
        };
        if text.len() != 2 * SECRET_BYTES || !text.is_ascii() {
            return Err(wrong());
        }
        let mut bytes = [0; SECRET_BYTES];
        for (at, byte) in bytes.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&text[2 * at..2 * at + 2], 16).map_err(|_| wrong())?;
        }
        Ok(Self { number, bytes })
    }

    /// The key for packets from one node to another: no two directions share one, so no two nodes can use a nonce twice. All parts have fixed lengths.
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

    /// The number (SPI) that packets of a node carry: 30 bits of its address, so that a receiver can tell its peers apart, and two of the secret's number.
    pub fn packet_number(&self, from: Ipv4Addr) -> u32 {
        (from.to_bits() << 2) | (self.number % SECRETS_APART)
    }
}
