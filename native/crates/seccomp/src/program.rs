//! A compiled filter: the instructions as the kernel takes them, and the flags to load it with.

use crate::names;

/// Longest program the kernel takes (BPF_MAXINSNS of <linux/bpf_common.h>).
pub const INSTRUCTIONS_MAX: usize = 4096;

/// The beginning of a program's bytes.
const MAGIC: &[u8; 8] = b"shoalsc1";
const INSTRUCTION_BYTES: usize = 8;

/// One filter, ready to load.
#[derive(Debug, Clone)]
pub struct Program {
    pub instructions: Vec<libc::sock_filter>,
    /// SECCOMP_FILTER_FLAG_*, with NEW_LISTENER when a rule notifies.
    pub flags: u32,
}

impl Program {
    /// Whether loading gives a descriptor that somebody must listen on.
    pub fn notifies(&self) -> bool {
        self.flags & names::NEW_LISTENER != 0
    }

    /// The program as it is kept in a file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &self.flags.to_le_bytes()].concat();
        for one in &self.instructions {
            bytes.extend_from_slice(&one.code.to_le_bytes());
            bytes.extend_from_slice(&[one.jt, one.jf]);
            bytes.extend_from_slice(&one.k.to_le_bytes());
        }
        bytes
    }

    /// The program that `to_bytes` wrote; `None` for anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (flags, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (instructions, rest) = body.as_chunks::<INSTRUCTION_BYTES>();
        let whole = rest.is_empty() && (1..=INSTRUCTIONS_MAX).contains(&instructions.len());
        whole.then(|| Self {
            flags: u32::from_le_bytes(*flags),
            instructions: instructions
                .iter()
                .map(|[a, b, jt, jf, k @ ..]| libc::sock_filter {
                    code: u16::from_le_bytes([*a, *b]),
                    jt: *jt,
                    jf: *jf,
                    k: u32::from_le_bytes(*k),
                })
                .collect(),
        })
    }
}

impl PartialEq for Program {
    fn eq(&self, other: &Self) -> bool {
        let plain = |one: &libc::sock_filter| (one.code, one.jt, one.jf, one.k);
        self.flags == other.flags
            && self.instructions.len() == other.instructions.len()
            && self
                .instructions
                .iter()
                .map(plain)
                .eq(other.instructions.iter().map(plain))
    }
}

impl Eq for Program {}

#[cfg(test)]
mod tests;
