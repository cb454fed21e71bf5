//! Tests filters on the real kernel by loading them in child processes and checking the results of
//! system calls.

use shoal_protocol::oci::{Seccomp, State, Status, Syscall, SyscallArg};
use shoal_seccomp::docker::Environment;
use shoal_seccomp::{Program, compile, load, notify};
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, IntoRawFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::time::Instant;

/// The exit code of a child that could not load its filter.
const NOT_LOADED: i32 = 99;

/// Runs `body` under the filter in a child process. Returns its exit code, or the negated signal
/// number. Nothing is allocated after the fork.
fn run_filtered(program: &Program, body: impl FnOnce() -> i32) -> i32 {
    // SAFETY: the child only makes system calls and then calls _exit.
    let pid = unsafe { libc::fork() };
    assert!(pid >= 0);
    if pid == 0 {
        // SAFETY: the call takes no pointers.
        unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) };
        let code = if load(program).is_ok() {
            body()
        } else {
            NOT_LOADED
        };
        // SAFETY: _exit does not return.
        unsafe { libc::_exit(code) };
    }
    let mut status = 0;
    // SAFETY: `status` is a local variable.
    assert_eq!(unsafe { libc::waitpid(pid, &raw mut status, 0) }, pid);
    if libc::WIFSIGNALED(status) {
        -libc::WTERMSIG(status)
    } else {
        libc::WEXITSTATUS(status)
    }
}

/// Makes a raw system call and returns its errno, or 0 on success.
fn errno(number: i64, arguments: [u64; 3]) -> i32 {
    // SAFETY: the calls under test take no pointers, or invalid ones that the kernel rejects.
    let result = unsafe { libc::syscall(number, arguments[0], arguments[1], arguments[2]) };
    if result >= 0 {
        return 0;
    }
    // SAFETY: the errno location belongs to this thread.
    unsafe { *libc::__errno_location() }
}

fn rule(names: &[&str], action: &str, errno_ret: Option<u32>, args: Vec<SyscallArg>) -> Syscall {
    Syscall {
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        action: action.to_owned(),
        errno_ret,
        args,
    }
}

fn allowing(syscalls: Vec<Syscall>) -> Program {
    let profile = Seccomp {
        default_action: "SCMP_ACT_ALLOW".to_owned(),
        syscalls,
        ..Seccomp::default()
    };
    compile(&profile).expect("a valid profile")
}

/// Returns the default profile for a container with Docker's default capabilities.
fn profile_of_docker() -> Seccomp {
    Environment::of(0xa804_25fb)
        .expect("this machine")
        .default_profile()
}

fn docker() -> Program {
    compile(&profile_of_docker()).expect("the default profile")
}

#[test]
fn the_kernel_accepts_the_default_profile_and_behaves_as_with_docker() {
    let program = docker();
    let ask =
        |number: i64, arguments: [u64; 3]| run_filtered(&program, || errno(number, arguments));
    assert_eq!(ask(libc::SYS_getpid, [0; 3]), 0);
    assert_eq!(ask(libc::SYS_keyctl, [0; 3]), libc::EPERM);
    assert_eq!(ask(libc::SYS_unshare, [0x1000_0000, 0, 0]), libc::EPERM);
    assert_eq!(ask(libc::SYS_clone3, [0; 3]), libc::ENOSYS);
    assert_eq!(ask(libc::SYS_clone, [0x1000_0000, 0, 0]), libc::EPERM);
    assert_eq!(ask(libc::SYS_socket, [38, 5, 0]), libc::EPERM, "AF_ALG");
    assert_eq!(ask(libc::SYS_socket, [40, 1, 0]), libc::EPERM, "AF_VSOCK");
    assert_eq!(ask(libc::SYS_socket, [1, 1, 0]), 0, "AF_UNIX");
    assert_eq!(ask(libc::SYS_personality, [0xffff_ffff, 0, 0]), 0);
    assert_eq!(ask(libc::SYS_personality, [0x0040_0000, 0, 0]), libc::EPERM);
    // This number is higher than any call in the profile or in this kernel.
    assert_eq!(ask(4000, [0; 3]), libc::ENOSYS);
}

#[cfg(target_arch = "x86_64")]
#[test]
fn a_call_from_an_unlisted_architecture_kills_the_process() {
    let program = allowing(vec![rule(&["read"], "SCMP_ACT_ERRNO", None, Vec::new())]);
    // This is getpid on x32, which the profile does not list.
    assert_eq!(
        run_filtered(&program, || errno(0x4000_0000 + 39, [0; 3])),
        -libc::SIGSYS
    );
    let old_getpid = || {
        let result: i64;
        // SAFETY: getpid through the 32-bit x86 entry point takes no arguments and has no side
        // effects.
        unsafe { std::arch::asm!("int 0x80", inlateout("rax") 20i64 => result) };
        i32::from(result < 0)
    };
    assert_eq!(run_filtered(&program, old_getpid), -libc::SIGSYS);
    // The default profile lists x86, so the call is not killed. A kernel without the 32-bit entry
    // point returns ENOSYS or raises SIGSEGV.
    assert_ne!(run_filtered(&docker(), old_getpid), -libc::SIGSYS);
}

#[test]
fn the_kernel_applies_every_action() {
    let ask = |action: &str, errno_ret| {
        let program = allowing(vec![rule(&["getppid"], action, errno_ret, Vec::new())]);
        run_filtered(&program, || errno(libc::SYS_getppid, [0; 3]))
    };
    assert_eq!(ask("SCMP_ACT_ALLOW", None), 0);
    assert_eq!(ask("SCMP_ACT_LOG", None), 0);
    assert_eq!(ask("SCMP_ACT_ERRNO", None), libc::EPERM);
    assert_eq!(ask("SCMP_ACT_ERRNO", Some(77)), 77);
    assert_eq!(ask("SCMP_ACT_TRACE", None), libc::ENOSYS, "nobody traces");
    for action in [
        "SCMP_ACT_KILL",
        "SCMP_ACT_KILL_THREAD",
        "SCMP_ACT_KILL_PROCESS",
        "SCMP_ACT_TRAP",
    ] {
        assert_eq!(ask(action, None), -libc::SIGSYS, "{action}");
    }
}

#[test]
fn arguments_are_compared_as_64_bits() {
    let equal = SyscallArg {
        index: 0,
        value: 1 << 32,
        value_two: 0,
        op: "SCMP_CMP_EQ".to_owned(),
    };
    let program = allowing(vec![rule(
        &["getppid"],
        "SCMP_ACT_ERRNO",
        Some(5),
        vec![equal],
    )]);
    let ask = |value: u64| run_filtered(&program, || errno(libc::SYS_getppid, [value, 0, 0]));
    assert_eq!([ask(0), ask(1 << 32), ask((1 << 32) + 1)], [0, 5, 0]);
}

#[test]
fn the_kernel_accepts_the_flags() {
    for flags in [
        None,
        Some(vec![]),
        Some(vec![
            "SECCOMP_FILTER_FLAG_TSYNC",
            "SECCOMP_FILTER_FLAG_LOG",
            "SECCOMP_FILTER_FLAG_SPEC_ALLOW",
            "SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV",
        ]),
    ] {
        let profile = Seccomp {
            default_action: "SCMP_ACT_ALLOW".to_owned(),
            flags: flags.map(|flags| flags.into_iter().map(str::to_owned).collect()),
            ..Seccomp::default()
        };
        let program = compile(&profile).expect("valid");
        assert_eq!(run_filtered(&program, || 0), 0, "{:#x}", program.flags);
    }
}

/// A child loads a filter that sends notifications for getppid, and reports the listener's
/// descriptor number through a pipe. The parent forwards the listener to an agent socket, which
/// receives the descriptor and the container's state.
#[test]
fn the_agent_receives_the_listener_and_the_container_state() {
    let directory = std::env::temp_dir().join(format!("shoal-notify-{}", std::process::id()));
    std::fs::create_dir_all(&directory).expect("a directory");
    let path = directory.join("agent.sock");
    let agent = UnixListener::bind(&path).expect("an agent");
    let profile = Seccomp {
        default_action: "SCMP_ACT_ALLOW".to_owned(),
        listener_path: path.to_str().expect("text").to_owned(),
        syscalls: vec![rule(&["getppid"], "SCMP_ACT_NOTIFY", None, Vec::new())],
        ..Seccomp::default()
    };
    let program = compile(&profile).expect("valid");
    let (mut from, to) = std::io::pipe().expect("a pipe");
    // SAFETY: the child only makes system calls, and then calls _exit or is killed by the test.
    let pid = unsafe { libc::fork() };
    if pid == 0 {
        // SAFETY: the only pointer refers to a local four-byte buffer.
        unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
            let number = load(&program).map_or(-1, |fd| fd.map_or(-1, IntoRawFd::into_raw_fd));
            libc::write(to.as_raw_fd(), (&raw const number).cast(), 4);
            libc::_exit(i32::from(libc::getppid() != 1234));
        }
    }
    drop(to);
    let mut number = [0; 4];
    from.read_exact(&mut number).expect("the number");
    // SAFETY: the call takes no pointers, and the descriptor is new.
    let pidfd = unsafe {
        OwnedFd::from_raw_fd(
            i32::try_from(libc::syscall(libc::SYS_pidfd_open, pid, 0)).expect("fd"),
        )
    };
    let state = State {
        oci_version: "1.2.0".into(),
        id: "a".into(),
        status: Status::Creating,
        pid,
        bundle: "/b".into(),
        annotations: std::collections::BTreeMap::new(),
    };
    let sent = notify::forward(
        pidfd.as_fd(),
        i32::from_ne_bytes(number),
        pid,
        &profile.listener_path,
        "meta",
        &state,
    );
    let seen = sent.map(|()| receive(&agent));
    if let Ok((_, listener)) = &seen {
        answer(listener);
    } else {
        // SAFETY: the PID belongs to our child, which has not been reaped yet.
        unsafe { libc::kill(pid, libc::SIGKILL) };
    }
    let mut status = 0;
    // SAFETY: `status` is a local variable.
    unsafe { libc::waitpid(pid, &raw mut status, 0) };
    std::fs::remove_dir_all(&directory).expect("cleaning up");
    let (text, _) = seen.expect("forwarded");
    let told: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(told["ociVersion"], "1.2.0");
    assert_eq!(told["fds"], serde_json::json!(["seccompFd"]));
    assert_eq!(
        (told["pid"].as_i64(), &told["metadata"]),
        (Some(pid.into()), &"meta".into())
    );
    assert_eq!(told["state"]["id"], "a");
    assert_eq!(
        (libc::WIFEXITED(status), libc::WEXITSTATUS(status)),
        (true, 0),
        "the agent's answer was 1234"
    );
}

fn receive(agent: &UnixListener) -> (String, OwnedFd) {
    let (mut connection, _) = agent.accept().expect("the runtime");
    let mut text = vec![0u8; 4096];
    let mut control = [0u64; 4];
    let mut part = libc::iovec {
        iov_base: text.as_mut_ptr().cast(),
        iov_len: text.len(),
    };
    // SAFETY: msghdr is plain data, the buffers outlive the call, and the control message is read
    // as the kernel wrote it.
    let (length, fd) = unsafe {
        let mut message: libc::msghdr = std::mem::zeroed();
        message.msg_iov = &raw mut part;
        message.msg_iovlen = 1;
        message.msg_control = control.as_mut_ptr().cast();
        message.msg_controllen = 32;
        let length = libc::recvmsg(
            connection.as_raw_fd(),
            &raw mut message,
            libc::MSG_CMSG_CLOEXEC,
        );
        let header = libc::CMSG_FIRSTHDR(&raw const message);
        assert!(!header.is_null(), "a descriptor came along");
        (
            length,
            libc::CMSG_DATA(header).cast::<i32>().read_unaligned(),
        )
    };
    text.truncate(usize::try_from(length).expect("a message"));
    connection.read_to_end(&mut text).expect("the rest");
    // SAFETY: the kernel has just passed this descriptor to us.
    (String::from_utf8(text).expect("text"), unsafe {
        OwnedFd::from_raw_fd(fd)
    })
}

/// Answers one notification with the value 1234.
fn answer(listener: &OwnedFd) {
    const RECEIVE: libc::c_ulong = 0xc050_2100; // SECCOMP_IOCTL_NOTIF_RECV
    const SEND: libc::c_ulong = 0xc018_2101; // SECCOMP_IOCTL_NOTIF_SEND
    let mut notification = [0u64; 10];
    // SAFETY: struct seccomp_notif has 80 bytes.
    let received = unsafe { libc::ioctl(listener.as_raw_fd(), RECEIVE, notification.as_mut_ptr()) };
    assert_eq!(received, 0);
    // The fields are the ID, the value, and the error and flags.
    let response = [notification[0], 1234, 0];
    // SAFETY: struct seccomp_notif_resp has 24 bytes.
    let sent = unsafe { libc::ioctl(listener.as_raw_fd(), SEND, response.as_ptr()) };
    assert_eq!(sent, 0);
}

/// Mainly a measurement, with only a generous upper bound. Run with --nocapture to see the timings.
#[test]
fn compiling_is_fast_enough_to_do_for_each_container() {
    let profile = profile_of_docker();
    let median = |mut body: Box<dyn FnMut() + '_>| {
        let mut times: Vec<_> = (0..200)
            .map(|_| {
                let begun = Instant::now();
                body();
                begun.elapsed()
            })
            .collect();
        times.sort_unstable();
        times[100]
    };
    let compiled = median(Box::new(|| drop(compile(&profile).expect("compiles"))));
    let program = docker();
    let loaded = median(Box::new(|| assert_eq!(run_filtered(&program, || 0), 0)));
    let bare = allowing(Vec::new());
    let forked = median(Box::new(|| assert_eq!(run_filtered(&bare, || 0), 0)));
    println!(
        "default profile, {} instructions: compiled {compiled:?}, loaded {:?}",
        program.instructions.len(),
        loaded.saturating_sub(forked)
    );
    assert!(
        compiled.as_millis() < 20,
        "{compiled:?} is too slow for compiling the default profile"
    );
}
