//! Tests of mounts that are deferred, created by the parent, or created outside the host's mount
//! namespace.

use super::*;

#[test]
fn the_cgroup_mount_is_deferred_unless_a_later_mount_overlaps_it() {
    let view = json!({"destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup"});
    for (at, waits) in [
        ("/dev/shm", true),
        ("/sys/fs/cgroups", true),
        ("/sys/fs/cgroup/memory", false),
        ("/sys/fs/cgroup", false),
        ("/sys", false),
    ] {
        let later = json!({"destination": at, "type": "tmpfs", "source": "tmpfs"});
        let plan = plan(json!({"mounts": [view, later]}), ALL).expect("a plan");
        assert_eq!(plan.can_defer(0), waits, "{at}");
        assert!(!plan.can_defer(1), "only the view waits");
    }
}

#[test]
fn the_cgroup_mount_follows_the_masks_unless_it_is_needed_earlier() {
    let v1 = MountContext {
        cgroups: Some(vec![("pids".into(), "pids".into())]),
        groups: vec!["/sys/fs/cgroup/pids/a".into()],
        ..MountContext::default()
    };
    let spec = |masked: &str| json!({"mounts": [{"destination": "/sys/fs/cgroup", "type": "cgroup"}], "linux": {"maskedPaths": [masked]}});
    for (masked, shown, last) in [
        ("/proc/secret", false, true),
        ("/proc/secret", true, false),
        ("/sys/fs/cgroup/pids", false, false),
        ("/sys/fs", false, false),
        // A symlink in the image could point this path at the cgroup mount.
        ("/secret", false, false),
    ] {
        let dirs = [
            "/dev",
            "/proc",
            "/proc/secret",
            "/secret",
            "/sys",
            "/sys/fs",
            "/sys/fs/cgroup",
        ];
        let fake = Recording::new(&dirs.map(|dir| (dir, DIR)));
        let plan = plan(spec(masked), ALL).expect("a plan");
        let act = || -> Result<(), Failure> {
            // A cgroup mount tree from the parent is used as is.
            let given = fake.open_tree_path("/r", true).expect("a tree");
            let mut given = Some(given);
            let mut enter = || Ok(given.take());
            let mut files = Filesystem::begin(&fake, &plan, &v1, MountSources::default(), None)?;
            files.mount_all(&mut || Ok(()), &mut enter, shown)?;
            files.finish(&mut enter)
        };
        act().expect("built");
        let lines = fake.lines();
        let view = position(&lines, "attach / to /sys/fs/cgroup");
        let mask = lines.iter().position(|line| line.contains("nr_inodes=1"));
        assert_eq!(
            mask.is_some_and(|mask| mask < view),
            last,
            "{masked} {shown}: {lines:#?}"
        );
        assert!(!lines.iter().any(|line| line.starts_with("new cgroup")));
    }
}

#[test]
fn a_container_that_needs_no_host_mounts_can_leave_them() {
    let with = |mount: Value| json!({"mounts": [{"destination": "/proc", "type": "proc"}, mount]});
    let bind = |source: &str, options: Value| json!({"destination": "/v", "type": "bind", "source": source, "options": options});
    for (spec, namespace_flags, can) in [
        (usual(), ALL, true),
        (with(bind("/x", json!(["rbind", "rprivate"]))), ALL, true),
        // These configurations need the host's mounts or propagate to them.
        (with(bind("/x", json!(["rbind", "rslave"]))), ALL, false),
        (with(bind("/r/x", json!(["rbind"]))), ALL, false),
        (
            with(bind("/x", json!(["bind", "copy-symlink"]))),
            ALL,
            false,
        ),
        (
            with(json!({"destination": "/v", "type": "ext4", "source": "/dev/vdb"})),
            ALL,
            false,
        ),
        (
            with(json!({"destination": "/v", "type": "tmpfs", "options": ["tmpcopyup"]})),
            ALL,
            false,
        ),
        (
            with(json!({"destination": "/proc", "type": "proc", "options": ["remount", "ro"]})),
            ALL,
            false,
        ),
        (
            json!({"linux": {"rootfsPropagation": "rslave"}}),
            ALL,
            false,
        ),
        (usual(), ALL | libc::CLONE_NEWUSER, false),
        (usual(), ALL & !libc::CLONE_NEWNS, false),
        (
            with(json!({"destination": "/sys/fs/cgroup", "type": "cgroup"})),
            ALL,
            true,
        ),
        (
            with(json!({"destination": "/sys/fs/cgroup", "type": "cgroup"})),
            ALL & !libc::CLONE_NEWCGROUP,
            false,
        ),
    ] {
        let text = spec.to_string();
        let plan = plan(spec, namespace_flags).expect("a plan");
        assert_eq!(
            plan.can_build_without_host_mounts(&MountContext::default()),
            can,
            "{text}"
        );
    }
    let plan = plan(json!({}), ALL).expect("a plan");
    let nodev = MountContext {
        nodev: true,
        ..MountContext::default()
    };
    assert!(
        !plan.can_build_without_host_mounts(&nodev),
        "device nodes are the host's"
    );
}

#[test]
fn a_process_that_has_left_the_host_mounts_does_not_access_them() {
    let fake = Recording::new(&[
        ("/proc", DIR),
        ("/dev", DIR),
        ("/sys", DIR),
        ("/etc", DIR),
        ("/proc/kcore", Entry::File),
        ("host:/", DIR),
        ("host:/srv/hosts", Entry::File),
        ("host:/proc/kcore", Entry::File),
    ]);
    let plan = plan(usual(), ALL).expect("a plan");
    let context = MountContext::default();
    let host_fds = plan
        .host_fds(&fake, MountSources::default())
        .expect("packed");
    let packed = fake.lines().len();
    let root = fake.open_tree_path("/r", true).expect("a root");
    let act = || -> Result<(), Failure> {
        let mut files = Filesystem::begin_detached(&fake, &plan, &context, host_fds, root)?;
        files.mount_all(&mut || Ok(()), &mut || Ok(None), false)?;
        files.finish(&mut || Ok(None))?;
        files.enter(false)
    };
    act().expect("built");
    let lines = fake.lines();
    expect_order(
        &lines[packed..],
        &[
            "symlink /dev/core /proc/kcore",
            "attach copy(host:/srv/hosts) to /etc/hosts",
            "attach copy(host:/dev/null) to /proc/kcore",
            "chdir /",
            "chroot",
            "chdir to /",
        ],
    );
    let asked = |line: &&String| line.starts_with("copy host:") && !line.ends_with("/r recursive");
    assert_eq!(lines[packed..].iter().find(asked), None);
}
