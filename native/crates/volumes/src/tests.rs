//! Copies between two directories. The tests need root, because they change owners and create devices.

mod changes;
mod fixture;

use crate::frames::Frame;
use crate::receiver::receive;
use crate::root::Root;
use crate::sender::Mode;
use crate::tree::{Kind, Stamp, measure};
use changes::{Changes, Mapping, Random};
use fixture::{Fixture, OnPause, assert_same, describe, paths};
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

const MIB: u64 = 1 << 20;

macro_rules! require_root {
    () => {
        if !rustix::process::geteuid().is_root() {
            return println!("SKIPPED: copying a volume needs root");
        }
    };
}

/// `SHOAL_TEST_SEED` is the first seed, and `SHOAL_COPY_SEEDS` their number.
fn seeds(default_count: u64) -> std::ops::Range<u64> {
    let read = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let first = read("SHOAL_TEST_SEED").unwrap_or(1);
    first..first + read("SHOAL_COPY_SEEDS").unwrap_or(default_count)
}

/// Alternates random changes with copies that complete, race with further changes or are cut off.
fn check_random_copies(parent: &Path, seed: u64) {
    println!("SHOAL_TEST_SEED={seed}");
    let mut fixture = Fixture::inside(parent);
    let outside = fixture.directory.join("outside");
    fs::create_dir(&outside).unwrap();
    for name in ["a", "z", "secret"] {
        fs::write(outside.join(name), "secret").unwrap();
    }
    let untouched = describe(&outside);
    let (root, mut random) = (fixture.source.clone(), Random(!seed));
    let mut changes = Changes {
        random: Random(seed),
        root,
        outside: outside.clone(),
        mappings: Vec::new(),
    };
    (
        fixture.settings.clone_after,
        fixture.settings.clone_bytes_min,
    ) = (Duration::ZERO, 5000);
    fixture.settings.spool_bytes = 100_000;
    for round in 0..24 {
        changes.make_some();
        if random.below(2) == 0 {
            fixture.settle();
        }
        let mut expected = None;
        match random.below(6) {
            0 => drop(fixture.copy(Mode::Live)),
            1 => {
                let is_done = AtomicBool::new(false);
                thread::scope(|scope| {
                    scope.spawn(|| {
                        (0..30)
                            .take_while(|_| !is_done.load(Relaxed))
                            .for_each(|_| changes.make_some())
                    });
                    fixture.copy(Mode::Live);
                    is_done.store(true, Relaxed);
                });
            }
            2 => {
                let bytes_max = 1 << random.below(20);
                let result = fixture.try_copy(Mode::Live, &mut OnPause(|_| Ok(())), bytes_max);
                assert!(
                    result
                        .err()
                        .is_none_or(|error| error.kind() == io::ErrorKind::ConnectionAborted)
                );
            }
            3 => {
                fixture.copy(Mode::Sealed);
                expected = Some(describe(&fixture.source));
            }
            _ => {
                let mut freezer = OnPause(|is_beginning| {
                    changes.make_some();
                    if is_beginning {
                        expected = Some(describe(&fixture.source));
                    }
                    Ok(())
                });
                fixture
                    .try_copy(Mode::Standby, &mut freezer, u64::MAX)
                    .unwrap();
            }
        }
        let context = format!("in round {round} of SHOAL_TEST_SEED={seed}");
        if let Some(expected) = expected {
            assert_same(&expected, &describe(&fixture.target), &context);
        }
        assert_same(&untouched, &describe(&outside), &context);
        assert!(
            !paths(&fixture.target)
                .iter()
                .any(|path| path.ends_with("secret")),
            "{context}"
        );
    }
}

#[test]
fn a_copy_equals_its_source_after_random_changes() {
    require_root!();
    seeds(4).for_each(|seed| check_random_copies(Path::new("/var/tmp"), seed));
}

/// Mounts a new file system in a mount namespace of this thread, and passes on its path.
fn on_file_system(name: &str, test: impl FnOnce(&Path) + Send) {
    let (fixture, program) = (Fixture::new(), format!("mkfs.{name}"));
    if name != "tmpfs" && Command::new(&program).arg("-V").output().is_err() {
        return println!("SKIPPED: {program} is not installed, so nothing is compared");
    }
    let script = match name {
        "tmpfs" => "mount -t tmpfs tmpfs source".to_owned(),
        _ => format!("truncate -s 1G disk && {program} -q disk && mount -o loop disk source"),
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            // SAFETY: the call takes no pointers.
            assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNS) }, 0);
            run(
                &fixture.directory,
                &format!("mount --make-rprivate / && {script}"),
            );
            test(&fixture.directory.join("source"));
            run(&fixture.directory, "umount source");
        });
    });
}

fn run(directory: &Path, script: &str) {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

#[test]
fn random_changes_are_copied_on_other_file_systems() {
    require_root!();
    for name in ["xfs", "btrfs", "tmpfs"] {
        on_file_system(name, |path| {
            seeds(1).for_each(|seed| check_random_copies(path, seed))
        });
    }
}

#[test]
fn a_btrfs_subvolume_is_copied_as_a_directory() {
    require_root!();
    on_file_system("btrfs", |path| {
        let fixture = Fixture::inside(path);
        let has_subvolumes = || {
            measure(&Root::open(&fixture.source).unwrap())
                .unwrap()
                .has_subvolumes
        };
        assert!(!has_subvolumes());
        // The files of both subvolumes get the same inode number.
        run(
            &fixture.source,
            "for v in a b; do btrfs subvolume create $v; echo $v >$v/f; ln $v/f $v/g; done",
        );
        assert!(has_subvolumes());
        fixture.copy(Mode::Live);
        fixture.copy(Mode::Sealed);
        fixture.assert_equal();
    });
}

#[test]
fn a_cloned_file_is_read_after_the_pause() {
    require_root!();
    on_file_system("xfs", |path| {
        let mut fixture = Fixture::inside(path);
        fixture.settings.clone_after = Duration::ZERO;
        let (file, content) = (fixture.source.join("file"), Random(1).bytes(32 * MIB));
        let mut read_before = 0;
        let mut freezer = OnPause(|is_beginning| {
            if is_beginning {
                fs::write(&file, &content)?;
                read_before = bytes_read_by_thread();
                return Ok(());
            }
            assert!(bytes_read_by_thread() - read_before < MIB);
            fs::write(&file, "later")
        });
        fixture
            .try_copy(Mode::Standby, &mut freezer, u64::MAX)
            .unwrap();
        assert!(fs::read(fixture.target.join("file")).unwrap() == content);
    });
}

fn bytes_read_by_thread() -> u64 {
    let text = fs::read_to_string("/proc/thread-self/io").unwrap();
    text.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[test]
fn a_later_copy_sends_only_what_has_changed() {
    require_root!();
    let fixture = Fixture::new();
    let path = |name| fixture.source.join(name);
    fs::create_dir(path("old")).unwrap();
    fs::write(path("old/table"), Random(1).bytes(16 * MIB)).unwrap();
    assert!(fixture.copy(Mode::Live) > 16 * MIB);
    let file = File::options().write(true).open(path("old/table")).unwrap();
    for offset in [0, 5 * MIB + 1, 16 * MIB] {
        file.write_all_at(b"row", offset).unwrap();
    }
    fs::rename(path("old"), path("new")).unwrap();
    assert!(fixture.copy(Mode::Sealed) < 3 * 4096);
    fixture.assert_equal();
    // A sealed copy keeps no index, so the target now reads its own file.
    assert!(fixture.copy(Mode::Sealed) < 1024);
}

#[test]
fn an_unchanged_file_is_not_read_again() {
    require_root!();
    let fixture = Fixture::new();
    fs::write(fixture.source.join("file"), Random(1).bytes(2 * MIB)).unwrap();
    fixture.settle();
    fixture.copy(Mode::Live);
    let before = bytes_read_by_thread();
    fixture.copy(Mode::Standby);
    assert!(bytes_read_by_thread() - before < MIB);
}

#[test]
fn a_write_to_a_dirty_mapped_page_is_copied() {
    require_root!();
    let check = |parent: &Path| {
        let fixture = Fixture::inside(parent);
        fs::write(fixture.source.join("file"), [1]).unwrap();
        let mapping = Mapping::new(&fixture.source.join("file")).unwrap();
        mapping.increment();
        fixture.settle();
        fixture.copy(Mode::Live);
        mapping.increment();
        fixture.copy(Mode::Sealed);
        assert_eq!(
            fs::read(fixture.target.join("file")).unwrap(),
            [3],
            "{parent:?}"
        );
    };
    check(Path::new("/var/tmp"));
    for name in ["xfs", "btrfs", "tmpfs"] {
        on_file_system(name, check);
    }
}

#[test]
fn the_end_of_a_long_write_is_copied() {
    require_root!();
    let check = |parent: &Path| {
        let fixture = Fixture::inside(parent);
        let file = File::create(fixture.source.join("file")).unwrap();
        let block = Random(1).bytes(MIB);
        thread::scope(|scope| {
            // This is one system call, which sets the ctime only when it begins.
            scope.spawn(|| rustix::io::writev(&file, &[IoSlice::new(&block); 128]).unwrap());
            while file.metadata().unwrap().len() == 0 {
                thread::yield_now();
            }
            fixture.settle();
            fixture.copy(Mode::Live);
        });
        fixture.copy(Mode::Sealed);
        let copy = fs::metadata(fixture.target.join("file")).unwrap();
        assert_eq!(copy.len(), 128 * MIB, "{parent:?}");
    };
    check(Path::new("/var/tmp"));
    for name in ["xfs", "btrfs"] {
        on_file_system(name, check);
    }
}

#[test]
fn holes_stay_holes_and_are_not_read() {
    require_root!();
    let fixture = Fixture::new();
    let file = File::create(fixture.source.join("sparse")).unwrap();
    file.write_all_at(&Random(1).bytes(4 * MIB), 0).unwrap();
    file.write_all_at(b"end", 1 << 40).unwrap();
    fixture.copy(Mode::Live);
    file.write_all_at(&vec![0; 4 * MIB as usize], 0).unwrap();
    fixture.copy(Mode::Sealed);
    let (copy, mut end) = (File::open(fixture.target.join("sparse")).unwrap(), [0; 3]);
    copy.read_exact_at(&mut end, 1 << 40).unwrap();
    assert_eq!(&end, b"end");
    assert!(copy.metadata().unwrap().blocks() * 512 < MIB);
}

#[test]
fn a_change_to_the_copy_or_a_damaged_index_is_repaired() {
    require_root!();
    let fixture = Fixture::new();
    fs::write(fixture.source.join("file"), "right").unwrap();
    for script in [
        "echo wrong >file; mkdir extra",
        "truncate -s 70 ../index; echo wrong >file",
    ] {
        fixture.settle();
        fixture.copy(Mode::Live);
        fixture.settle();
        run(&fixture.target, script);
        fixture.copy(Mode::Sealed);
        fixture.assert_equal();
    }
}

#[test]
fn a_pause_that_ends_early_fails_the_copy() {
    require_root!();
    let mut freezer = OnPause(|is_beginning: bool| {
        is_beginning
            .then_some(())
            .ok_or(io::Error::other("too long"))
    });
    let error = Fixture::new()
        .try_copy(Mode::Standby, &mut freezer, u64::MAX)
        .unwrap_err();
    assert_eq!(error.to_string(), "on the source node: too long");
}

#[test]
fn no_frame_reaches_a_file_outside_the_copy() {
    require_root!();
    let fixture = Fixture::new();
    fs::write(fixture.source.join("file"), "data").unwrap();
    std::os::unix::fs::symlink(&fixture.source, fixture.target.join("link")).unwrap();
    std::os::unix::fs::symlink(fixture.source.join("file"), fixture.target.join("direct")).unwrap();
    let untouched = describe(&fixture.source);
    let absolute = fixture
        .source
        .join("file")
        .into_os_string()
        .into_encoded_bytes();
    let mut frames = vec![Frame::Open {
        path: b"direct",
        size: 0,
        shift: 12,
    }];
    for path in [
        &b"link/file"[..],
        b"../../source/_data/file",
        &absolute,
        b"..",
    ] {
        frames.extend([
            Frame::Open {
                path,
                size: 0,
                shift: 12,
            },
            Frame::Remove {
                path,
                is_directory: false,
            },
            Frame::Stash { path, slot: 0 },
            Frame::Create {
                path,
                kind: Kind::File,
            },
            Frame::Link {
                path: b"stolen",
                existing: path,
            },
            Frame::Finish {
                path,
                stamp: Stamp::default(),
                metadata: None,
            },
        ]);
    }
    for frame in frames {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        let error = receive(
            fixture.target.parent().unwrap(),
            &bytes[..],
            io::sink(),
            |_| {},
        )
        .unwrap_err();
        assert_ne!(error.kind(), io::ErrorKind::ConnectionAborted, "{frame:?}");
        assert_same(
            &untouched,
            &describe(&fixture.source),
            &format!("{frame:?}"),
        );
    }
}
