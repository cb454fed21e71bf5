use super::*;

#[test]
fn start_time_survives_strange_names() {
    let fields = "S 1 1 1 0 -1 4194560 1 1 1 1 1 1 1 1 20 0 1 0 4242 1 1";
    assert_eq!(start_time_of(&format!("7 (a) b (c)) {fields}")), Some(4242));
    assert_eq!(start_time_of("garbage"), None);
}

#[test]
fn is_alive_also_of_a_process_whose_name_is_no_text() {
    let (told, hear) = std::sync::mpsc::channel();
    let (done, wait) = std::sync::mpsc::channel::<()>();
    let named = std::thread::spawn(move || {
        rustix::thread::set_name(c"\xff) Z \xfe").expect("named");
        // SAFETY: no pointers.
        told.send(unsafe { libc::gettid() }).expect("told");
        // The test has ended when there is nobody to say so any more.
        let _ended = wait.recv();
    });
    let thread = hear.recv().expect("a thread");
    let started = start_time(thread).expect("its stat");
    assert!(is_alive(thread, started));
    drop(done);
    named.join().expect("joined");
}

#[test]
fn is_alive_knows_itself_and_not_another_incarnation() {
    let pid = i32::try_from(std::process::id()).expect("pid");
    let started = start_time(pid).expect("own stat");
    assert!(is_alive(pid, started));
    assert!(!is_alive(pid, started + 1));
}
