use super::*;

#[test]
fn start_time_handles_unusual_process_names() {
    let fields = "S 1 1 1 0 -1 4194560 1 1 1 1 1 1 1 1 20 0 1 0 4242 1 1";
    assert_eq!(
        parse_start_time(&format!("7 (a) b (c)) {fields}")),
        Some(4242)
    );
    assert_eq!(parse_start_time("garbage"), None);
}

#[test]
fn is_alive_handles_a_process_name_that_is_not_utf8() {
    let (tid_sender, hear) = std::sync::mpsc::channel();
    let (done, wait) = std::sync::mpsc::channel::<()>();
    let named = std::thread::spawn(move || {
        rustix::thread::set_name(c"\xff) Z \xfe").expect("named");
        // SAFETY: the call takes no pointers.
        tid_sender.send(unsafe { libc::gettid() }).expect("told");
        // Wait until the test ends and drops the sender.
        let _ended = wait.recv();
    });
    let thread = hear.recv().expect("a thread");
    let started = start_time(thread).expect("its stat");
    assert!(is_alive(thread, started));
    drop(done);
    named.join().expect("joined");
}

#[test]
fn is_alive_detects_a_different_start_time() {
    let pid = i32::try_from(std::process::id()).expect("pid");
    let started = start_time(pid).expect("own stat");
    assert!(is_alive(pid, started));
    assert!(!is_alive(pid, started + 1));
}
