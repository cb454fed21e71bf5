use super::*;

#[derive(Debug, Default, PartialEq, serde::Deserialize)]
#[serde(default)]
struct Numbers {
    #[serde(deserialize_with = "read_or_default")]
    signed: i64,
    #[serde(deserialize_with = "read_or_default")]
    unsigned: u64,
}

fn read(text: &str) -> Result<Numbers, serde_json::Error> {
    serde_json::from_str(text)
}

#[test]
fn numbers_rounded_by_javascript_are_accepted() {
    for (text, expected) in [
        ("9223372036854775807", i64::MAX),
        ("9223372036854776000", i64::MAX),
        ("-9223372036854775808", i64::MIN),
        ("-1", -1),
        ("1e3", 1000),
    ] {
        let read = read(&format!(r#"{{"signed":{text}}}"#)).expect(text);
        assert_eq!(read.signed, expected, "{text}");
    }
    for (text, expected) in [
        ("18446744073709551615", u64::MAX),
        ("18446744073709552000", u64::MAX),
        ("1024.0", 1024),
        ("null", 0),
    ] {
        let read = read(&format!(r#"{{"unsigned":{text}}}"#)).expect(text);
        assert_eq!(read.unsigned, expected, "{text}");
    }
}

#[test]
fn seccomp_values_wrap() {
    for (text, expected) in [
        ("-1", u64::MAX),
        ("null", 0),
        ("18446744073709552000", u64::MAX),
        ("7", 7),
    ] {
        let json = format!(r#"{{"index":1,"value":{text},"op":"x"}}"#);
        let read: crate::oci::SyscallArg = serde_json::from_str(&json).expect(text);
        assert_eq!(read.value, expected, "{text}");
    }
}

#[test]
fn non_numbers_and_out_of_range_values_are_rejected() {
    for text in [
        r#"{"signed":1.5}"#,
        r#"{"signed":"1"}"#,
        r#"{"signed":9223372036854777000}"#,
        r#"{"signed":1e300}"#,
        r#"{"unsigned":-1}"#,
        r#"{"unsigned":-1.0}"#,
        r#"{"unsigned":1e300}"#,
        r#"{"unsigned":true}"#,
    ] {
        assert!(read(text).is_err(), "{text}");
    }
}
