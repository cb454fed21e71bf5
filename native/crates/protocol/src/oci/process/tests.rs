use super::*;

#[test]
fn rlimit_accepts_infinity_as_javascript_writes_it() {
    for (text, expected) in [
        ("1024", 1024),
        ("-1", u64::MAX),
        ("18446744073709552000", u64::MAX),
        ("18446744073709551615", u64::MAX),
    ] {
        let json = format!(r#"{{"type":"RLIMIT_CORE","hard":{text},"soft":1}}"#);
        let read: Rlimit = serde_json::from_str(&json).expect("a limit");
        assert_eq!(read.hard, expected, "{text}");
    }
}
