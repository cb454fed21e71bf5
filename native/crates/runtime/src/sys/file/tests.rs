use super::*;
use crate::sys::tests::recording::Recording;
use crate::sys::{Syscall, has_errno};

/// Simulates an openat2 that fails with EAGAIN the given number of times.
fn opened_after(refusals: u32) -> (io::Result<()>, u32) {
    let mut asked = 0;
    let outcome = retry_on_eagain(|| {
        asked += 1;
        let mut fake = Recording::new(&[]);
        if asked <= refusals {
            fake.refuse.push(("mkdir", libc::EAGAIN));
        }
        let root = Syscall::open(&fake, "/r", libc::O_PATH)?;
        fake.mkdirat(root.as_fd(), "x", 0o755)
    });
    (outcome, asked)
}

#[test]
fn opening_a_path_is_retried_on_eagain_a_limited_number_of_times() {
    let (outcome, asked) = opened_after(0);
    assert!(outcome.is_ok() && asked == 1);
    let (outcome, asked) = opened_after(RESOLVE_TRIES_MAX - 1);
    assert!(outcome.is_ok() && asked == RESOLVE_TRIES_MAX, "{outcome:?}");
    let (outcome, asked) = opened_after(u32::MAX);
    assert!(outcome.is_err_and(|error| has_errno(&error, libc::EAGAIN)));
    assert_eq!(asked, RESOLVE_TRIES_MAX);
    let other =
        retry_on_eagain(|| -> io::Result<()> { Err(io::Error::from_raw_os_error(libc::ELOOP)) });
    assert!(other.is_err_and(|error| has_errno(&error, libc::ELOOP)));
}

#[test]
fn a_proc_file_is_reread_from_the_start() {
    let table = open("/proc/self/mountinfo", libc::O_RDONLY).expect("mountinfo");
    let first = read_again(table.as_fd()).expect("read");
    assert!(first.contains(" / ") && !first.is_empty());
    assert!(!read_again(table.as_fd()).expect("again").is_empty());
    let proc = open("/proc", libc::O_PATH).expect("/proc");
    let id = mount_id(proc.as_fd()).expect("an id").to_string();
    let line = first
        .lines()
        .find(|line| line.split(' ').next() == Some(&id));
    assert!(
        line.is_some_and(|line| line.contains(" /proc ")),
        "{id}: {first}"
    );
}
