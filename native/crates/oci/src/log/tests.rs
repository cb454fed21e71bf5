use super::*;

#[test]
fn log_formats_match_what_callers_parse() {
    let json = Log {
        sink: Sink::Stderr,
        json: true,
        debug: false,
    };
    let line = json.formatted(Level::Error, "a \"b\"");
    let read: serde_json::Value = serde_json::from_str(&line).expect("json");
    assert_eq!(
        (read["level"].as_str(), read["msg"].as_str()),
        (Some("error"), Some("a \"b\""))
    );
    assert!(
        read["time"]
            .as_str()
            .is_some_and(|time| time.ends_with('Z'))
    );
    let text = Log::stderr().formatted(Level::Warning, "a \"b\"");
    assert!(
        text.ends_with("level=warning msg=\"a \\\"b\\\"\"\n"),
        "{text}"
    );
}

#[test]
fn one_line_escapes_control_characters() {
    assert_eq!(one_line("a\nb\u{1b}[1m\n"), "a\\nb\\u{1b}[1m");
}

#[test]
fn open_rejects_unknown_formats_and_targets() {
    assert!(Log::open(None, Some("xml"), false).is_err());
    assert!(Log::open(Some("nope:/x"), None, false).is_err());
    assert!(Log::open(Some("/nonexistent/dir/x"), None, false).is_err());
    assert!(Log::open(Some("syslog:x"), Some("json"), true).is_ok());
}
