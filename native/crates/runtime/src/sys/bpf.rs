//! The bpf(2) commands that cgroup v2 device rules need: loading, attaching, detaching and querying
//! programs.

use super::check;
use super::file::new_fd;
use rustix::process::{Resource, Rlimit, setrlimit};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};

/// Commands, types and flags from <linux/bpf.h>.
const PROG_LOAD: i32 = 5;
const PROG_ATTACH: i32 = 8;
const PROG_DETACH: i32 = 9;
const PROG_GET_FD_BY_ID: i32 = 13;
const PROG_QUERY: i32 = 16;
const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
const CGROUP_DEVICE: u32 = 6;
const ALLOW_MULTI: u32 = 1 << 1;
const REPLACE: u32 = 1 << 2;
/// The maximum number of programs attached to one cgroup (BPF_CGROUP_MAX_PROGS).
const ATTACHED_MAX: usize = 64;

/// A BPF instruction (`struct bpf_insn`).
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instruction {
    pub code: u8,
    /// The destination register in the low four bits, and the source register in the high four
    /// bits.
    pub registers: u8,
    pub offset: i16,
    pub immediate: i32,
}

#[repr(C)]
#[derive(Default)]
struct Load {
    kind: u32,
    count: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    kernel_version: u32,
    flags: u32,
    name: [u8; 16],
}

#[repr(C)]
#[derive(Default)]
struct Attach {
    target: u32,
    program: u32,
    kind: u32,
    flags: u32,
    replaced: u32,
}

#[repr(C)]
#[derive(Default)]
struct Query {
    target: u32,
    kind: u32,
    query_flags: u32,
    attach_flags: u32,
    ids: u64,
    count: u32,
    padding: u32,
}

fn call<T>(command: i32, attributes: &mut T) -> io::Result<libc::c_long> {
    // SAFETY: `attributes` is a plain struct with the command's layout, and is passed with its
    // size. Every caller keeps the buffers that it points to alive during the call.
    check(unsafe {
        libc::syscall(
            libc::SYS_bpf,
            command,
            std::ptr::from_mut(attributes),
            size_of::<T>(),
        )
    })
}

fn raw_fd(fd: BorrowedFd<'_>) -> u32 {
    fd.as_raw_fd().cast_unsigned()
}

/// Loads a device program. On EPERM, retries with RLIMIT_MEMLOCK raised, because kernels before
/// 5.11 charge programs against that limit.
pub fn load_device_program(program: &[Instruction]) -> io::Result<OwnedFd> {
    match load(program) {
        Err(error) if super::has_errno(&error, libc::EPERM) && raise_memory_lock().is_ok() => {
            load(program)
        }
        other => other,
    }
}

fn load(program: &[Instruction]) -> io::Result<OwnedFd> {
    let license = c"Apache-2.0";
    let mut attributes = Load {
        kind: PROG_TYPE_CGROUP_DEVICE,
        count: u32::try_from(program.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        instructions: program.as_ptr() as u64,
        license: license.as_ptr() as u64,
        ..Load::default()
    };
    attributes.name[..13].copy_from_slice(b"shoal_devices");
    new_fd(call(PROG_LOAD, &mut attributes)?)
}

fn raise_memory_lock() -> rustix::io::Result<()> {
    let (current, maximum) = (None, None);
    setrlimit(Resource::Memlock, Rlimit { current, maximum })
}

/// Attaches a device program to a cgroup, either in addition to the existing programs or in place
/// of `replaced`.
pub fn attach_device_program(
    cgroup_fd: BorrowedFd<'_>,
    program: BorrowedFd<'_>,
    replaced: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    call(
        PROG_ATTACH,
        &mut Attach {
            target: raw_fd(cgroup_fd),
            program: raw_fd(program),
            kind: CGROUP_DEVICE,
            flags: ALLOW_MULTI | if replaced.is_some() { REPLACE } else { 0 },
            replaced: replaced.map_or(0, raw_fd),
        },
    )
    .map(drop)
}

/// Detaches a device program from a cgroup.
pub fn detach_device_program(cgroup_fd: BorrowedFd<'_>, program: BorrowedFd<'_>) -> io::Result<()> {
    call(
        PROG_DETACH,
        &mut Attach {
            target: raw_fd(cgroup_fd),
            program: raw_fd(program),
            kind: CGROUP_DEVICE,
            ..Attach::default()
        },
    )
    .map(drop)
}

/// Returns the device programs that are attached directly to a cgroup.
pub fn device_programs(cgroup_fd: BorrowedFd<'_>) -> io::Result<Vec<OwnedFd>> {
    let mut ids = [0u32; ATTACHED_MAX];
    let mut query = Query {
        target: raw_fd(cgroup_fd),
        kind: CGROUP_DEVICE,
        ids: ids.as_mut_ptr() as u64,
        count: ATTACHED_MAX as u32,
        ..Query::default()
    };
    call(PROG_QUERY, &mut query)?;
    let count = usize::try_from(query.count).unwrap_or(0).min(ATTACHED_MAX);
    // The ID is the command's first attribute. The kernel treats the missing ones as 0.
    let open = |id: &mut u32| new_fd(call(PROG_GET_FD_BY_ID, id)?);
    ids[..count].iter_mut().map(open).collect()
}
