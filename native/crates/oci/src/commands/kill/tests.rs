use super::*;

#[test]
fn parse_signal_accepts_names_numbers_and_zero() {
    for (word, want) in [
        ("0", Some(0)),
        ("KILL", Some(9)),
        ("sigterm", Some(15)),
        ("64", Some(64)),
        ("nope", None),
        ("-1", None),
        ("", None),
    ] {
        assert_eq!(parse_signal(word).ok(), want, "{word}");
    }
}
