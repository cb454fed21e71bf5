//! The classic BPF instructions that seccomp filters need, and an assembler for them. The assembler
//! emits code backwards, so that every jump target is already known.

use libc::sock_filter;

// Opcodes from <linux/bpf_common.h>.
pub const LOAD: u16 = 0x20; // BPF_LD | BPF_W | BPF_ABS
pub const AND: u16 = 0x54; // BPF_ALU | BPF_AND | BPF_K
pub const JUMP: u16 = 0x05; // BPF_JMP | BPF_JA
pub const JUMP_EQUAL: u16 = 0x15; // BPF_JMP | BPF_JEQ | BPF_K
pub const JUMP_GREATER: u16 = 0x25; // BPF_JMP | BPF_JGT | BPF_K
pub const JUMP_AT_LEAST: u16 = 0x35; // BPF_JMP | BPF_JGE | BPF_K
pub const RETURN: u16 = 0x06; // BPF_RET | BPF_K

/// Field offsets in struct seccomp_data, on little-endian hosts.
pub const NUMBER: u32 = 0;
pub const ARCHITECTURE: u32 = 4;
pub const ARGUMENTS: u32 = 16;

/// The maximum distance of a conditional jump. It is less than the u8 limit, to leave room for
/// trampolines that the jump itself may need.
const JUMP_DISTANCE_MAX: usize = 250;

pub fn plain(code: u16, k: u32) -> sock_filter {
    jump(code, k, 0, 0)
}

pub fn jump(code: u16, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code, jt, jf, k }
}

/// The target of a jump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// A return of this value. If there are several, the nearest one is used.
    Return(u32),
    /// An instruction, by its index from the end of the program.
    At(usize),
}

/// A program under construction, stored last instruction first.
#[derive(Debug, Default)]
pub struct Assembler {
    reversed: Vec<sock_filter>,
    /// For each return value, the index of its most recently emitted return instruction.
    returns: Vec<(u32, usize)>,
}

impl Assembler {
    /// Returns the number of instructions emitted so far.
    pub fn len(&self) -> usize {
        self.reversed.len()
    }

    /// Prepends `code`, which is given in execution order.
    pub fn put(&mut self, code: &[sock_filter]) -> Target {
        self.reversed.extend(code.iter().rev());
        Target::At(self.len() - 1)
    }

    /// Prepends a conditional jump on the accumulator. Both targets must come later in the program.
    pub fn branch(&mut self, code: u16, k: u32, if_true: Target, if_false: Target) -> Target {
        let if_true = self.near(if_true);
        let if_false = self.near(if_false);
        // A trampoline for `no` increases the distance to `yes` by at most one.
        let offset =
            |at: usize| u8::try_from(self.len() - 1 - at).expect("the target was made near");
        let instruction = jump(code, k, offset(if_true), offset(if_false));
        self.put(&[instruction])
    }

    /// Returns an instruction within jump range that is the target or leads to it. Emits a
    /// trampoline or a return if necessary.
    fn near(&mut self, target: Target) -> usize {
        let position = match target {
            Target::At(at) => Some(at),
            Target::Return(value) => {
                let known = self.returns.iter().find(|(known, _)| *known == value);
                known.map(|(_, at)| *at)
            }
        };
        let next_index = self.len();
        match (position, target) {
            (Some(at), _) if next_index - at <= JUMP_DISTANCE_MAX => return at,
            (_, Target::Return(value)) => {
                self.reversed.push(plain(RETURN, value));
                self.returns.retain(|(known, _)| *known != value);
                self.returns.push((value, next_index));
            }
            (_, Target::At(at)) => {
                let offset = u32::try_from(next_index - 1 - at)
                    .expect("code is far below 2^32 instructions");
                self.reversed.push(plain(JUMP, offset));
            }
        }
        next_index
    }

    /// Ensures that the next prepended instruction falls through to the target.
    pub fn fall_into(&mut self, target: Target) {
        if target == Target::At(self.len().wrapping_sub(1)) {
            return;
        }
        match target {
            Target::At(at) => {
                let offset = u32::try_from(self.len() - 1 - at)
                    .expect("code is far below 2^32 instructions");
                self.reversed.push(plain(JUMP, offset));
            }
            Target::Return(value) => self.reversed.push(plain(RETURN, value)),
        }
    }

    /// Returns the program in execution order.
    pub fn finish(mut self) -> Vec<sock_filter> {
        self.reversed.reverse();
        self.reversed
    }
}
