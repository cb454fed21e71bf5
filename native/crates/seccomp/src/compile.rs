//! Compiles a profile to a BPF program. For each architecture, the program does a binary search
//! over ranges of system call numbers that have the same outcome.

use crate::arch::{ARM_PRIVATE, Arch, X32_BIT, multiplexed, numbers};
use crate::bpf_asm::{
    ARCHITECTURE, Assembler, JUMP_AT_LEAST, JUMP_EQUAL, LOAD, NUMBER, RETURN, Target, plain,
};
use crate::conditions;
use crate::names::{Operator, ret};
use crate::profile::{self, Condition, Profile, Rule};
use crate::program::{INSTRUCTIONS_MAX, Program};
use shoal_protocol::Failure;
use shoal_protocol::oci::Seccomp;

const ENOSYS: u32 = 38;
/// The system call number (-1) that a tracer sets to skip a call.
const SKIPPED_SYSCALL: u32 = u32::MAX;

/// Compiles a profile for the native architecture. Unknown system call names are ignored, as the
/// callers of libseccomp do.
pub fn compile(profile: &Seccomp) -> Result<Program, Failure> {
    compile_for(profile, Arch::NATIVE)
}

/// Compiles a profile for a host with architecture `native`, which is always included. A system
/// call from an unlisted architecture kills the calling thread.
pub fn compile_for(profile: &Seccomp, native: Arch) -> Result<Program, Failure> {
    let profile = profile::read(profile, native)?;
    let mut compiler = Compiler {
        default: profile.default,
        code: Assembler::default(),
        blocks: Vec::new(),
    };
    // Emit in reverse, so that the program checks the native architecture first and then the others
    // in profile order.
    let mut next = Target::Return(ret::KILL_THREAD);
    let mut audit_archs: Vec<u32> = profile
        .architectures
        .iter()
        .map(|arch| arch.audit())
        .collect();
    dedup(&mut audit_archs);
    for audit in audit_archs.into_iter().rev() {
        let search = compiler.tree(&ranges(&profile, audit));
        compiler.code.fall_into(search);
        let section = compiler.code.put(&[plain(LOAD, NUMBER)]);
        next = compiler.code.branch(JUMP_EQUAL, audit, section, next);
    }
    compiler.code.put(&[plain(LOAD, ARCHITECTURE)]);
    let instructions = compiler.code.finish();
    if instructions.len() > INSTRUCTIONS_MAX {
        return Err(Failure::invalid(
            "compiling linux.seccomp.syscalls",
            format!(
                "the filter needs {} instructions, but the kernel accepts at most {INSTRUCTIONS_MAX}",
                instructions.len()
            ),
        ));
    }
    Ok(Program {
        instructions,
        flags: profile.flags,
    })
}

/// Removes duplicates, keeping the first occurrence of each value.
fn dedup(audit_archs: &mut Vec<u32>) {
    let mut seen = Vec::new();
    audit_archs.retain(|audit| {
        let new = !seen.contains(audit);
        seen.push(*audit);
        new
    });
}

/// The outcome for a range of system call numbers.
#[derive(Debug, Clone, PartialEq)]
enum Outcome {
    Always(u32),
    /// The action of the first matching alternative, or the default action if none matches.
    When {
        alternatives: Vec<(Vec<Condition>, u32)>,
        is_32_bit: bool,
    },
}

/// A range that starts at this number and ends where the next range starts.
type Range = (u32, Outcome);

/// Returns the ranges for all architectures with this AUDIT_ARCH value. x86_64 and x32 share one
/// value.
fn ranges(profile: &Profile<'_>, audit: u32) -> Vec<Range> {
    let if_listed = |arch: Arch| profile.architectures.contains(&arch).then_some(arch);
    if audit != Arch::X86_64.audit() {
        let arch = profile
            .architectures
            .iter()
            .find(|arch| arch.audit() == audit);
        return arch.map_or_else(Vec::new, |arch| arch_ranges(profile, *arch, 0, None));
    }
    let killed = || vec![(0, Outcome::Always(ret::KILL_THREAD))];
    let mut all = if_listed(Arch::X86_64)
        .map_or_else(killed, |arch| arch_ranges(profile, arch, 0, Some(X32_BIT)));
    let x32 = match if_listed(Arch::X32) {
        Some(arch) => arch_ranges(profile, arch, X32_BIT, None),
        None => vec![
            (X32_BIT, Outcome::Always(ret::KILL_THREAD)),
            // A call that a tracer skipped has the x32 bit set, but is not an x32 call.
            (SKIPPED_SYSCALL, Outcome::Always(profile.default)),
        ],
    };
    for (start, outcome) in x32 {
        append(&mut all, start, outcome);
    }
    all
}

/// A rule applied to one system call: the call number, the rule's position in the profile, the
/// required first argument if the call is multiplexed, and the rule.
type Entry<'a> = (u32, usize, Option<u64>, &'a Rule<'a>);

/// Returns the ranges for one architecture, from number `first` up to but excluding `end`.
fn arch_ranges(profile: &Profile<'_>, arch: Arch, first: u32, end: Option<u32>) -> Vec<Range> {
    let numbers = numbers(arch);
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for (order, rule) in profile.rules.iter().enumerate() {
        for name in rule.names {
            if let Some(&number) = numbers.get(name.as_str()) {
                entries.push((number, order, None, rule));
            }
            if let Some((multiplexer, call)) = multiplexed(arch, name)
                && let Some(&number) = numbers.get(multiplexer)
            {
                entries.push((number, order, Some(call), rule));
            }
        }
    }
    // Keep the profile's order for rules on the same call, because it determines their precedence.
    entries.sort_by_key(|(number, order, ..)| (*number, *order));
    let newest = newest(profile, entries.iter().map(|(number, ..)| *number));
    // A call that is newer than every call in the profile was unknown to the profile's author.
    // Return ENOSYS for it, as runc does, so that programs use a fallback. They would treat EPERM
    // as a real failure.
    let unlisted_outcome = |number: u32| match newest {
        Some(newest) if number > newest => Outcome::Always(ret::ERRNO | ENOSYS),
        _ => Outcome::Always(profile.default),
    };
    let mut all = vec![(first, unlisted_outcome(first))];
    let mut next_start = newest.map(|newest| newest + 1);
    for group in entries.chunk_by(|left, right| left.0 == right.0) {
        let number = group[0].0;
        if let Some(start) = next_start.filter(|start| *start <= number) {
            append(&mut all, start, unlisted_outcome(start));
            next_start = None;
        }
        append(&mut all, number, outcome(profile, arch, group));
        append(&mut all, number + 1, unlisted_outcome(number + 1));
    }
    if let Some(start) = next_start.filter(|start| end.is_none_or(|end| *start < end)) {
        append(&mut all, start, unlisted_outcome(start));
    }
    all
}

/// Returns the highest system call number in the profile, or `None` if newer calls should get the
/// default action instead of ENOSYS.
fn newest(profile: &Profile<'_>, numbers: impl Iterator<Item = u32>) -> Option<u32> {
    if matches!(
        profile.default & ret::ACTION,
        ret::ALLOW | ret::LOG | ret::TRACE
    ) {
        return None;
    }
    // Ignore the ARM-private calls, which have high numbers but are not new.
    numbers
        .filter(|number| *number < ARM_PRIVATE || *number >= X32_BIT)
        .max()
}

fn outcome(profile: &Profile<'_>, arch: Arch, group: &[Entry<'_>]) -> Outcome {
    let mut alternatives = Vec::new();
    for (_, _, call, rule) in group {
        // A rule with the default action has no effect. libseccomp rejects such rules, and its
        // callers skip them.
        if rule.action == profile.default {
            continue;
        }
        match call {
            None if rule.alternatives.is_empty() => return Outcome::Always(rule.action),
            None => alternatives.extend(
                rule.alternatives
                    .iter()
                    .map(|conditions| (conditions.clone(), rule.action)),
            ),
            // The arguments of a multiplexed call are behind a pointer, which a filter cannot
            // follow. A conditional deny rule therefore denies the call entirely, and a conditional
            // allow rule allows nothing. libseccomp would allow the call entirely.
            Some(call) => {
                let allows = rule.action >= ret::TRACE && rule.action < ret::KILL_PROCESS;
                if rule.alternatives.is_empty() || !allows {
                    alternatives.push((vec![equal(0, *call)], rule.action));
                }
            }
        }
    }
    if alternatives.is_empty() {
        return Outcome::Always(profile.default);
    }
    Outcome::When {
        alternatives,
        is_32_bit: arch.is_32_bit(),
    }
}

fn equal(argument: u32, value: u64) -> Condition {
    Condition {
        argument,
        operator: Operator::Equal,
        value,
        second: 0,
    }
}

/// Appends a range. It replaces a previous range with the same start, and is merged with the
/// preceding range if their outcomes are equal.
fn append(all: &mut Vec<Range>, start: u32, outcome: Outcome) {
    if all.last().is_some_and(|(last, _)| *last == start) {
        all.pop();
    }
    if all.last().is_none_or(|(_, before)| *before != outcome) {
        all.push((start, outcome));
    }
}

/// The state of a compilation in progress.
struct Compiler {
    default: u32,
    code: Assembler,
    /// The condition blocks that have already been emitted, so that x86_64 and x32 can share them.
    blocks: Vec<(Outcome, Target)>,
}

impl Compiler {
    /// Emits a binary search over the ranges. The accumulator holds the system call number.
    fn tree(&mut self, ranges: &[Range]) -> Target {
        match ranges {
            [] => Target::Return(self.default),
            [(_, outcome)] => self.leaf(outcome),
            _ => {
                let (below, above) = ranges.split_at(ranges.len() / 2);
                let start = above[0].0;
                let (above, below) = (self.tree(above), self.tree(below));
                self.code.branch(JUMP_AT_LEAST, start, above, below)
            }
        }
    }

    fn leaf(&mut self, outcome: &Outcome) -> Target {
        let (alternatives, is_32_bit) = match outcome {
            Outcome::Always(action) => return Target::Return(*action),
            Outcome::When {
                alternatives,
                is_32_bit,
            } => (alternatives, *is_32_bit),
        };
        if let Some((_, block)) = self.blocks.iter().find(|(existing, _)| existing == outcome) {
            return *block;
        }
        let mut code = Vec::new();
        // Equality tests on the same argument with the same action share their loads. Profiles use
        // such tests for socket families.
        for run in alternatives.chunk_by(same_test) {
            let (conditions, action) = &run[0];
            if run.len() == 1 {
                conditions::alternative(conditions, *action, is_32_bit, &mut code);
                continue;
            }
            let values: Vec<u64> = run.iter().map(|(left, _)| left[0].value).collect();
            for values in values.chunks(conditions::VALUES_MAX) {
                let argument = conditions[0].argument;
                conditions::one_of(argument, values, *action, is_32_bit, &mut code);
            }
        }
        code.push(plain(RETURN, self.default));
        let block = self.code.put(&code);
        self.blocks.push((outcome.clone(), block));
        block
    }
}

/// Returns whether two alternatives differ only in the lower word of the value that one argument
/// must equal.
fn same_test(left: &(Vec<Condition>, u32), right: &(Vec<Condition>, u32)) -> bool {
    match (left.0.as_slice(), right.0.as_slice()) {
        ([first], [second]) => {
            left.1 == right.1
                && first.operator == Operator::Equal
                && second.operator == Operator::Equal
                && first.argument == second.argument
                && first.value >> 32 == second.value >> 32
        }
        _ => false,
    }
}
