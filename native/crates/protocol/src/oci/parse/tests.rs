use crate::oci::Spec;

fn refusal(text: &[u8]) -> String {
    super::parse::<Spec>("config.json", text)
        .expect_err("a refusal")
        .to_string()
}

#[test]
fn an_error_includes_the_field_path() {
    for (text, path) in [
        (r#"{"process": 1}"#, "process: "),
        (r#"{"process":{"user":{"uid":"0"}}}"#, "process.user.uid: "),
        (
            "{\n \"process\": {\n  \"args\": [\"a\", 2]\n }\n}",
            "process.args[1]: ",
        ),
        (r#"{"process":{"args":{}}}"#, "process.args: "),
        (r#"{"process":{"cwd":["x"]}}"#, "process.cwd: "),
        (
            r#"{"mounts":[{},{"destination":"/a","options":["a\"]",true]}]}"#,
            "mounts[1].options[1]: ",
        ),
        (
            r#"{"linux":{"resources":{"memory":{"limit":1.5}}}}"#,
            "linux.resources.memory.limit: ",
        ),
        (
            r#"{"linux":{"resources":{"pids":{"limit":"x"}}}}"#,
            "linux.resources.pids.limit: ",
        ),
        (r#"{"annotations":{"a.b":{}}}"#, "annotations.a.b: "),
    ] {
        let message = refusal(text.as_bytes());
        assert!(
            message.starts_with(&format!("reading config.json: {path}")),
            "{message}"
        );
    }
}

#[test]
fn malformed_json_is_reported_as_a_syntax_error() {
    for (text, word) in [
        (
            &b"{\"process\":{\"cwd\":\"/\xff\"}}"[..],
            "process.cwd: invalid unicode",
        ),
        (b"{\"annotations\":{\"a\\nb\":1}}", "annotations.a\\nb: "),
        (b"{\"annotations\":{\"a\nb\":1}}", "annotations"),
        (b"", "EOF"),
        (b"{", "EOF"),
        (b"{\"a\":1,}", "line 1"),
        (b"[1]", "invalid"),
        (b"{} x", "trailing"),
        (b"\xef\xbb\xbf{}", "line 1"),
    ] {
        let message = refusal(text);
        assert!(message.contains(word), "{message}");
        assert_eq!(message.lines().count(), 1, "{message}");
    }
    refusal(&[b'['; 100_000]);
    refusal("{\"process\":".repeat(10_000).as_bytes());
    refusal(b"{\"hostname\":\"\\");
}
