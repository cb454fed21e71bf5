use super::*;
use crate::sys::tests::recording::Recording;
use crate::sys::{Syscall, is};

/// A fake kernel that does not know where `..` leads for so many times.
fn opened_after(refusals: u32) -> (io::Result<()>, u32) {
    let mut asked = 0;
    let outcome = ask_again(|| {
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
fn a_path_is_asked_for_again_when_the_kernel_could_not_say_and_not_for_ever() {
    let (outcome, asked) = opened_after(0);
    assert!(outcome.is_ok() && asked == 1);
    let (outcome, asked) = opened_after(RESOLVE_TRIES_MAX - 1);
    assert!(outcome.is_ok() && asked == RESOLVE_TRIES_MAX, "{outcome:?}");
    let (outcome, asked) = opened_after(u32::MAX);
    assert!(outcome.is_err_and(|error| is(&error, libc::EAGAIN)));
    assert_eq!(asked, RESOLVE_TRIES_MAX);
    let other = ask_again(|| -> io::Result<()> { Err(io::Error::from_raw_os_error(libc::ELOOP)) });
    assert!(other.is_err_and(|error| is(&error, libc::ELOOP)));
}

#[test]
fn a_file_of_proc_is_read_again_from_its_start() {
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
