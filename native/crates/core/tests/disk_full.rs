//! Tests full disks. A creation that does not fit fails with `full` and leaves nothing behind.
//! Running containers continue, and their exits are still reported and recorded.

mod support;

use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use support::{BALLAST, Core, GATE, mount_tmpfs, requires_root, until};

/// The unit of a tmpfs size, in bytes.
const PAGE_BYTES: u64 = 4096;
/// An upper bound on the pages and inodes that one creation needs.
const BUDGET_MAX: u64 = 64;

/// Fills the file system at `dir`, leaving `pages_free` pages.
fn fill(dir: &Path, pages_free: u64) {
    let path = dir.join(BALLAST);
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .expect("ballast");
    let page = [1u8; PAGE_BYTES as usize];
    while file.write_all(&page).is_ok() {}
    let length = file.metadata().expect("ballast").len();
    let whole = length - length % PAGE_BYTES;
    file.set_len(whole - pages_free * PAGE_BYTES)
        .expect("room given back");
}

fn expect_full(failure: &Value, budget: &str) {
    assert_eq!(
        (&failure["code"], &failure["errno"]),
        (&json!("full"), &json!(libc::ENOSPC)),
        "with {budget}: {failure}"
    );
}

#[test]
fn a_full_exec_root_rejects_creations_but_records_exits() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start_as(&[], &[("core", "size=512k,nr_inodes=200")]);
    let root = core.dir.join("core");
    let mut client = core.client();
    let script = format!("{GATE} exit 6");
    let create = core.with_gates(core.create("a", &["sh", "-c", &script]));
    let mut refused = 0;
    let mut created = false;
    for pages in 0..BUDGET_MAX {
        fill(&root, pages);
        let reply = client.call(create.clone());
        if reply["ok"] == true {
            created = true;
            break;
        }
        expect_full(&reply, &format!("{pages} free pages"));
        core.expect_clean();
        refused += 1;
    }
    assert!(created && refused >= 3, "refused {refused} times");

    // From here on, the disk is completely full.
    fill(&root, 0);
    assert!(fs::write(root.join("x"), [0u8; 1]).is_err(), "really full");
    drop(fs::remove_file(root.join("x")));
    client.by_id("start", "a");
    core.open_gate();
    let exit = client.exit("a");
    assert_eq!(
        (&exit["exitCode"], &exit["exitCodeKnown"]),
        (&json!(6), &json!(true))
    );
    core.kill();
    core.restart();
    let mut client = core.client();
    let again = client.exit("a");
    assert_eq!(
        (&again["exitCode"], &again["exitCodeKnown"]),
        (&json!(6), &json!(true)),
        "the exit is on disk"
    );
    client.delete("a");
    core.expect_clean();
}

#[test]
fn an_exec_root_without_inodes_refuses_creations() {
    if !requires_root() {
        return;
    }
    let core = Core::start_as(&[], &[("core", "size=4m,nr_inodes=200")]);
    refuse_until_inodes_suffice(&core, "core");
}

#[test]
fn a_data_root_without_inodes_refuses_creations() {
    if !requires_root() {
        return;
    }
    let core = Core::start_as(&[], &[("containers", "size=4m,nr_inodes=200")]);
    refuse_until_inodes_suffice(&core, "containers");
}

/// Adds one inode at a time to the tmpfs until a container can be created.
fn refuse_until_inodes_suffice(core: &Core, subdirectory: &str) {
    let mount_point = core.dir.join(subdirectory);
    let mut client = core.client();
    // A log outlives its container and would keep an inode, so disable it.
    let create = |core: &Core| {
        let mut create = core.create("a", &["sh", "-c", "touch /x; exit 4"]);
        create["log"] = json!(null);
        // Mount points that are missing from the image also need inodes.
        create["spec"]["mounts"].as_array_mut().expect("mounts").push(
            json!({"destination": "/deep/er/file", "type": "bind", "source": core.dir.join("layer/etc/plain"), "options": ["rbind"]}),
        );
        create
    };
    let mut refused = 0;
    for inodes in 1..BUDGET_MAX {
        // The limit cannot be lower than the number of inodes in use.
        if !mount_tmpfs(&mount_point, &format!("remount,nr_inodes={inodes}")) {
            continue;
        }
        let reply = client.call(create(core));
        if reply["ok"] == true {
            assert!(refused >= 3, "refused {refused} times");
            client.by_id("start", "a");
            client.exit("a");
            client.delete("a");
            core.expect_clean();
            return;
        }
        expect_full(&reply, &format!("{inodes} inodes"));
        core.expect_clean();
        refused += 1;
    }
    panic!("no budget was enough; refused {refused} times");
}

#[test]
fn a_full_data_root_stops_no_container() {
    if !requires_root() {
        return;
    }
    let core = Core::start_as(&[], &[("containers", "size=1m")]);
    let mut client = core.client();
    let script = format!(
        "echo first; {GATE} cat /dev/zero > /fill 2>/dev/null; echo lost; seq 1 5000; echo last >&2; exit 9"
    );
    client.ok(core.with_gates(core.create("a", &["sh", "-c", &script])));
    client.by_id("start", "a");
    until("its first word", || core.log_text("a").contains("first"));
    core.open_gate();
    let exit = client.exit("a");
    assert_eq!(
        (&exit["exitCode"], &exit["exitCodeKnown"]),
        (&json!(9), &json!(true))
    );
    // Every line in the log is complete.
    assert!(core.log_text("a").starts_with("first\n"));
    let record = fs::read(core.dir.join("core/a/exit.json")).expect("record");
    let record: Value = serde_json::from_slice(&record).expect("JSON");
    assert!(
        record["lostLogRecords"].as_u64() > Some(0),
        "lost records are counted: {record}"
    );
    client.delete("a");
    core.expect_clean();
}
