//! Device rules as a BPF program, for control groups v2: assembled by hand, run by the kernel at every open and mknod.

use super::devices::{EVERY_RIGHT, Kind, MAKE, READ, Rule, WRITE};
use crate::sys::bpf::{self, Instruction};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

/// The kernel's numbers of kinds and rights (<linux/bpf.h>, BPF_DEVCG_*).
const BLOCK: i32 = 1;
const CHAR: i32 = 2;
const KERNEL_MAKE: i32 = 1;
const KERNEL_READ: i32 = 2;
const KERNEL_WRITE: i32 = 4;

/// Operations: class, source and action (<linux/bpf_common.h>, <linux/bpf.h>).
const LOAD_WORD: u8 = 0x61;
const MOVE: u8 = 0xb7;
const MOVE_REGISTER: u8 = 0xbf;
const AND: u8 = 0x57;
const SHIFT_RIGHT: u8 = 0x77;
const JUMP_UNEQUAL: u8 = 0x55;
const JUMP_EQUAL: u8 = 0x15;
const EXIT: u8 = 0x95;

/// Registers: the verdict, the context (then scratch), and what the program keeps.
const VERDICT: u8 = 0;
const CONTEXT: u8 = 1;
const SCRATCH: u8 = 1;
const KIND: u8 = 2;
/// The rights that are asked for and not yet given.
const RIGHTS: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;

fn instruction(code: u8, to: u8, from: u8, offset: i16, immediate: i32) -> Instruction {
    Instruction {
        code,
        registers: to | from << 4,
        offset,
        immediate,
    }
}

fn verdict(allow: bool) -> [Instruction; 2] {
    [
        instruction(MOVE, VERDICT, 0, 0, allow.into()),
        instruction(EXIT, 0, 0, 0, 0),
    ]
}

/// The program that allows a request when, for each right in it, the last rule that speaks of it allows. Rules are looked
/// at from the last to the first; what none speaks of is denied.
pub fn assemble(rules: &[Rule]) -> Vec<Instruction> {
    // struct bpf_cgroup_dev_ctx: access_type (rights << 16 | kind), major, minor.
    let mut program = vec![
        instruction(LOAD_WORD, KIND, CONTEXT, 0, 0),
        instruction(LOAD_WORD, MAJOR, CONTEXT, 4, 0),
        instruction(LOAD_WORD, MINOR, CONTEXT, 8, 0),
        instruction(MOVE_REGISTER, RIGHTS, KIND, 0, 0),
        instruction(SHIFT_RIGHT, RIGHTS, 0, 0, 16),
        instruction(AND, KIND, 0, 0, 0xffff),
    ];
    for rule in rules.iter().rev() {
        let Some(devices) = rule.devices else {
            // Nothing before this one matters, and the kernel refuses what can never run.
            program.extend(verdict(rule.allow));
            return program;
        };
        let mut block = Vec::new();
        if rule.allow {
            block.push(instruction(AND, RIGHTS, 0, 0, !rights(rule.rights)));
            block.push(instruction(JUMP_UNEQUAL, RIGHTS, 0, 2, 0));
        } else {
            block.push(instruction(MOVE_REGISTER, SCRATCH, RIGHTS, 0, 0));
            block.push(instruction(AND, SCRATCH, 0, 0, rights(rule.rights)));
            block.push(instruction(JUMP_EQUAL, SCRATCH, 0, 2, 0));
        }
        block.extend(verdict(rule.allow));
        let kind = match devices.kind {
            Kind::Block => BLOCK,
            Kind::Char => CHAR,
        };
        let tests: Vec<(u8, i32)> = [
            Some((KIND, kind)),
            devices.major.map(|number| (MAJOR, number.cast_signed())),
            devices.minor.map(|number| (MINOR, number.cast_signed())),
        ]
        .into_iter()
        .flatten()
        .collect();
        for (index, (register, value)) in tests.iter().enumerate() {
            // At most 2 tests and 5 instructions are skipped.
            let skipped = (tests.len() - index - 1 + block.len()) as i16;
            program.push(instruction(JUMP_UNEQUAL, *register, 0, skipped, *value));
        }
        program.extend(block);
    }
    program.extend(verdict(false));
    program
}

fn rights(rights: u8) -> i32 {
    [
        (READ, KERNEL_READ),
        (WRITE, KERNEL_WRITE),
        (MAKE, KERNEL_MAKE),
    ]
    .into_iter()
    .filter(|(right, _)| rights & right != 0)
    .fold(0, |bits, (_, bit)| bits | bit)
}

/// Whether the rules forbid nothing, so that no program is needed.
pub fn allows_everything(rules: &[Rule]) -> bool {
    let last = rules.iter().rposition(|rule| !rule.allow);
    let open = rules
        .iter()
        .rposition(|rule| rule.allow && rule.devices.is_none() && rule.rights == EVERY_RIGHT);
    open > last
}

/// Puts the program in the place of the one the group has, or on a group that has none. Others that were attached by
/// hand stay only until the next change: after it the group has this one alone.
pub fn install(group: BorrowedFd<'_>, rules: &[Rule]) -> io::Result<()> {
    let program = bpf::load_device_program(&assemble(rules))?;
    // Asking needs a right (CAP_BPF) that attaching in a group of one's own may not: then nothing of ours is known there.
    let held = bpf::device_programs(group).unwrap_or_default();
    if let [one] = &held[..] {
        match bpf::attach_device_program(group, program.as_fd(), Some(one.as_fd())) {
            // Kernels before 5.6 cannot replace; the order below is closed on its own.
            Err(error) if crate::sys::is(&error, libc::EINVAL) => {}
            other => return other,
        }
    }
    // Every attached program must allow: with the new one before the old ones go, nothing is ever open that must not be.
    bpf::attach_device_program(group, program.as_fd(), None)?;
    for old in held {
        bpf::detach_device_program(group, old.as_fd())?;
    }
    Ok(())
}

/// Whether this process may load device programs.
pub fn available() -> bool {
    bpf::load_device_program(&verdict(true)).is_ok()
}

#[cfg(test)]
mod tests;
