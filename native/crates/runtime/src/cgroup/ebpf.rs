//! Compiles device rules to a BPF program for cgroup v2. The kernel runs the program on every
//! device open and mknod.

use super::devices::{ALL_RIGHTS, Kind, MKNOD, READ, Rule, WRITE};
use crate::sys::bpf::{self, Instruction};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

/// The kernel's values for device types and access rights (BPF_DEVCG_* in <linux/bpf.h>).
const BLOCK: i32 = 1;
const CHAR: i32 = 2;
const KERNEL_MKNOD: i32 = 1;
const KERNEL_READ: i32 = 2;
const KERNEL_WRITE: i32 = 4;

/// Opcodes, each combining a class, a source and an operation (<linux/bpf_common.h>,
/// <linux/bpf.h>).
const LOAD_WORD: u8 = 0x61;
const MOVE: u8 = 0xb7;
const MOVE_REGISTER: u8 = 0xbf;
const AND: u8 = 0x57;
const SHIFT_RIGHT: u8 = 0x77;
const JUMP_UNEQUAL: u8 = 0x55;
const JUMP_EQUAL: u8 = 0x15;
const EXIT: u8 = 0x95;

/// Register assignments: the return value, the context (reused as scratch), and the fields of the
/// request.
const VERDICT: u8 = 0;
const CONTEXT: u8 = 1;
const SCRATCH: u8 = 1;
const KIND: u8 = 2;
/// The requested rights that have not been granted yet.
const RIGHTS: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;

fn instruction(code: u8, destination: u8, from: u8, offset: i16, immediate: i32) -> Instruction {
    Instruction {
        code,
        registers: destination | from << 4,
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

/// Assembles a program that allows a request if, for each requested right, the last matching rule
/// allows it. Rules are evaluated from last to first. A right that no rule matches is denied.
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
            // This rule overrides all earlier ones. Stop here, because the verifier rejects
            // unreachable code.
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
            // The jump skips at most 2 comparisons and 5 instructions, so the offset fits in an
            // i16.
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
        (MKNOD, KERNEL_MKNOD),
    ]
    .into_iter()
    .filter(|(right, _)| rights & right != 0)
    .fold(0, |bits, (_, bit)| bits | bit)
}

/// Returns whether the rules allow all access, in which case no program is needed.
pub fn allows_everything(rules: &[Rule]) -> bool {
    let last_deny = rules.iter().rposition(|rule| !rule.allow);
    let last_allow_all = rules
        .iter()
        .rposition(|rule| rule.allow && rule.devices.is_none() && rule.rights == ALL_RIGHTS);
    last_allow_all > last_deny
}

/// Attaches the device program to a cgroup and detaches all other device programs, including any
/// that were attached manually.
pub fn install(cgroup_fd: BorrowedFd<'_>, rules: &[Rule]) -> io::Result<()> {
    let program = bpf::load_device_program(&assemble(rules))?;
    // Querying requires CAP_BPF, which attaching to one's own cgroup may not. If the query fails,
    // assume that no program is attached.
    let attached = bpf::device_programs(cgroup_fd).unwrap_or_default();
    if let [existing] = &attached[..] {
        match bpf::attach_device_program(cgroup_fd, program.as_fd(), Some(existing.as_fd())) {
            // Kernels before 5.6 cannot replace a program atomically. The fallback below is also
            // safe.
            Err(error) if crate::sys::has_errno(&error, libc::EINVAL) => {}
            other => return other,
        }
    }
    // All attached programs must allow an access. Attaching the new program before detaching the
    // old ones therefore never permits too much.
    bpf::attach_device_program(cgroup_fd, program.as_fd(), None)?;
    for old in attached {
        bpf::detach_device_program(cgroup_fd, old.as_fd())?;
    }
    Ok(())
}

/// Returns whether this process can load device programs.
pub fn available() -> bool {
    bpf::load_device_program(&verdict(true)).is_ok()
}

#[cfg(test)]
mod tests;
