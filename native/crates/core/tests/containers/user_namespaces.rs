//! Tests containers with a user namespace, whose layers are idmapped.

use crate::support::client::Stream;
use crate::support::{Core, binary, requires_root};
use serde_json::{Value, json};
use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::process::Command;

const FIRST_ID: u32 = 0x7000_0000;

/// Starts a core, with a directory `host` whose file `key` only the host's root may read.
fn start(prefix: &[&str]) -> Option<Core> {
    let core = requires_root().then(|| Core::start_as(prefix, &[]))?;
    let check = Command::new(binary())
        .arg("check-userns")
        .arg(&core.dir)
        .output();
    let report: Value = serde_json::from_slice(&check.expect("a check").stdout).expect("JSON");
    if let Some(problem) = report["problem"].as_str() {
        eprintln!("SKIPPED: needs idmapped layers: {problem}");
        return None;
    }
    let key = core.dir.join("host/key");
    fs::create_dir(core.dir.join("host")).expect("a directory");
    fs::write(&key, "sesame\n").expect("a file");
    fs::set_permissions(key, fs::Permissions::from_mode(0o640)).expect("its mode");
    Some(core)
}

/// Adds the namespace, and mounts `host` at /volume with the mapping and at /bind without it.
fn map_ids(core: &Core, create: &mut Value) {
    let linux = &mut create["spec"]["linux"];
    let namespaces = linux["namespaces"].as_array_mut().expect("namespaces");
    namespaces.push(json!({"type": "user"}));
    for field in ["uidMappings", "gidMappings"] {
        linux[field] = json!([{"containerID": 0, "hostID": FIRST_ID, "size": 65536}]);
    }
    let mounts = create["spec"]["mounts"].as_array_mut().expect("mounts");
    for (target, option) in [("/volume", "ridmap"), ("/bind", "rw")] {
        let options = ["rbind", "rprivate", option];
        mounts.push(json!({"destination": target, "type": "bind", "source": core.dir.join("host"), "options": options}));
    }
}

/// Starts the container `a`, and returns its PID.
fn run_idle(core: &Core) -> Value {
    let mut create = core.create("a", &["sleep", "600"]);
    map_ids(core, &mut create);
    create["call"] = json!("run");
    core.client().ok(create)["pid"].clone()
}

#[test]
fn files_have_the_same_owners_on_disk_as_in_the_container() {
    let Some(core) = start(&[]) else { return };
    run_idle(&core);
    let script = "echo >>/etc/plain; rm /bin/cat; touch /new /volume/new
        chown 5:6 /new /volume/new; stat -c %u:%g / /etc/plain /new >/dev/stdout";
    let output = Stream::open(&core, core.exec("a", "e", &["sh", "-ec", script])).rest();
    assert_eq!(output, ("0:0\n0:0\n5:6\n".into(), String::new()));
    for (path, owner) in [
        ("containers/a/upper/etc/plain", (0, 0)),
        ("containers/a/upper/bin/cat", (0, 0)),
        ("containers/a/upper/new", (5, 6)),
        ("host/new", (5, 6)),
    ] {
        let file = fs::metadata(core.dir.join(path)).expect(path);
        assert_eq!((file.uid(), file.gid()), owner, "{path}");
    }
    core.client().delete("a");
    core.expect_clean();
}

#[test]
fn the_container_and_its_execs_have_no_id_of_the_host() {
    let Some(core) = start(&[]) else { return };
    let status = fs::read_to_string(format!("/proc/{}/status", run_idle(&core))).expect("status");
    for field in ["Uid:", "Gid:"] {
        let line = field.to_owned() + &format!("\t{FIRST_ID}").repeat(4);
        assert!(status.contains(&line), "{status}");
    }
    let (_, error) = Stream::open(&core, core.exec("a", "e", &["cat", "/bind/key"])).rest();
    assert!(error.contains("Permission denied"), "{error}");
    core.client().delete("a");
}

#[test]
fn a_bind_mount_does_not_open_the_files_of_the_hosts_root() {
    let Some(core) = start(&[]) else { return };
    let script = "cat /volume/key >/dev/stdout; cat /bind/key 2>/dev/null || echo denied";
    let (_, text) = core.run_script("a", script, |create| map_ids(&core, create));
    assert_eq!(text, "sesame\ndenied\n");
}

#[test]
fn a_copy_reads_only_what_the_container_may_read() {
    let Some(core) = start(&["setpriv", "--groups", "0"]) else {
        return;
    };
    let pid = run_idle(&core);
    for (path, is_readable) in [("/volume/key", true), ("/bind/key", false)] {
        let request = json!({"call": "export", "layers": [format!("/proc/{pid}/root/.")], "asRootOf": pid, "part": {"path": path, "name": "key"}});
        let (response, mut stream) = Stream::ask(&core, request);
        let mut bytes = response.to_string().into_bytes();
        if response["ok"] == true {
            stream.read_to_end(&mut bytes).expect("an archive");
        }
        let text = String::from_utf8_lossy(&bytes);
        assert_eq!(text.contains("sesame"), is_readable, "{path}");
        assert_eq!(text.contains("denied"), !is_readable, "{path}");
    }
    core.client().delete("a");
}

#[test]
fn a_mount_that_cannot_be_mapped_fails_the_creation() {
    let Some(core) = start(&[]) else { return };
    let mut create = core.create("a", &["true"]);
    map_ids(&core, &mut create);
    let mounts = create["spec"]["mounts"].as_array_mut().expect("mounts");
    mounts.push(json!({"destination": "/x", "type": "bind", "source": "/proc/sys", "options": ["rbind", "ridmap"]}));
    let error = core.client().fails(create).to_string();
    assert!(
        error.contains("does not support idmapped mounts"),
        "{error}"
    );
    core.expect_clean();
}

/// On the host, a mapped layer would show the image with other owners to every later container.
#[test]
fn no_mapped_mount_reaches_the_host() {
    let Some(core) = start(&["unshare", "--mount", "--propagation", "shared"]) else {
        return;
    };
    let script = "grep -E ' (shared|master):' /proc/self/mountinfo; stat -c %u /etc/plain";
    let (_, mapped) = core.run_script("a", script, |create| map_ids(&core, create));
    let (_, ordinary) = core.run_script("b", script, |_| {});
    assert_eq!([mapped, ordinary], ["0\n", "0\n"]);
    core.expect_clean();
}

#[test]
fn a_mapped_bind_is_closed_even_to_the_hosts_root() {
    let Some(core) = start(&[]) else { return };
    let host = core.dir.join("host");
    fs::write(host.join("own"), "").expect("a file");
    chown(host.join("own"), Some(FIRST_ID + 5), Some(FIRST_ID + 6)).expect("its owner");
    let ids = json!([{"containerID": 0, "hostID": FIRST_ID, "size": 65536}]);
    let request = json!({"source": host, "target": host, "recursive": true, "uidMappings": ids, "gidMappings": ids});
    let script = r#""$0" mapped-bind "$1"; cat "$2/key" || echo denied; stat -c %u:%g "$2/own""#;
    let output = Command::new("unshare")
        .args(["--mount", "sh", "-ec", script])
        .arg(binary())
        .arg(request.to_string())
        .arg(&host)
        .output();
    let output = output.expect("a shell");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "denied\n5:6\n",
        "{output:?}"
    );
}
