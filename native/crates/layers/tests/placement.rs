//! Tests the placement hint that asks the file system to spread layers across block groups.

mod common;

use common::{Builder, Fixture};
use std::fs;
use std::os::fd::AsRawFd;
use std::path::Path;

/// Returns a directory's inode flags (FS_IOC_GETFLAGS), after applying `set` if given. Returns
/// `None` if the file system does not support them.
fn flags(directory: &Path, set: Option<i32>) -> Option<i32> {
    let file = fs::File::open(directory).unwrap();
    let request = |name, flags: *mut i32| {
        // SAFETY: both requests take a pointer to an int, which outlives the call.
        unsafe { libc::ioctl(file.as_raw_fd(), name, flags) == 0 }
    };
    let mut flags = set.unwrap_or(0);
    if set.is_some() && !request(libc::_IOW::<libc::c_long>(b'f' as u32, 2), &raw mut flags) {
        return None;
    }
    request(libc::_IOR::<libc::c_long>(b'f' as u32, 1), &raw mut flags).then_some(flags)
}

#[test]
fn the_layers_directory_gets_the_topdir_flag_and_keeps_its_other_flags() {
    const TOP_DIRECTORY: i32 = 0x2_0000;
    const NO_DUMP: i32 = 0x40;
    let fixture = Fixture::new();
    let layers = fixture.directory.join("layers");
    let before = flags(&layers, Some(NO_DUMP));
    let other = fixture.directory.join("other");
    fs::create_dir(&other).unwrap();
    let taken = flags(&other, Some(TOP_DIRECTORY));
    fixture.unpack(&Builder::default().file("a", b"a").end());
    let after = flags(&layers, None);
    match (before, taken) {
        // Flags that ext4 sets automatically, such as the extents flag, appear in both values.
        (Some(before), Some(_)) => assert_eq!(after, Some(before | TOP_DIRECTORY)),
        _ => assert_eq!(after, before, "a file system without the attribute"),
    }
}
