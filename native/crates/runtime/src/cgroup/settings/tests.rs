use super::super::files::tests::Recording;
use super::*;

#[test]
fn apply_retries_an_order_dependent_write_after_the_others() {
    let recording = Recording::default();
    recording.refuse_once("cpu.cfs_period_us", libc::EINVAL);
    let writes = [
        Write::new("cpu.period", "cpu.cfs_period_us", 1),
        Write::new("cpu.quota", "cpu.cfs_quota_us", 2),
    ];
    apply(&recording, Path::new("/c"), &writes).expect("applied");
    assert_eq!(
        recording.lines(),
        ["/c/cpu.cfs_quota_us=2", "/c/cpu.cfs_period_us=1"]
    );
}

#[test]
fn apply_reports_a_missing_required_file_and_skips_optional_ones() {
    let recording = Recording {
        missing: vec!["a", "b"],
        ..Recording::default()
    };
    let dir = Path::new("/c");
    let refused = apply(&recording, dir, &[Write::new("cpu.burst", "a", 5)])
        .expect_err("a limit that cannot be kept");
    assert!(
        refused.to_string().contains("linux.resources.cpu.burst"),
        "{refused}"
    );
    apply(
        &recording,
        dir,
        &[Write::new("pids.limit", "a", "max").optional_if(true)],
    )
    .expect("no limit is kept without a file");
    apply(&recording, dir, &[Write::new("x", "a", 1).or("c", 2)]).expect("the other name");
    assert_eq!(recording.lines(), ["/c/c=2"]);
}
