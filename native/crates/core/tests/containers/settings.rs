//! Tests that the settings of an OCI spec take effect inside the container.

use crate::support::{Core, requires_root};
use serde_json::json;
use std::fs;

#[test]
fn the_container_environment_matches_dockers() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let script = r#"
        echo host=$(hostname) pid=$$ cwd=$(pwd) umask=$(umask)
        grep -E '^(Cap|NoNewPrivs|Sig(Ign|Blk))' /proc/self/status
        echo fds=$(ls /proc/self/fd | wc -l)
        readlink /proc/self/fd/0
        for path in /dev/fd /dev/stdin /dev/stdout /dev/stderr /dev/ptmx /dev/core; do echo $path=$(readlink $path); done
        for node in null zero full random urandom tty; do stat -c '%n %a %t:%T %F' /dev/$node; done
        cat /proc/timer_list | wc -c
        ls /sys/firmware | wc -l
        touch /sys/firmware/x 2>/dev/null || echo masked-readonly
        echo 1 2>/dev/null > /proc/sys/net/ipv4/ip_forward || echo sys-readonly
        touch /sys/x 2>/dev/null || echo sysfs-readonly
        cat /sys/class/net/lo/flags
        ls /sys/class/net
        ls /sys/fs/cgroup | wc -l
        touch /made && stat -c '%a %u' /
        stat -c '%a' /dev/shm
        cat /proc/1/cgroup | grep -c memory:/$
    "#;
    let (exit, text) = core.run_script("view", script, |create| {
        create["spec"]["process"]["cwd"] = json!("/srv/work")
    });
    assert_eq!(exit["exitCode"], 0, "{text}");
    for expected in [
        "host=box pid=1 cwd=/srv/work umask=0022\n",
        "CapInh:\t0000000000000000\nCapPrm:\t00000000a80425fb\nCapEff:\t00000000a80425fb\nCapBnd:\t00000000a80425fb\nCapAmb:\t0000000000000000\n",
        "NoNewPrivs:\t0\n",
        "SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\n",
        "fds=4\n/dev/null\n",
        "/dev/fd=/proc/self/fd\n",
        "/dev/stdin=/proc/self/fd/0\n",
        "/dev/ptmx=pts/ptmx\n",
        "/dev/null 666 1:3 character special file\n",
        "/dev/tty 666 5:0 character special file\n",
        "\n0\n0\nmasked-readonly\nsys-readonly\nsysfs-readonly\n0x9\nlo\n",
        "755 0\n1777\n1\n",
    ] {
        assert!(text.contains(expected), "{expected:?} is not in:\n{text}");
    }
    core.expect_clean();
}

#[test]
fn limits_are_in_the_cgroup_files() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    let mut create = core.create("limits", &["sleep", "100"]);
    create["spec"]["linux"]["resources"] = json!({
        "memory": {"limit": 67_108_864, "reservation": 33_554_432, "swap": 134_217_728},
        "cpu": {"shares": 512, "quota": 50_000, "period": 100_000, "cpus": "0"},
        "pids": {"limit": 17}
    });
    let pid = client.ok(create)["pid"].as_i64().expect("pid");
    client.by_id("start", "limits");
    let read = |controller: &str, file: &str| {
        fs::read_to_string(core.cgroup_file(controller, "limits", file))
            .map(|text| text.trim().to_owned())
    };
    if std::path::Path::new("/sys/fs/cgroup/memory").is_dir() {
        for (controller, file, expected_value) in [
            ("memory", "memory.limit_in_bytes", "67108864"),
            ("cpu", "cpu.shares", "512"),
            ("cpu", "cpu.cfs_quota_us", "50000"),
            ("cpuset", "cpuset.cpus", "0"),
            ("pids", "pids.max", "17"),
        ] {
            assert_eq!(
                read(controller, file).expect(file),
                expected_value,
                "{file}"
            );
        }
        // Newer kernels take a soft limit and ignore it.
        let soft = read("memory", "memory.soft_limit_in_bytes").expect("a soft limit");
        assert!(["33554432", "9223372036854771712"].contains(&&*soft));
        assert!(
            read("devices", "devices.list")
                .expect("devices")
                .contains("c 1:3 rwm")
        );
        assert!(
            !read("devices", "devices.list")
                .expect("devices")
                .contains("a *:*")
        );
        assert_eq!(
            read("freezer", "cgroup.procs").expect("freezer"),
            pid.to_string()
        );
    }
    assert_eq!(client.by_id("pids", "limits")["pids"], json!([pid]));
    assert_eq!(client.by_id("state", "limits")["pid"], json!(pid));
    client.delete("limits");
    core.expect_clean();
}

#[test]
fn user_limits_and_settings_match_the_request() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let script = "id; ulimit -n; ulimit -Hn; cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/kernel/msgmax; \
                  grep -E '^(CapEff|CapBnd|NoNewPrivs)' /proc/self/status; cat /proc/self/oom_score_adj; echo again > /dev/stdout; id -G";
    let (exit, text) = core.run_script("who", script, |create| {
        create["spec"]["process"]["user"] =
            json!({"uid": 1000, "gid": 1001, "additionalGids": [1002, 7]});
        create["spec"]["process"]["rlimits"] = json!([{"type": "RLIMIT_NOFILE", "soft": 111, "hard": 222}, {"type": "RLIMIT_CORE", "soft": 0, "hard": 18_446_744_073_709_552_000.0_f64}]);
        create["spec"]["process"]["noNewPrivileges"] = json!(true);
        create["spec"]["process"]["oomScoreAdj"] = json!(500);
        create["spec"]["linux"]["sysctl"] =
            json!({"net.ipv4.ip_unprivileged_port_start": "0", "kernel.msgmax": "4096"});
    });
    assert_eq!(exit["exitCode"], 0, "{text}");
    for expected in [
        "uid=1000 gid=1001 groups=7,1002\n",
        "111\n222\n0\n4096\n",
        "CapEff:\t0000000000000000\nCapBnd:\t00000000a80425fb\nNoNewPrivs:\t1\n500\nagain\n",
    ] {
        assert!(text.contains(expected), "{expected:?} is not in:\n{text}");
    }
}

#[test]
fn a_read_only_root_rejects_writes_but_mounts_are_writable() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let shared = core.dir.join("shared");
    fs::create_dir_all(shared.join("deep")).expect("dir");
    fs::write(shared.join("file"), "from the host\n").expect("file");
    let script = "touch /x 2>/dev/null || echo root-ro; touch /scratch/x && echo scratch-rw; touch /data/x && echo data-rw; \
                  cat /ro/file; touch /ro/y 2>/dev/null || echo bind-ro; cat /etc/one; echo z > /dev/null && echo dev-ok; mkdir /dev/shm/q && echo shm-ok";
    let (exit, text) = core.run_script("ro", script, |create| {
        create["spec"]["root"]["readonly"] = json!(true);
        let mounts = create["spec"]["mounts"].as_array_mut().expect("mounts");
        mounts.push(json!({"destination": "/scratch", "type": "tmpfs", "source": "tmpfs", "options": ["size=1m"]}));
        mounts.push(json!({"destination": "/data", "type": "bind", "source": shared, "options": ["rbind", "rprivate"]}));
        mounts.push(json!({"destination": "/ro", "type": "bind", "source": shared, "options": ["rbind", "ro", "rprivate"]}));
        mounts.push(json!({"destination": "/etc/one", "type": "bind", "source": shared.join("file"), "options": ["bind"]}));
    });
    assert_eq!(exit["exitCode"], 0, "{text}");
    assert_eq!(
        text,
        "root-ro\nscratch-rw\ndata-rw\nfrom the host\nbind-ro\nfrom the host\ndev-ok\nshm-ok\n"
    );
    assert!(shared.join("x").exists());
}
