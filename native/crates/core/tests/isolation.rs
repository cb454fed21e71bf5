//! Tests the isolation of a container's root file system and cgroups, using the real binary.

mod support;

use serde_json::json;
use std::fs;
use std::os::fd::AsRawFd;
use support::{Core, requires_root, until};

#[test]
fn a_container_sees_only_its_own_cgroups_read_only() {
    if !requires_root() || !fs::exists("/sys/fs/cgroup/memory/cgroup.procs").unwrap_or(false) {
        eprintln!("SKIPPED: needs root and the memory controller on v1");
        return;
    }
    let core = Core::start();
    let script = r#"
        cat /sys/fs/cgroup/memory/memory.limit_in_bytes
        echo 1 2>/dev/null > /sys/fs/cgroup/memory/memory.limit_in_bytes || echo read-only
        touch /sys/fs/cgroup/x 2>/dev/null || echo view-read-only
        awk '$5 ~ /^\/sys\/fs\/cgroup\// {print $4, $6}' /proc/self/mountinfo | sort -u
    "#;
    let (exit, text) = core.run_script("view", script, |create| {
        create["spec"]["linux"]["resources"]["memory"] = json!({"limit": 64 << 20});
    });
    assert_eq!(exit["exitCode"], 0, "{text}");
    assert_eq!(
        text.lines().collect::<Vec<_>>(),
        [
            "67108864",
            "read-only",
            "view-read-only",
            // The cgroup namespace makes the container's cgroup appear as the root.
            "/ ro,nosuid,nodev,noexec,relatime"
        ]
    );
    core.expect_clean();
}

#[test]
fn no_host_mount_remains_beneath_the_containers_root() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let mut create = core.create("bare", &["sh", "-c", "umount -l / && exec sleep 60"]);
    let capabilities = &mut create["spec"]["process"]["capabilities"];
    for set in ["bounding", "effective", "permitted"] {
        capabilities[set] = json!(["CAP_SYS_ADMIN"]);
    }
    let pid = client.ok(create)["pid"].clone();
    client.by_id("start", "bare");
    let root = format!("/proc/{pid}/mountinfo");
    until("its root is gone", || {
        let mounts = fs::read_to_string(&root).expect("mounts");
        !mounts.contains("overlay")
    });
    let namespace = fs::File::open(format!("/proc/{pid}/ns/mnt")).expect("its mount namespace");
    // Use a separate thread, which can have its own root after unsharing.
    let seen = std::thread::spawn(move || -> std::io::Result<usize> {
        // SAFETY: neither call takes a pointer.
        let joined = unsafe {
            libc::unshare(libc::CLONE_FS) == 0
                && libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNS) == 0
        };
        assert!(joined, "{}", std::io::Error::last_os_error());
        Ok(fs::read_dir("/")?.count())
    });
    assert_eq!(seen.join().expect("a look").expect("a directory"), 0);
    client.ok(json!({"call": "delete", "containerId": "bare", "force": true}));
    core.expect_clean();
}

/// Docker-in-Docker and systemd both do this.
#[test]
fn a_privileged_container_can_pivot_into_a_root_of_its_own() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let script = r#"
        mkdir /own && mount -t tmpfs own /own && mkdir /own/old /own/bin && cp /bin/busybox /own/bin/
        cd /own && pivot_root . old && /bin/busybox umount -l /old && /bin/busybox ls /
        /bin/busybox umount -l / && /bin/busybox ls /
    "#;
    let (exit, text) = core.run_script("pivot", script, |create| {
        let all = json!(["CAP_SYS_ADMIN", "CAP_SYS_CHROOT", "CAP_DAC_OVERRIDE"]);
        let capabilities = &mut create["spec"]["process"]["capabilities"];
        for set in ["bounding", "effective", "permitted"] {
            capabilities[set] = all.clone();
        }
    });
    assert_eq!(exit["exitCode"], 0, "{text}");
    assert_eq!(text, "bin\nold\nbin\nold\n");
    core.expect_clean();
}

#[test]
fn similar_containers_each_get_their_own_settings() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let own = core.dir.join("own");
    fs::create_dir_all(&own).expect("a volume");
    let script = r#"echo $(hostname) $NAME ${#LONG} $(cat /own/name) $(cat /proc/self/limits | awk '/open files/ {print $4}')
        cat /sys/fs/cgroup/pids/pids.max 2>/dev/null; ls /sys/firmware | wc -l"#;
    for (number, long) in [10, 20, 30, 100_000, 50].into_iter().enumerate() {
        let id = format!("kind{number}");
        fs::write(own.join("name"), &id).expect("a file");
        let (exit, text) = core.run_script(&id, script, |create| {
            let spec = &mut create["spec"];
            spec["hostname"] = json!(format!("host{number}"));
            let env = spec["process"]["env"].as_array_mut().expect("env");
            env.push(json!(format!("NAME=n{number}")));
            env.push(json!(format!("LONG={}", "x".repeat(long))));
            spec["process"]["rlimits"] =
                json!([{"type": "RLIMIT_NOFILE", "soft": 100 + number, "hard": 200}]);
            spec["linux"]["resources"]["pids"] = json!({"limit": 30 + number});
            let mounts = spec["mounts"].as_array_mut().expect("mounts");
            mounts.push(json!({"destination": "/own", "type": "bind", "source": own, "options": ["rbind", "ro"]}));
        });
        assert_eq!(exit["exitCode"], 0, "{text}");
        let lines: Vec<&str> = text.lines().collect();
        let first = format!("host{number} n{number} {long} {id} {}", 100 + number);
        assert_eq!(lines.first(), Some(&first.as_str()), "{text}");
        if fs::exists("/sys/fs/cgroup/pids/cgroup.procs").unwrap_or(false) {
            assert_eq!(lines.get(1), Some(&(30 + number).to_string().as_str()));
        }
        assert_eq!(lines.last(), Some(&"0"), "masked");
    }
    core.expect_clean();
}

/// Unmounting the root does not sync the underlying disk, because the root is not reused after a
/// host crash.
#[test]
fn a_containers_root_is_mounted_volatile() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    // The option's name differs from kernel to kernel.
    let script = "awk '$5 == \"/\" {print $NF}' /proc/self/mountinfo | grep -o 'volatile$'";
    let (exit, text) = core.run_script("onroot", script, |_| {});
    assert_eq!(
        (&exit["exitCode"], text.as_str()),
        (&json!(0), "volatile\n")
    );
    core.expect_clean();
}

/// Browser sandboxes and nested rootless engines need this. The kernel denies it in a chroot, or if
/// parts of procfs are masked.
#[test]
fn a_user_of_the_container_can_make_a_user_namespace_with_mounts_of_its_own() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let script =
        "unshare -r -m sh -c 'id -u && mount -t tmpfs own /tmp && touch /tmp/x && ls /tmp'";
    let (exit, text) = core.run_script("nested", script, |create| {
        create["seccomp"] = json!("unconfined");
        create["spec"]["process"]["user"] = json!({"uid": 1000, "gid": 1000});
    });
    assert_eq!((&exit["exitCode"], text.as_str()), (&json!(0), "0\nx\n"));
    core.expect_clean();
}

/// systemd makes the host's mounts shared. If a container mount were in the same peer group, mounts
/// under it would propagate to the host.
#[test]
fn no_container_mount_shares_a_peer_group_with_the_host() {
    if !requires_root() {
        return;
    }
    let shared = ["unshare", "--mount", "--propagation", "shared"];
    let core = Core::start_as(&shared, &[]);
    let count = "grep -E ' (shared|master):' /proc/self/mountinfo; true";
    for number in 0..2 {
        let (exit, text) = core.run_script(&format!("peer{number}"), count, |_| {});
        assert_eq!((&exit["exitCode"], text.as_str()), (&json!(0), ""));
    }
    core.expect_clean();
}
