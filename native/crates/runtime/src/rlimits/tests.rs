use super::*;

fn limit(kind: &str, soft: u64, hard: u64) -> Rlimit {
    Rlimit {
        kind: kind.into(),
        soft,
        hard,
    }
}

#[test]
fn validate_errors_name_the_invalid_limit() {
    assert!(validate(&[limit("RLIMIT_NOFILE", 1, 2)]).is_ok());
    assert!(
        validate(&[limit("RLIMIT_X", 1, 2)])
            .expect_err("kind")
            .message
            .contains("RLIMIT_X")
    );
    assert!(validate(&[limit("RLIMIT_CORE", 3, 2)]).is_err());
}
