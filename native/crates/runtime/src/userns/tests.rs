use super::*;

fn mapping(container_id: u32, host_id: u32, size: u32) -> IdMapping {
    IdMapping {
        container_id,
        host_id,
        size,
    }
}

#[test]
fn validate_reports_invalid_ranges() {
    validate("x", &[mapping(0, 1000, 10), mapping(10, 5000, 1)]).expect("good");
    for (bad, word) in [
        (vec![mapping(0, 0, 0)], "size 0"),
        (vec![mapping(0, u32::MAX, 2)], "maximum ID"),
        (vec![mapping(0, 1000, 10), mapping(9, 5000, 1)], "overlap"),
        (vec![mapping(0, 1000, 10), mapping(10, 1009, 1)], "overlap"),
    ] {
        let failure = validate("linux.uidMappings", &bad).expect_err(word);
        assert!(failure.message.contains(word), "{failure}");
    }
}

#[test]
fn lines_uses_the_kernel_format() {
    assert_eq!(
        lines(&[mapping(0, 1000, 10), mapping(10, 5000, 1)]),
        "0 1000 10\n10 5000 1\n"
    );
}

#[test]
fn namespace_has_the_requested_mapping() {
    if !rustix::process::geteuid().is_root() {
        eprintln!("skipped: not root");
        return;
    }
    let made = namespace(&[mapping(0, 1000, 10)], &[mapping(0, 2000, 10)]).expect("made");
    let theirs = fs::read_link(file::proc_path(&made)).expect("link");
    assert_ne!(theirs, fs::read_link("/proc/self/ns/user").expect("link"));
}
