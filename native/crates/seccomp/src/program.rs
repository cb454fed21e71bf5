//! A compiled filter: its BPF instructions and the flags to load it with.

use crate::names;

/// The maximum number of instructions that the kernel accepts (BPF_MAXINSNS in
/// <linux/bpf_common.h>).
pub const INSTRUCTIONS_MAX: usize = 4096;

/// The magic bytes at the start of a serialized program.
const MAGIC: &[u8; 8] = b"shoalsc1";
const INSTRUCTION_BYTES: usize = 8;

/// A compiled filter that is ready to load.
#[derive(Debug, Clone)]
pub struct Program {
    pub instructions: Vec<libc::sock_filter>,
    /// The SECCOMP_FILTER_FLAG_* bits, including NEW_LISTENER if a rule sends notifications.
    pub flags: u32,
}

impl Program {
    /// Returns whether loading the filter creates a listener, which an agent must serve.
    pub fn notifies(&self) -> bool {
        self.flags & names::NEW_LISTENER != 0
    }

    /// Serializes the program for storage in a file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &self.flags.to_le_bytes()].concat();
        for instruction in &self.instructions {
            bytes.extend_from_slice(&instruction.code.to_le_bytes());
            bytes.extend_from_slice(&[instruction.jt, instruction.jf]);
            bytes.extend_from_slice(&instruction.k.to_le_bytes());
        }
        bytes
    }

    /// Deserializes the output of `to_bytes`. Returns `None` for invalid input.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (flags, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (instructions, rest) = body.as_chunks::<INSTRUCTION_BYTES>();
        let is_valid = rest.is_empty() && (1..=INSTRUCTIONS_MAX).contains(&instructions.len());
        is_valid.then(|| Self {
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
        let fields = |instruction: &libc::sock_filter| {
            (
                instruction.code,
                instruction.jt,
                instruction.jf,
                instruction.k,
            )
        };
        self.flags == other.flags
            && self.instructions.len() == other.instructions.len()
            && self
                .instructions
                .iter()
                .map(fields)
                .eq(other.instructions.iter().map(fields))
    }
}

impl Eq for Program {}

#[cfg(test)]
mod tests;
