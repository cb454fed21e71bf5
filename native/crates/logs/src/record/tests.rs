use super::*;

#[test]
fn record_matches_dockers_encoding() {
    let noon = Timestamp {
        seconds: 1_700_000_000,
        nanoseconds: 120_000_000,
    };
    let mut to = Vec::new();
    append_record(
        &mut to,
        b"a\"b\\<&>\t\x01\xff\xe2\x82\xac\x7f\xe2\x80\xa8\r\n",
        &record_suffix(Stream::Stderr, "", noon),
    );
    assert_eq!(
        String::from_utf8(to).expect("utf-8"),
        "{\"log\":\"a\\\"b\\\\\\u003c\\u0026\\u003e\\u0009\\u0001\\ufffd€\x7f\\u2028\\r\\n\",\"stream\":\"stderr\",\"time\":\"2023-11-14T22:13:20.12Z\"}\n"
    );
}

/// Compares every byte at every position of a stride with a naive implementation.
#[test]
fn escape_finds_a_special_byte_at_any_position() {
    for byte in 0..=255u8 {
        for at in 0..70 {
            let mut text = vec![b'x'; 70];
            text[at] = byte;
            let mut to = Vec::new();
            escape(&mut to, &text);
            let parsed: String =
                serde_json::from_slice(&[b"\"", to.as_slice(), b"\""].concat()).expect("JSON");
            assert_eq!(parsed, String::from_utf8_lossy(&text), "{byte:#x} at {at}");
            let raw = to.contains(&byte) && !matches!(byte, b'x' | b'u' | b'n' | b'r' | b'\\');
            let kept = (0x20..0x80).contains(&byte) && !b"\"\\<>&".contains(&byte);
            if !matches!(byte, b'"' | b'0'..=b'9' | b'a'..=b'f' | b'x' | b'u' | b'n' | b'r' | b'\\')
            {
                assert_eq!(raw, kept, "{byte:#x}");
            }
        }
    }
}

#[test]
fn rfc3339_formats_calendar_dates_correctly() {
    for (seconds, nanoseconds, want) in [
        (0, 0, "1970-01-01T00:00:00Z"),
        (951_782_400, 1, "2000-02-29T00:00:00.000000001Z"),
        (4_107_542_399, 500_000_000, "2100-02-28T23:59:59.5Z"),
    ] {
        assert_eq!(
            Timestamp {
                seconds,
                nanoseconds
            }
            .rfc3339(),
            want
        );
    }
}
