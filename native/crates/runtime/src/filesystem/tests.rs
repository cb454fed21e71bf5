//! Checks the exact system calls for typical and hostile configurations. The tests use a fake
//! kernel and need no privileges.

mod detached;

use super::*;
use crate::root::RootSource;
use crate::sys::tests::recording::{Entry, Recording};
use serde_json::{Value, json};
use shoal_protocol::oci::Spec;

const ALL: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWCGROUP;

fn plan(spec: Value, namespace_flags: i32) -> Result<FilesystemPlan, Failure> {
    let spec: Spec = serde_json::from_value(spec).expect("a configuration");
    FilesystemPlan::new(
        &spec,
        RootSource::Directory("/r".into()),
        namespace_flags.cast_unsigned().into(),
    )
}

/// Builds the filesystem against the fake kernel. Returns the recorded calls and the result.
fn build(
    fake: &Recording,
    spec: Value,
    namespace_flags: i32,
    context: &MountContext,
) -> (Vec<String>, Result<(), Failure>) {
    let plan = plan(spec, namespace_flags).expect("a plan");
    let act = || -> Result<(), Failure> {
        let mut files = Filesystem::begin(fake, &plan, context, plan.sources(fake)?, None)?;
        files.mount_all(&mut || Ok(()), &mut || Ok(None), false)?;
        files.finish(&mut || Ok(None))?;
        files.enter(false)
    };
    let done = act();
    (fake.lines(), done)
}

fn built(fake: &Recording, spec: Value) -> Vec<String> {
    let (lines, done) = build(fake, spec, ALL, &MountContext::default());
    done.expect("built");
    lines
}

fn refused(fake: &Recording, spec: Value) -> (Vec<String>, Failure) {
    let (lines, done) = build(fake, spec, ALL, &MountContext::default());
    (lines, done.expect_err("refused"))
}

fn position(lines: &[String], line: &str) -> usize {
    lines
        .iter()
        .position(|known| known == line)
        .unwrap_or_else(|| panic!("{line:?} is not in {lines:#?}"))
}

/// Asserts that the expected lines appear in order, possibly with other lines between them.
fn expect_order(lines: &[String], wanted: &[&str]) {
    let places: Vec<usize> = wanted.iter().map(|line| position(lines, line)).collect();
    assert!(places.is_sorted(), "{wanted:?} in {lines:#?}");
}

const DIR: Entry = Entry::Dir;

fn usual() -> Value {
    json!({
        "root": {"path": "r", "readonly": true},
        "process": {"cwd": "/work"},
        "mounts": [
            {"destination": "/proc", "type": "proc", "source": "proc", "options": ["nosuid", "noexec", "nodev"]},
            {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["nosuid", "strictatime", "mode=755", "size=65536k"]},
            {"destination": "/dev/pts", "type": "devpts", "source": "devpts", "options": ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]},
            {"destination": "/sys", "type": "sysfs", "source": "sysfs", "options": ["nosuid", "noexec", "nodev", "ro"]},
            {"destination": "/etc/hosts", "type": "bind", "source": "/srv/hosts", "options": ["rbind", "rprivate", "ro"]}
        ],
        "linux": {
            "maskedPaths": ["/proc/kcore", "/proc/asound", "/proc/nothere", "/proc//kcore"],
            "readonlyPaths": ["/proc/sys"],
            "sysctl": {"net.ipv4.ip_forward": "1"}
        }
    })
}

#[test]
fn a_typical_container_is_built_in_the_expected_order() {
    let fake = Recording::new(&[
        ("/proc", DIR),
        ("/dev", DIR),
        ("/sys", DIR),
        ("/etc", DIR),
        ("host:/srv/hosts", Entry::File),
        ("host:/proc/kcore", Entry::File),
    ]);
    let lines = built(&fake, usual());
    let wanted = [
        r#"mount "" / "" recursive,private """#,
        "copy host:/r recursive",
        "change / private",
        "attach / to host:/r",
        "new proc nosuid,nodev,noexec",
        "attach new(proc) to /proc",
        "new tmpfs,mode=755,size=65536k nosuid,strictatime",
        "attach new(tmpfs) to /dev",
        "mknod /dev/null 20666 1:3",
        "mknod /dev/zero 20666 1:5",
        "mknod /dev/full 20666 1:7",
        "mknod /dev/random 20666 1:8",
        "mknod /dev/urandom 20666 1:9",
        "mknod /dev/tty 20666 5:0",
        "symlink /dev/fd /proc/self/fd",
        "symlink /dev/stdin /proc/self/fd/0",
        "symlink /dev/stdout /proc/self/fd/1",
        "symlink /dev/stderr /proc/self/fd/2",
        "symlink /dev/ptmx pts/ptmx",
        "symlink /dev/core /proc/kcore",
        "mkdir /dev/pts 755",
        "new devpts,newinstance,ptmxmode=0666,mode=0620,gid=5 nosuid,noexec",
        "attach new(devpts) to /dev/pts",
        "new sysfs ro,nosuid,nodev,noexec",
        "attach new(sysfs) to /sys",
        "copy host:/srv/hosts recursive",
        "create /etc/hosts",
        "change copy(host:/srv/hosts) +ro -nosuid,nodev,noexec,nosymfollow",
        "change copy(host:/srv/hosts) recursive private",
        "attach copy(host:/srv/hosts) to /etc/hosts",
        "mkdir /work 755",
        "new proc nosuid,nodev,noexec",
        r#"write new(proc)/sys/net/ipv4/ip_forward "1""#,
        "copy /proc/sys recursive",
        "change copy(/proc/sys) recursive +ro",
        "attach copy(/proc/sys) to /proc/sys",
        "copy host:/dev/null",
        "change copy(host:/dev/null) +ro private",
        "attach copy(host:/dev/null) to /proc/kcore",
        "new tmpfs,size=0,nr_inodes=1 ro,nosuid,nodev,noexec",
        "attach new(tmpfs) to /proc/asound",
        "change / +ro",
        "chdir /",
        "pivot",
        "unmount .",
        "chdir to /",
    ];
    assert_eq!(lines, wanted);
}

#[test]
fn an_image_with_symlinks_at_kernel_mount_points_is_rejected() {
    for (path, target) in [
        ("/proc", "/etc"),
        ("/dev", "/etc"),
        ("/sys", "etc"),
        ("/dev", "/proc/self/cwd"),
    ] {
        let mut files = vec![("/proc", DIR), ("/dev", DIR), ("/sys", DIR), ("/etc", DIR)];
        files.retain(|(known, _)| *known != path);
        files.push((path, Entry::Link(target)));
        files.push(("host:/srv/hosts", Entry::File));
        let fake = Recording::new(&files);
        let (lines, failure) = refused(&fake, usual());
        assert!(failure.message.contains("symlink"), "{failure}");
        let led = |line: &String| line.contains("/etc") || line.ends_with(&format!(" to {path}"));
        assert!(!lines.iter().any(led), "{lines:#?}");
    }
    // The same applies to a mount under /dev, and when only device nodes are created.
    let link = || Recording::new(&[("/dev", Entry::Link("/etc")), ("/etc", DIR)]);
    let below = json!({"mounts": [{"destination": "/dev/shm", "type": "tmpfs"}]});
    assert!(refused(&link(), below).1.message.contains("symlink"));
    assert!(refused(&link(), json!({})).1.message.contains("symlink"));
    // /sys is checked too, because no later step would detect the symlink.
    let fake = Recording::new(&[("/dev", DIR), ("/sys", Entry::Link("/etc")), ("/etc", DIR)]);
    let below = json!({"mounts": [{"destination": "/sys/fs/own", "type": "tmpfs"}]});
    let (lines, failure) = refused(&fake, below);
    assert!(failure.message.contains("symlink"), "{failure}");
    assert!(
        !lines.iter().any(|line| line.contains("/etc")),
        "{lines:#?}"
    );
}

#[test]
fn a_symlink_in_the_image_cannot_redirect_a_mount_into_proc() {
    let fake = Recording::new(&[
        ("/proc", DIR),
        ("/dev", DIR),
        ("/away", Entry::Link("/proc/sys")),
        ("host:/x", DIR),
    ]);
    let (lines, failure) = refused(
        &fake,
        json!({"mounts": [
            {"destination": "/proc", "type": "proc"},
            {"destination": "/away", "type": "bind", "source": "/x", "options": ["bind"]}
        ]}),
    );
    assert!(
        failure.message.contains("/proc") && failure.operation.contains("/away"),
        "{failure}"
    );
    assert!(
        !lines
            .iter()
            .any(|line| line.starts_with("attach copy(host:/x)"))
    );
    // Files that lxcfs provides are allowed.
    let fake = Recording::new(&[("/proc", DIR), ("/dev", DIR), ("host:/x", Entry::File)]);
    let lines = built(
        &fake,
        json!({"mounts": [
            {"destination": "/proc", "type": "proc"},
            {"destination": "/proc/cpuinfo", "type": "bind", "source": "/x"}
        ]}),
    );
    position(&lines, "attach copy(host:/x) to /proc/cpuinfo");
}

#[test]
fn only_procfs_can_be_mounted_on_proc() {
    let spec = || json!({"mounts": [{"destination": "/proc", "type": "bind", "source": "/x"}]});
    let fake = Recording::new(&[("/proc", DIR), ("/dev", DIR), ("host:/x", DIR)]);
    let (lines, failure) = refused(&fake, spec());
    assert!(failure.message.contains("not of type proc"), "{failure}");
    assert!(!lines.iter().any(|line| line.ends_with("to /proc")));
    let fake = Recording::new(&[("/proc", DIR), ("/dev", DIR), ("host:/proc", DIR)]);
    let spec = json!({"mounts": [{"destination": "/proc", "type": "bind", "source": "/proc", "options": ["rbind"]}]});
    position(&built(&fake, spec), "attach copy(host:/proc) to /proc");
}

#[test]
fn image_symlinks_are_resolved_inside_the_root() {
    let fake = Recording::new(&[
        ("/dev", DIR),
        ("/etc", DIR),
        ("/run", DIR),
        ("/etc/resolv.conf", Entry::Link("../../../run/resolv.conf")),
        ("host:/srv/resolv", Entry::File),
    ]);
    let lines = built(
        &fake,
        json!({"mounts": [{"destination": "/etc/resolv.conf", "type": "bind", "source": "/srv/resolv"}]}),
    );
    expect_order(
        &lines,
        &[
            "create /run/resolv.conf",
            "attach copy(host:/srv/resolv) to /run/resolv.conf",
        ],
    );
}

#[test]
fn a_fake_dev_null_is_not_used_for_masking() {
    let fake = Recording::new(&[
        ("/dev", DIR),
        ("/secret", Entry::File),
        ("host:/dev/null", Entry::Char(1, 8)),
    ]);
    let (lines, failure) = refused(&fake, json!({"linux": {"maskedPaths": ["/secret"]}}));
    assert!(failure.operation.contains("/secret"), "{failure}");
    assert!(!lines.iter().any(|line| line.contains("host:/dev/null")));
}

#[test]
fn later_masks_are_clones_of_the_first_mask() {
    let fake = Recording::new(&[("/dev", DIR), ("/a", DIR), ("/b", DIR)]);
    let lines = built(&fake, json!({"linux": {"maskedPaths": ["/a", "/b"]}}));
    expect_order(
        &lines,
        &[
            "attach new(tmpfs) to /a",
            "copy new(tmpfs)",
            "attach copy(new(tmpfs)) to /b",
        ],
    );
}

#[test]
fn a_prepared_root_is_attached_instead_of_mounting_a_new_one() {
    let fake = Recording::new(&[("/dev", DIR)]);
    let plan = plan(json!({}), ALL).expect("a plan");
    let given = fake.open_tree_path("/r", true).expect("a tree");
    let context = MountContext::default();
    let files = Filesystem::begin(&fake, &plan, &context, MountSources::default(), Some(given));
    drop(files.expect("a root"));
    expect_order(
        &fake.lines(),
        &[
            r#"mount "" / "" recursive,private """#,
            "attach / to host:/r",
        ],
    );
    let made = fake.lines();
    let copies = made.iter().filter(|line| line.starts_with("copy"));
    assert_eq!(copies.count(), 1, "the one that was given: {made:?}");
}

#[test]
fn devices_are_bind_mounted_if_mknod_is_not_permitted() {
    let mut fake = Recording::new(&[
        ("/dev", DIR),
        ("host:/dev/zero", Entry::Char(1, 5)),
        ("host:/dev/full", Entry::Char(1, 7)),
        ("host:/dev/random", Entry::Char(1, 8)),
        ("host:/dev/urandom", Entry::Char(1, 9)),
        ("host:/dev/tty", Entry::Char(5, 0)),
        ("host:/dev/fuse", Entry::Char(10, 230)),
    ]);
    fake.refuse = vec![("mknod", libc::EPERM)];
    let spec = json!({"linux": {"devices": [{"path": "/dev/fuse", "type": "c", "major": 10, "minor": 229}]}});
    let (_, failure) = refused(&fake, spec);
    assert!(
        failure.operation.contains("/dev/fuse"),
        "the host's is another device: {failure}"
    );
    fake.refuse = vec![("mknod", libc::EPERM)];
    let lines = built(&fake, json!({}));
    expect_order(
        &lines,
        &[
            "!mknod /dev/null 20666 1:3",
            "create /dev/null",
            "copy host:/dev/null",
            "attach copy(host:/dev/null) to /dev/null",
        ],
    );
}

#[test]
fn configured_devices_get_their_owners_and_parent_directories() {
    let fake = Recording::new(&[("/dev", DIR)]);
    let lines = built(
        &fake,
        json!({"linux": {"devices": [
            {"path": "/dev/net/tun", "type": "c", "major": 10, "minor": 200, "fileMode": 0o600, "uid": 5, "gid": 6},
            {"path": "/dev/null", "type": "c", "major": 1, "minor": 3, "fileMode": 0o600}
        ]}}),
    );
    expect_order(
        &lines,
        &[
            "mkdir /dev/net 755",
            "mknod /dev/net/tun 20600 10:200",
            "chown /dev/net/tun 5:6",
            "mknod /dev/null 20600 1:3",
            "mknod /dev/zero 20666 1:5",
        ],
    );
    assert!(!lines.contains(&"mknod /dev/null 20666 1:3".to_owned()));
    // A node in the image is accepted only if it is the expected device.
    let image = |device| Recording::new(&[("/dev", DIR), ("/dev/null", device)]);
    built(&image(Entry::Char(1, 3)), json!({}));
    let (_, failure) = refused(&image(Entry::Char(1, 1)), json!({}));
    assert!(failure.operation.contains("/dev/null"), "{failure}");
}

#[test]
fn a_dev_bind_mounted_from_the_host_is_not_modified() {
    let fake = Recording::new(&[("/dev", DIR), ("host:/dev", DIR)]);
    let lines = built(
        &fake,
        json!({"mounts": [{"destination": "/dev", "type": "bind", "source": "/dev", "options": ["rbind"]}]}),
    );
    assert!(
        lines
            .iter()
            .all(|line| !line.starts_with("mknod") && !line.starts_with("symlink")),
        "{lines:#?}"
    );
}

#[test]
fn a_read_only_tmpfs_is_writable_until_setup_ends() {
    let fake = Recording::new(&[("/dev", DIR)]);
    let lines = built(
        &fake,
        json!({"mounts": [
            {"destination": "/dev", "type": "tmpfs", "options": ["ro", "nosuid"]},
            {"destination": "/dev/shm", "type": "tmpfs"}
        ]}),
    );
    expect_order(
        &lines,
        &[
            "new tmpfs,mode=755 nosuid",
            "mknod /dev/null 20666 1:3",
            "mkdir /dev/shm 755",
            "change new(tmpfs) +ro",
            "pivot",
        ],
    );
}

#[test]
fn slave_volumes_stay_slaves_and_a_shared_root_stays_a_peer() {
    let volume = |propagation: &str| json!([{"destination": "/v", "type": "bind", "source": "/x", "options": ["rbind", propagation]}]);
    let image = || Recording::new(&[("/dev", DIR), ("host:/x", DIR)]);
    let lines = built(&image(), json!({"mounts": volume("rslave")}));
    expect_order(
        &lines,
        &[
            r#"mount "" / "" recursive,slave """#,
            "change copy(host:/x) recursive slave",
        ],
    );
    let fake = image();
    let lines = built(
        &fake,
        json!({"mounts": volume("rshared"), "linux": {"rootfsPropagation": "rshared"}}),
    );
    expect_order(
        &lines,
        &[
            r#"mount "" / "" recursive,slave """#,
            "change / private",
            "change copy(host:/x) recursive shared",
            "pivot",
            "unmount .",
            r#"mount "" / "" recursive,shared """#,
        ],
    );
}

#[test]
fn the_container_sees_only_its_own_cgroups() {
    let image = || {
        Recording::new(&[
            ("/dev", DIR),
            ("/sys", DIR),
            ("/sys/fs", DIR),
            ("/sys/fs/cgroup", DIR),
            ("host:/sys/fs/cgroup/cpu,cpuacct/c/a", DIR),
            ("host:/sys/fs/cgroup/a", DIR),
        ])
    };
    let spec = || json!({"mounts": [{"destination": "/sys/fs/cgroup", "type": "cgroup", "options": ["ro", "nosuid"]}]});
    let v1 = MountContext {
        cgroups: Some(vec![("cpu,cpuacct".into(), "cpu,cpuacct".into())]),
        groups: vec!["/sys/fs/cgroup/cpu,cpuacct/c/a".into()],
        ..MountContext::default()
    };
    let (lines, done) = build(&image(), spec(), ALL, &v1);
    done.expect("built");
    expect_order(
        &lines,
        &[
            "new tmpfs,mode=755 nosuid,nodev,noexec",
            "mkdir new(tmpfs)/cpu,cpuacct 755",
            "symlink new(tmpfs)/cpu cpu,cpuacct",
            "new cgroup,cpu,cpuacct ro,nosuid,nodev,noexec",
            "attach new(cgroup) to new(tmpfs)/cpu,cpuacct",
            "change new(tmpfs) recursive +ro,nosuid,nodev,noexec",
        ],
    );
    let without = ALL & !libc::CLONE_NEWCGROUP;
    let (lines, done) = build(&image(), spec(), without, &v1);
    done.expect("built");
    expect_order(
        &lines,
        &[
            "copy host:/sys/fs/cgroup/cpu,cpuacct/c/a recursive",
            "attach copy(host:/sys/fs/cgroup/cpu,cpuacct/c/a) to new(tmpfs)/cpu,cpuacct",
            "change new(tmpfs) recursive +ro,nosuid,nodev,noexec",
        ],
    );
    assert!(!lines.iter().any(|line| line.starts_with("new cgroup")));
    let v2 = MountContext {
        groups: vec!["/sys/fs/cgroup/a".into()],
        ..MountContext::default()
    };
    let (lines, done) = build(&image(), spec(), without, &v2);
    done.expect("built");
    expect_order(
        &lines,
        &[
            "change copy(host:/sys/fs/cgroup/a) recursive +ro,nosuid,nodev,noexec",
            "attach copy(host:/sys/fs/cgroup/a) to /sys/fs/cgroup",
        ],
    );
}

#[test]
fn unusual_filesystems_are_mounted_onto_the_open_mount_point() {
    let fake = Recording::new(&[("/dev", DIR), ("/mnt", DIR), ("/link", Entry::Link("/mnt"))]);
    let lines = built(
        &fake,
        json!({"mounts": [{"destination": "/link", "type": "ext4", "source": "/dev/vdb", "options": ["ro", "sync", "data=journal", "private"]}]}),
    );
    expect_order(
        &lines,
        &[
            r#"mount "/dev/vdb" /mnt "ext4" ro,sync "data=journal""#,
            "change /mnt private",
        ],
    );
}

#[test]
fn a_bind_with_explicit_attributes_gets_exactly_those_attributes() {
    let fake = Recording::new(&[("/dev", DIR), ("host:/x", DIR)]);
    let lines = built(
        &fake,
        json!({"mounts": [{"destination": "/v", "type": "bind", "source": "/x", "options": ["rbind", "ro", "rnosuid", "exec"]}]}),
    );
    expect_order(
        &lines,
        &[
            "copy host:/x recursive",
            "change copy(host:/x) +ro -nosuid,nodev,noexec,nosymfollow",
            "change copy(host:/x) recursive +nosuid",
            "attach copy(host:/x) to /v",
        ],
    );
}

#[test]
fn a_missing_source_creates_nothing_in_the_image() {
    let fake = Recording::new(&[("/dev", DIR)]);
    let (lines, failure) = refused(
        &fake,
        json!({"mounts": [{"destination": "/v", "type": "bind", "source": "/none"}]}),
    );
    assert_eq!(failure.message, "bind source path does not exist: /none");
    assert!(
        !lines.iter().any(|line| line.starts_with("mkdir")),
        "{lines:#?}"
    );
}

#[test]
fn plan_rejects_invalid_paths_and_names_them() {
    for (linux, word) in [
        (json!({"maskedPaths": ["proc"]}), "linux.maskedPaths"),
        (json!({"maskedPaths": ["/"]}), "linux.maskedPaths"),
        (json!({"readonlyPaths": ["/a/../b"]}), "/a/../b"),
        (json!({"rootfsPropagation": "ro"}), "\"ro\""),
        (
            json!({"sysctl": {"kernel.core_pattern": "|/x"}}),
            "kernel.core_pattern",
        ),
        (
            json!({"devices": [{"path": "dev/x", "type": "c"}]}),
            "dev/x",
        ),
    ] {
        let failure = plan(json!({"linux": linux}), ALL).expect_err(word);
        assert!(failure.to_string().contains(word), "{failure}");
    }
}

#[test]
fn without_a_mount_namespace_host_mounts_keep_their_propagation() {
    let fake = Recording::new(&[("/dev", DIR)]);
    let (lines, done) = build(&fake, json!({}), 0, &MountContext::default());
    done.expect("built");
    assert!(
        !lines.iter().any(|line| line.starts_with("mount")),
        "{lines:#?}"
    );
    expect_order(&lines, &["chdir /", "chroot", "chdir to /"]);
    assert!(!lines.contains(&"pivot".to_owned()));
}

#[test]
fn a_mount_label_is_ignored_without_selinux() {
    let fake = Recording::new(&[("/dev", DIR)]);
    let spec = json!({
        "mounts": [{"destination": "/t", "type": "tmpfs"}],
        "linux": {"mountLabel": "system_u:object_r:svirt_sandbox_file_t:s0"}
    });
    position(&built(&fake, spec), "new tmpfs ");
}

#[test]
fn data_options_on_a_bind_are_ignored_with_a_warning() {
    let spec = json!({"mounts": [{"destination": "/v", "type": "bind", "source": "/x", "options": ["bind", "mode=755"]}]});
    let warnings = plan(spec.clone(), ALL).expect("plan").warnings();
    assert!(
        warnings.len() == 1 && warnings[0].contains("mode"),
        "{warnings:?}"
    );
    let fake = Recording::new(&[("/dev", DIR), ("host:/x", DIR)]);
    position(&built(&fake, spec), "attach copy(host:/x) to /v");
}
