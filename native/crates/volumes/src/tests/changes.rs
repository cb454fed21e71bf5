//! Makes seeded random changes to a tree, as a container could.

use super::fixture::paths;
use rustix::fs::{AtFlags, CWD, FallocateFlags, FileType, Mode, Timespec, Timestamps, XattrFlags};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

/// "a.b" and "a-" sort between "a" and "a/x".
const NAMES: [&[u8]; 7] = [
    b"a",
    b"a.b",
    b"a-",
    b"b\\[x",
    b"new\nline",
    b"caf\xe9",
    b"z",
];
const SIZES: [u64; 8] = [0, 1, 100, 4095, 4096, 4097, 70_000, 5_000_000];
/// An ACL that gives user 7 read access, and the capability CAP_NET_RAW.
const ACL: &[u8] = b"\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x07\0\0\0\x04\0\x04\0\xff\xff\xff\xff\x10\0\x04\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";
const CAPABILITY: &[u8] = b"\x01\0\0\x02\0\x20\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
const XATTRS: [(&str, &[u8]); 6] = [
    ("user.tag", b"x"),
    ("user.tag", b""),
    ("trusted.tag", b"y"),
    ("system.posix_acl_access", ACL),
    ("system.posix_acl_default", ACL),
    ("security.capability", CAPABILITY),
];

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    pub fn bytes(&mut self, length: u64) -> Vec<u8> {
        // The length of the pattern is a prime, so that no two blocks are alike.
        let pattern: Vec<u8> = (0..length.min(4099))
            .map(|_| self.below(256) as u8)
            .collect();
        let mut bytes = pattern.repeat(length.div_ceil(4099) as usize);
        bytes.truncate(length as usize);
        bytes
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> io::Result<T> {
        let index = self.below(items.len().max(1) as u64) as usize;
        items
            .get(index)
            .cloned()
            .ok_or(io::ErrorKind::NotFound.into())
    }
}

/// A shared mapping of a file's first page.
pub struct Mapping(File, usize);

impl Mapping {
    pub fn new(path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(path)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: the kernel chooses the address.
        let address = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                1,
                access,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                0,
            )
        };
        assert_ne!(address, libc::MAP_FAILED);
        Ok(Self(file, address as usize))
    }

    pub fn increment(&self) {
        if self.0.metadata().unwrap().len() > 0 {
            let byte = self.1 as *mut u8;
            // SAFETY: the byte is mapped and within the file, which only this thread truncates.
            unsafe { byte.write_volatile(byte.read_volatile().wrapping_add(1)) };
        }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: nothing uses the mapping any more.
        unsafe { libc::munmap(self.1 as *mut _, 1) };
    }
}

pub struct Changes {
    pub random: Random,
    pub root: PathBuf,
    /// A directory outside the tree, to which symlinks lead.
    pub outside: PathBuf,
    pub mappings: Vec<Mapping>,
}

impl Changes {
    pub fn make_some(&mut self) {
        for _ in 0..self.random.below(12) {
            // Many changes are impossible, such as a link to a name that exists.
            let _ = self.make_one();
        }
    }

    fn make_one(&mut self) -> io::Result<()> {
        let random = &mut self.random;
        let all = paths(&self.root);
        let with = |test: fn(&fs::Metadata) -> bool| -> Vec<_> {
            all.iter()
                .filter(|path| test(&fs::symlink_metadata(path).unwrap()))
                .collect()
        };
        let (any, entry) = (random.pick(&all)?, random.pick(&all[1..]));
        let file = random.pick(&with(fs::Metadata::is_file));
        let open = |path: &PathBuf| File::options().write(true).open(path);
        let new = random
            .pick(&with(fs::Metadata::is_dir))?
            .join(OsStr::from_bytes(random.pick(&NAMES)?));
        let (size, offset) = (random.pick(&SIZES)?, random.pick(&SIZES)?);
        let (xattr, value) = random.pick(&XATTRS)?;
        match random.below(26) {
            0..=3 => File::create_new(new)?.write_all_at(&random.bytes(size), 0)?,
            4 | 5 => fs::create_dir(new)?,
            6 | 7 => {
                let file = open(file?)?;
                let modified = file.metadata()?.modified()?;
                file.write_all_at(&random.bytes(size.min(70_000)), offset)?;
                file.set_modified(modified)?;
            }
            8 => open(file?)?.write_all_at(&vec![0; size as usize], offset)?,
            9 => open(file?)?.set_len(size)?,
            10 => rustix::fs::fallocate(
                open(file?)?,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                offset,
                size,
            )?,
            11 => fs::rename(entry?, new)?,
            12 => {
                rustix::fs::renameat_with(CWD, entry?, CWD, any, rustix::fs::RenameFlags::EXCHANGE)?
            }
            13 => fs::hard_link(entry?, new)?,
            14 => fs::remove_file(entry?)?,
            15 => {
                let path = entry?;
                fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path))?;
                symlink(&self.outside, path)?;
            }
            16 => {
                let file_type =
                    random.pick(&[FileType::Fifo, FileType::Socket, FileType::CharacterDevice])?;
                rustix::fs::mknodat(CWD, new, file_type, Mode::RUSR, rustix::fs::makedev(1, 3))?;
            }
            17 if !any.is_symlink() => fs::set_permissions(
                any,
                fs::Permissions::from_mode(random.below(0o10000) as u32),
            )?,
            18 => lchown(
                any,
                Some(random.below(3) as u32),
                Some(random.below(3) as u32),
            )?,
            19 | 20 => rustix::fs::lsetxattr(any, xattr, value, XattrFlags::empty())?,
            21 => rustix::fs::lremovexattr(any, xattr)?,
            22 => {
                let time = Timespec {
                    tv_sec: size as i64 - 5000,
                    tv_nsec: offset as i64,
                };
                let times = Timestamps {
                    last_access: time,
                    last_modification: time,
                };
                rustix::fs::utimensat(CWD, any, &times, AtFlags::SYMLINK_NOFOLLOW)?;
            }
            23 => self.mappings.push(Mapping::new(file?)?),
            _ => self.mappings.iter().for_each(Mapping::increment),
        }
        Ok(())
    }
}
