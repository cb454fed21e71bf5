use super::*;

#[test]
fn select_filters_by_the_pid_column() {
    let listing = "UID   PID  PPID CMD\nroot    7     1 a\nroot    8     7 b\n";
    assert_eq!(
        select(listing, &[8]).expect("lines"),
        "UID   PID  PPID CMD\nroot    8     7 b\n"
    );
    assert!(select("X Y\n", &[1]).is_err());
}
