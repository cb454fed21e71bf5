//! The supported architectures: their names in seccomp profiles, their kernel identifiers, and
//! their system call tables.

use std::cmp::Ordering;
use std::collections::HashMap;

// A filter that is built for the wrong architecture would kill the process on every system call.
#[cfg(not(all(
    target_endian = "little",
    target_pointer_width = "64",
    any(
        target_arch = "x86_64",
        target_arch = "aarch64",
        target_arch = "riscv64",
        target_arch = "loongarch64"
    )
)))]
compile_error!(
    "shoal-core has seccomp support only for 64-bit little-endian x86_64, aarch64, riscv64 and loongarch64"
);

/// An architecture for which this crate has a system call table. All of them are little-endian.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Arch {
    X86_64,
    X86,
    X32,
    Aarch64,
    Arm,
    Riscv64,
    Loongarch64,
}

/// The bit that marks x32 system calls. The kernel reports the same architecture for x32 and
/// x86_64.
pub const X32_BIT: u32 = 0x4000_0000;
/// The base of the ARM-private system calls, which are numbered far above the others.
pub const ARM_PRIVATE: u32 = 0x000f_0000;

/// The result of looking up an architecture name from a profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listed {
    Supported(Arch),
    /// A valid architecture that no kernel running this binary ever reports.
    Foreign,
}

/// Architectures that a profile may list but that no supported kernel reports.
const FOREIGN: [&str; 16] = [
    "SCMP_ARCH_M68K",
    "SCMP_ARCH_MIPS",
    "SCMP_ARCH_MIPS64",
    "SCMP_ARCH_MIPS64N32",
    "SCMP_ARCH_MIPSEL",
    "SCMP_ARCH_MIPSEL64",
    "SCMP_ARCH_MIPSEL64N32",
    "SCMP_ARCH_PARISC",
    "SCMP_ARCH_PARISC64",
    "SCMP_ARCH_PPC",
    "SCMP_ARCH_PPC64",
    "SCMP_ARCH_PPC64LE",
    "SCMP_ARCH_S390",
    "SCMP_ARCH_S390X",
    "SCMP_ARCH_SH",
    "SCMP_ARCH_SHEB",
];

/// Returns all architecture names that a profile may list, sorted, for `features`.
pub fn known() -> Vec<&'static str> {
    let mut names: Vec<&str> = Arch::ALL
        .map(Arch::name)
        .into_iter()
        .chain(FOREIGN)
        .collect();
    names.sort_unstable();
    names
}

impl Arch {
    /// All architectures, in the column order of the system call table.
    pub const ALL: [Self; 7] = [
        Self::X86_64,
        Self::X86,
        Self::X32,
        Self::Aarch64,
        Self::Arm,
        Self::Riscv64,
        Self::Loongarch64,
    ];

    /// The architecture of this binary.
    pub const NATIVE: Self = if cfg!(target_arch = "aarch64") {
        Self::Aarch64
    } else if cfg!(target_arch = "riscv64") {
        Self::Riscv64
    } else if cfg!(target_arch = "loongarch64") {
        Self::Loongarch64
    } else {
        Self::X86_64
    };

    /// Returns the name that profiles use.
    pub fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "SCMP_ARCH_X86_64",
            Self::X86 => "SCMP_ARCH_X86",
            Self::X32 => "SCMP_ARCH_X32",
            Self::Aarch64 => "SCMP_ARCH_AARCH64",
            Self::Arm => "SCMP_ARCH_ARM",
            Self::Riscv64 => "SCMP_ARCH_RISCV64",
            Self::Loongarch64 => "SCMP_ARCH_LOONGARCH64",
        }
    }

    /// Looks up an architecture by its name in a profile. Returns `None` if the name is unknown.
    pub fn named(name: &str) -> Option<Listed> {
        match Self::ALL.into_iter().find(|arch| arch.name() == name) {
            Some(arch) => Some(Listed::Supported(arch)),
            None if name == "SCMP_ARCH_NATIVE" => Some(Listed::Supported(Self::NATIVE)),
            None if FOREIGN.contains(&name) => Some(Listed::Foreign),
            None => None,
        }
    }

    /// Returns the AUDIT_ARCH_* value (<linux/audit.h>) that the kernel puts in seccomp_data.
    pub fn audit(self) -> u32 {
        match self {
            Self::X86_64 | Self::X32 => 0xc000_003e,
            Self::X86 => 0x4000_0003,
            Self::Aarch64 => 0xc000_00b7,
            Self::Arm => 0x4000_0028,
            Self::Riscv64 => 0xc000_00f3,
            Self::Loongarch64 => 0xc000_0102,
        }
    }

    /// Returns whether system call arguments are 32 bits wide. They are not on x32, where the
    /// kernel reads full registers.
    pub fn is_32_bit(self) -> bool {
        matches!(self, Self::X86 | Self::Arm)
    }
}

/// The system call table, with one sorted line per call that holds its name and numbers. The header
/// comment sorts first. The table is searched as text, because a parsed copy in the zygote would
/// use memory in every monitor.
const TABLE: &str = include_str!("syscalls.txt");

fn find_line(name: &str) -> Option<&'static str> {
    let mut lines = TABLE;
    while !lines.is_empty() {
        let start = lines[..lines.len() / 2].rfind('\n').map_or(0, |at| at + 1);
        let end = lines[start..]
            .find('\n')
            .map_or(lines.len(), |at| start + at);
        let line = &lines[start..end];
        match syscall_name(line).cmp(name) {
            Ordering::Equal => return Some(line),
            Ordering::Less => lines = lines.get(end + 1..).unwrap_or_default(),
            Ordering::Greater => lines = &lines[..start.saturating_sub(1)],
        }
    }
    None
}

fn syscall_name(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

/// Returns the number of a system call on an architecture, or `None` if the call does not exist
/// there. x32 numbers include `X32_BIT`.
pub fn number(name: &str, arch: Arch) -> Option<u32> {
    let number = find_line(name)?.split(' ').nth(1 + arch as usize)?;
    number.parse().ok()
}

/// Returns all system call numbers of an architecture, for bulk lookups.
pub fn numbers(arch: Arch) -> HashMap<&'static str, u32> {
    let lines = TABLE.lines().filter(|line| !line.starts_with('#'));
    lines
        .filter_map(|line| {
            let mut words = line.split(' ');
            let name = words.next()?;
            Some((name, words.nth(arch as usize)?.parse().ok()?))
        })
        .collect()
}

/// Returns the names of all known system calls, sorted.
pub fn names() -> impl Iterator<Item = &'static str> {
    let lines = TABLE.lines().filter(|line| !line.starts_with('#'));
    lines.map(syscall_name)
}

/// If a call is also reachable through socketcall(2) or ipc(2) on x86, returns the name of that
/// multiplexer and the first argument that selects the call.
pub fn multiplexed(arch: Arch, name: &str) -> Option<(&'static str, u64)> {
    if arch != Arch::X86 {
        return None;
    }
    /// The SYS_* calls in <linux/net.h>, numbered from 1.
    const SOCKET: [&str; 20] = [
        "socket",
        "bind",
        "connect",
        "listen",
        "accept",
        "getsockname",
        "getpeername",
        "socketpair",
        "send",
        "recv",
        "sendto",
        "recvfrom",
        "shutdown",
        "setsockopt",
        "getsockopt",
        "sendmsg",
        "recvmsg",
        "accept4",
        "recvmmsg",
        "sendmmsg",
    ];
    /// The call numbers in <linux/ipc.h>.
    const IPC: [(&str, u64); 12] = [
        ("semop", 1),
        ("semget", 2),
        ("semctl", 3),
        ("semtimedop", 4),
        ("msgsnd", 11),
        ("msgrcv", 12),
        ("msgget", 13),
        ("msgctl", 14),
        ("shmat", 21),
        ("shmdt", 22),
        ("shmget", 23),
        ("shmctl", 24),
    ];
    if let Some(at) = SOCKET.iter().position(|known| *known == name) {
        return Some(("socketcall", at as u64 + 1));
    }
    IPC.iter()
        .find(|(known, _)| *known == name)
        .map(|(_, call)| ("ipc", *call))
}

#[cfg(test)]
mod tests;
