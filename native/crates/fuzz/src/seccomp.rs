//! Fuzzes seccomp profiles: compiles each one, verifies the program as the kernel does, and
//! compares its results with the reference evaluator.

use crate::assert_one_line;
use shoal_protocol::oci::{Seccomp, Syscall, SyscallArg, parse};
use shoal_seccomp::arch::{names, number};
use shoal_seccomp::names::{ACTIONS, OPERATORS};
use shoal_seccomp::oracle::{Call, check, run, verdict};
use shoal_seccomp::{Arch, compile_for};

/// The limits are low because a few rules suffice to expose interactions, and the reference
/// evaluator is slow.
const RULES_MAX: usize = 12;
const NUMBERS_MAX: usize = 40;

/// Parses the input as a JSON profile.
pub fn seccomp_json(bytes: &[u8]) {
    match parse::<Seccomp>("config.json", bytes) {
        Ok(profile) => compare(&profile, &[0, 1, 59, 0x4000_0001, u32::MAX], [0; 6]),
        Err(failure) => assert_one_line(&failure),
    }
}

/// Generates a profile from the input, so that every input yields a valid one.
pub fn seccomp_rules(bytes: &[u8]) {
    let mut input = FuzzInput(bytes);
    let arguments = std::array::from_fn(|_| input.boundary_value());
    let (default_action, default_errno_ret) = input.action();
    let architectures = Arch::ALL
        .iter()
        .filter(|_| input.byte() % 2 == 0)
        .map(|arch| arch.name().to_owned())
        .collect();
    let known_syscalls: Vec<&str> = names().collect();
    let mut profile = Seccomp {
        default_action,
        default_errno_ret,
        architectures,
        listener_path: "/agent".to_owned(),
        ..Seccomp::default()
    };
    let mut numbers = vec![u32::from(input.byte()) * 5, u32::MAX];
    while !input.0.is_empty() && profile.syscalls.len() < RULES_MAX {
        let (action, errno_ret) = input.action();
        let syscall_names: Vec<String> = (0..=input.byte() % 4)
            .map(|_| {
                known_syscalls[usize::from(input.byte()) * 2 % known_syscalls.len()].to_owned()
            })
            .collect();
        for name in &syscall_names {
            let number_on = |arch| number(name, arch);
            numbers.extend(
                Arch::ALL
                    .into_iter()
                    .filter_map(number_on)
                    .flat_map(|number| [number, number + 1]),
            );
        }
        let args = (0..input.byte() % 4)
            .map(|_| {
                let (selector, op) = (input.byte(), input.byte());
                // Often use the call's own argument, or that plus one, to hit the boundaries of
                // comparisons.
                let value = match selector % 3 {
                    0 => input.boundary_value(),
                    1 => arguments[usize::from(selector) % 6],
                    _ => arguments[usize::from(selector) % 6].wrapping_add(1),
                };
                SyscallArg {
                    index: u32::from(selector) % 6,
                    value,
                    value_two: if op % 2 == 0 {
                        arguments[usize::from(selector) % 6]
                    } else {
                        input.boundary_value()
                    },
                    op: OPERATORS[usize::from(op) % OPERATORS.len()].to_owned(),
                }
            })
            .collect();
        profile.syscalls.push(Syscall {
            names: syscall_names,
            action,
            errno_ret,
            args,
        });
    }
    numbers.sort_unstable();
    numbers.dedup();
    let step = numbers.len().div_ceil(NUMBERS_MAX);
    let sampled: Vec<u32> = numbers.into_iter().step_by(step).collect();
    compare(&profile, &sampled, arguments);
}

fn compare(profile: &Seccomp, numbers: &[u32], arguments: [u64; 6]) {
    for native in [Arch::X86_64, Arch::Aarch64] {
        let program = match compile_for(profile, native) {
            Ok(program) => program,
            Err(failure) => return assert_one_line(&failure),
        };
        check(&program.instructions).expect("the kernel would accept the program");
        for arch in [Arch::X86_64, Arch::X86, Arch::Aarch64, Arch::Arm] {
            for number in numbers {
                let call = Call {
                    arch: arch.audit(),
                    number: *number,
                    arguments,
                };
                let (actual, _) = run(&program.instructions, &call);
                assert_eq!(
                    actual,
                    verdict(profile, native, &call),
                    "{call:x?} of {profile:?}"
                );
            }
        }
    }
}

/// A source of random choices. It yields zeros once the input is exhausted.
struct FuzzInput<'a>(&'a [u8]);

impl FuzzInput<'_> {
    fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        *first
    }

    /// Returns a 64-bit number near a 32-bit or 64-bit boundary.
    fn boundary_value(&mut self) -> u64 {
        let (shape, low) = (self.byte(), u64::from(self.byte()));
        match shape % 4 {
            0 => low,
            1 => low << 32 | u64::from(self.byte()),
            2 => u64::MAX - low,
            _ => 0xffff_ffff - low % 2 + low / 2,
        }
    }

    fn action(&mut self) -> (String, Option<u32>) {
        let action = ACTIONS[usize::from(self.byte()) % ACTIONS.len()];
        let errno =
            matches!(action, "SCMP_ACT_ERRNO" | "SCMP_ACT_TRACE").then(|| u32::from(self.byte()));
        (action.to_owned(), errno)
    }
}
