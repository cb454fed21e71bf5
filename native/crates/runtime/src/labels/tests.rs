use super::*;
use crate::sys::file;
use crate::sys::{Kernel, process};

const NONE: Modules = Modules {
    apparmor: false,
    selinux: false,
};
const BOTH: Modules = Modules {
    apparmor: true,
    selinux: true,
};

fn process(apparmor: &str, selinux: &str) -> oci::Process {
    oci::Process {
        apparmor_profile: apparmor.to_owned(),
        selinux_label: selinux.to_owned(),
        ..oci::Process::default()
    }
}

#[test]
fn read_rejects_a_label_for_a_disabled_module() {
    for (apparmor, selinux, word) in [
        (
            "docker-default",
            "",
            "process.apparmorProfile: \"docker-default\"",
        ),
        (
            "",
            "system_u:system_r:container_t:s0",
            "process.selinuxLabel",
        ),
    ] {
        let process = process(apparmor, selinux);
        let told = Labels::read(&process, NONE).expect_err(word).to_string();
        assert!(
            told.contains(word) && told.contains("not enabled"),
            "{told}"
        );
        Labels::read(&process, BOTH).expect("a label");
    }
    for apparmor in ["", UNCONFINED] {
        let labels = Labels::read(&process(apparmor, ""), NONE).expect("nothing to do");
        assert!(labels.is_empty());
    }
    for bad in ["a\nb", "a\0", &"x".repeat(5000)] {
        Labels::read(&process(bad, ""), BOTH).expect_err("a bad profile");
        Labels::read(&process("", bad), BOTH).expect_err("a bad label");
    }
}

#[test]
fn attr_writes_use_the_format_of_each_module() {
    let labels = Labels::read(&process("docker-default", "a:b:c:s0"), BOTH).expect("labels");
    let written: Vec<_> = labels
        .attr_writes()
        .into_iter()
        .map(|attr| (attr.attribute, attr.text))
        .collect();
    assert_eq!(
        written,
        [
            ("exec", "a:b:c:s0".to_owned()),
            ("keycreate", "a:b:c:s0".to_owned()),
            ("apparmor/exec", "exec docker-default".to_owned()),
        ]
    );
    let unconfined = Labels::read(&process(UNCONFINED, ""), BOTH).expect("labels");
    assert_eq!(unconfined.attr_writes()[0].text, "exec unconfined");
}

/// CVE-2025-52881: the path passes through a symlink, or leads to a file that is not on procfs.
#[test]
fn a_label_is_written_only_to_an_unmodified_procfs() {
    let dir = std::env::temp_dir().join(format!("shoal-labels-{}", std::process::id()));
    let attributes = dir.join(format!("{}/attr", std::process::id()));
    std::fs::create_dir_all(&attributes).expect("directories");
    std::fs::write(attributes.join("exec"), "as it was").expect("a file");
    // This is a real procfs file, but it belongs to another process.
    let comm = "/proc/self/comm";
    std::os::unix::fs::symlink(comm, attributes.join("keycreate")).expect("a link");
    let before = std::fs::read(comm).expect("comm");
    let flags = libc::O_PATH | libc::O_DIRECTORY;
    let root = file::open(dir.to_str().expect("text"), flags).expect("the directory");
    let told = ["exec", "keycreate"].map(|name| {
        let written = write(&Kernel, root.as_fd(), name, "led astray");
        written.err().and_then(|error| error.raw_os_error())
    });
    let left = std::fs::read(attributes.join("exec")).expect("the file");
    std::fs::remove_dir_all(&dir).expect("cleaning up");
    assert_eq!(std::fs::read(comm).expect("comm"), before);
    assert_eq!(left, b"as it was");
    assert_eq!(told, [Some(libc::EXDEV), Some(libc::ELOOP)]);
}

/// If the kernel lacks the module, the start must fail instead of running the process without a
/// label. If the kernel has the module, it rejects this unknown label.
#[test]
fn apply_fails_if_the_kernel_rejects_the_label() {
    // SAFETY: geteuid takes no arguments and cannot fail.
    if unsafe { libc::geteuid() } != 0 {
        eprintln!("SKIPPED: mounting a private procfs needs root");
        return;
    }
    for (apparmor, selinux) in [("no-such-profile", ""), ("", "no_such_label")] {
        let labels = Labels::read(&process(apparmor, selinux), BOTH).expect("labels");
        // A thread can write only its own attributes. Fork, so that the child has a single thread
        // whose ID equals the PID.
        let pid = match process::fork().expect("fork") {
            process::Side::Child => {
                let told = labels.apply(&Kernel);
                let named = told.is_err_and(|failure| {
                    failure.operation.contains("no") && failure.operation.contains("process.")
                });
                process::exit_now(i32::from(!named));
            }
            process::Side::Parent(pid) => pid,
        };
        let (_, status) = process::wait(pid, 0).expect("wait");
        assert_eq!(status, 0, "{apparmor}{selinux}");
    }
}
