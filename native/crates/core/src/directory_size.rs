//! Computes the size of a directory as Docker does, by adding the lengths of its files and counting
//! hard links once.

use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags};
use std::collections::HashSet;
use std::path::Path;

/// Returns the total size of the files below `root`. Symlinks are not followed, and what is removed
/// or replaced during the walk is ignored.
pub fn measure(root: &Path) -> u64 {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let Ok(root) = fs::open(root, flags, Mode::empty()) else {
        return 0;
    };
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let mut pending = vec![b".".to_vec()];
    let mut linked_files = HashSet::new();
    let mut bytes = 0u64;
    while let Some(path) = pending.pop() {
        let Ok(directory) = fs::openat2(&root, &path[..], flags, Mode::empty(), resolve) else {
            continue;
        };
        let entries = Dir::read_from(&directory).into_iter().flatten();
        for entry in entries.map_while(Result::ok) {
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }
            let Ok(stat) = fs::statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            match FileType::from_raw_mode(stat.st_mode) {
                FileType::Directory => pending.push([&path[..], b"/", name.to_bytes()].concat()),
                FileType::RegularFile
                    if stat.st_nlink == 1 || linked_files.insert((stat.st_dev, stat.st_ino)) =>
                {
                    bytes = bytes.saturating_add(stat.st_size.unsigned_abs());
                }
                _ => {}
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::measure;
    use std::fs;

    #[test]
    fn hard_links_count_once_and_symlinks_are_not_followed() {
        let base = std::env::temp_dir().join(format!("shoal-size-{}", std::process::id()));
        let root = base.join("root");
        fs::create_dir_all(root.join("a/b")).unwrap();
        fs::write(base.join("outside"), [0; 1000]).unwrap();
        fs::write(root.join("one"), [0; 1]).unwrap();
        fs::write(root.join("a/b/twenty"), [0; 20]).unwrap();
        fs::hard_link(root.join("a/b/twenty"), root.join("again")).unwrap();
        std::os::unix::fs::symlink(&base, root.join("a/up")).unwrap();
        let sizes = [measure(&root), measure(&base.join("missing"))];
        fs::remove_dir_all(&base).unwrap();
        assert_eq!(sizes, [21, 0]);
    }
}
