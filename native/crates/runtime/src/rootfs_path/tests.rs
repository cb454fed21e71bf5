use super::*;
use std::os::unix::fs::{MetadataExt, symlink};

#[test]
fn components_rejects_escaping_paths() {
    assert_eq!(components("x", "//a/./b/").expect("parts"), ["a", "b"]);
    for bad in ["", "a", "/a/../b", "/..", "/a\0"] {
        assert!(components("x", bad).is_err(), "{bad:?}");
    }
}

#[test]
fn make_resolves_symlinks_inside_the_root() {
    let dir = std::env::temp_dir().join(format!("shoal-within-{}", std::process::id()));
    let root_path = dir.join("root");
    // PIDs are reused, so remove anything that an earlier run left behind.
    drop(std::fs::remove_dir_all(&dir));
    std::fs::create_dir_all(root_path.join("real")).expect("dirs");
    std::fs::create_dir_all(dir.join("outside")).expect("dirs");
    symlink(dir.join("outside"), root_path.join("away")).expect("link");
    symlink("../../../../outside", root_path.join("up")).expect("link");
    symlink("/real", root_path.join("inside")).expect("link");
    let root = file::open(
        root_path.to_str().expect("utf-8"),
        libc::O_PATH | libc::O_DIRECTORY,
    )
    .expect("root");
    let root = Dir {
        calls: &sys::Kernel,
        fd: root.as_fd(),
    };
    let parts = |path: &str| components("x", path).expect("parts");
    drop(
        root.make(&parts("/inside/new/deep"), Kind::Directory)
            .expect("through an inner link"),
    );
    assert!(root_path.join("real/new/deep").is_dir());
    // The target of a dangling symlink is created inside the root, and nothing is created outside.
    drop(
        root.make(&parts("/away/x"), Kind::Directory)
            .expect("inside"),
    );
    drop(root.make(&parts("/up/x"), Kind::File).expect("inside"));
    let created = root_path.join("outside/x").metadata().expect("the file");
    assert!(created.is_file());
    assert_eq!(created.mode() & 0o111, 0, "the file is not executable");
    symlink(dir.join("outside/file"), root_path.join("dangling")).expect("link");
    drop(root.make(&parts("/dangling"), Kind::File).expect("inside"));
    symlink("loop-b", root_path.join("loop-a")).expect("link");
    symlink("loop-a", root_path.join("loop-b")).expect("link");
    assert!(root.make(&parts("/loop-a/x"), Kind::Directory).is_err());
    assert_eq!(
        std::fs::read_dir(dir.join("outside"))
            .expect("list")
            .count(),
        0
    );
    let error = root
        .make_real_directory(&parts("/inside"))
        .expect_err("a link");
    assert!(
        sys::has_errno(&error, libc::ELOOP) || sys::has_errno(&error, libc::ENOTDIR),
        "{error}"
    );
    std::fs::remove_dir_all(&dir).expect("clean");
}
