//! Tests the core on kernels that lack newer mount features.

use crate::support::{Core, binary, requires_root};
use serde_json::{Value, json};
use shoal_protocol::oci::{Seccomp, Syscall};
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Returns busybox and `count` more layers. Each of them adds a file to /seen and replaces /top.
/// The path of the first is too long for fsconfig(2), which then fails with EINVAL, exactly as a kernel without `lowerdir+` does.
fn layers(core: &Core, count: usize) -> Value {
    let mut paths = vec![core.dir.join("layer")];
    for index in 1..=count {
        let width = if index == 1 { 250 } else { 64 };
        let path = core.dir.join(format!("{index:0width$}"));
        fs::create_dir_all(path.join("seen")).expect("a layer");
        fs::write(path.join(format!("seen/{index}")), "").expect("a file");
        fs::write(path.join("top"), format!("{index}\n")).expect("a file");
        paths.push(path);
    }
    json!(paths)
}

#[test]
fn layers_are_mounted_in_order_without_lowerdir_plus() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let script = "touch /new && cat /top && ls /seen | wc -l && grep -o 'lowerdir=/[a-z]*' /proc/self/mountinfo";
    for (count, keep, named_by) in [(3, false, "tmp"), (128, false, "proc"), (128, true, "proc")] {
        let (exit, output) = core.run_script(&format!("c{count}{keep}"), script, |create| {
            create["rootfs"]["layers"] = layers(&core, count);
            create["rootfs"]["keep"] = json!(keep);
        });
        assert_eq!(exit["exitCode"], 0, "{output}");
        assert_eq!(output, format!("{count}\n{count}\nlowerdir=/{named_by}\n"));
    }
}

#[test]
fn layers_that_do_not_fit_the_mount_options_are_refused() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut create = core.create("many", &["true"]);
    create["rootfs"]["layers"] = layers(&core, 299);
    let error = core.client().fails(create).to_string();
    for part in ["300 layers", "mount(2) accepts 4095", "Linux 6.8"] {
        assert!(error.contains(part), "{error}");
    }
    core.expect_clean();
}

#[test]
fn the_core_refuses_to_start_without_mount_setattr() {
    let filter = shoal_seccomp::compile(&Seccomp {
        default_action: "SCMP_ACT_ALLOW".to_owned(),
        syscalls: vec![Syscall {
            names: vec!["mount_setattr".to_owned()],
            action: "SCMP_ACT_ERRNO".to_owned(),
            errno_ret: Some(libc::ENOSYS.cast_unsigned()),
            args: Vec::new(),
        }],
        ..Seccomp::default()
    })
    .expect("a filter");
    let mut command = Command::new(binary());
    // The root cannot be created, so a core without the check also exits, with another error.
    command.args([
        "serve",
        "--root",
        "/dev/null/core",
        "--socket",
        "/dev/null/core.sock",
    ]);
    // SAFETY: the closure only makes system calls and does not allocate.
    unsafe {
        command.pre_exec(move || {
            rustix::thread::set_no_new_privs(true)?;
            shoal_seccomp::load(&filter).map(drop)
        });
    }
    let output = command.output().expect("the core runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        error.contains("mount_setattr") && error.contains("Linux 5.12"),
        "{error}"
    );
}
