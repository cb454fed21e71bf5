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
fn read_refuses_a_label_that_nothing_would_heed() {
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
fn wishes_are_what_the_modules_read() {
    let labels = Labels::read(&process("docker-default", "a:b:c:s0"), BOTH).expect("labels");
    let written: Vec<_> = labels
        .wishes()
        .into_iter()
        .map(|wish| (wish.attribute, wish.text))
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
    assert_eq!(unconfined.wishes()[0].text, "exec unconfined");
}

/// CVE-2025-52881: a path that leads over a link, or to a file that is not procfs's.
#[test]
fn a_label_is_written_to_a_bare_procfs_only() {
    let dir = std::env::temp_dir().join(format!("shoal-labels-{}", std::process::id()));
    let attributes = dir.join(format!("{}/attr", std::process::id()));
    std::fs::create_dir_all(&attributes).expect("directories");
    std::fs::write(attributes.join("exec"), "as it was").expect("a file");
    // In earnest an attribute of procfs, of another process.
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

/// A kernel without the module must make the start fail, not run the program unlabelled; one with it does not know this label.
#[test]
fn apply_fails_where_the_kernel_does_not_take_the_label() {
    // SAFETY: geteuid takes nothing and cannot fail.
    if unsafe { libc::geteuid() } != 0 {
        eprintln!("SKIPPED: mounting a private procfs needs root");
        return;
    }
    for (apparmor, selinux) in [("no-such-profile", ""), ("", "no_such_label")] {
        let labels = Labels::read(&process(apparmor, selinux), BOTH).expect("labels");
        // A thread of its own may write attributes of itself only; a fork has one thread, whose number is the process's.
        let pid = match process::fork().expect("fork") {
            process::Side::Child => {
                let told = labels.apply(&Kernel);
                let named = told.is_err_and(|failure| {
                    failure.doing.contains("no") && failure.doing.contains("process.")
                });
                process::exit_now(i32::from(!named));
            }
            process::Side::Parent(pid) => pid,
        };
        let (_, status) = process::wait(pid, 0).expect("wait");
        assert_eq!(status, 0, "{apparmor}{selinux}");
    }
}
