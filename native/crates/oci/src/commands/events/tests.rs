use super::*;

#[test]
fn parse_duration_accepts_go_syntax() {
    for (text, want) in [
        ("5s", Some(5000)),
        ("200ms", Some(200)),
        ("1m30s", Some(90_000)),
        ("0.5h", Some(1_800_000)),
        ("", None),
        ("5", None),
        ("x", None),
        ("5y", None),
        ("-1s", None),
    ] {
        assert_eq!(
            parse_duration(text).map(|at| at.as_millis()),
            want,
            "{text}"
        );
    }
}
