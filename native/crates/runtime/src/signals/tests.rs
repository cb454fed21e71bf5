use super::*;

#[test]
fn number_accepts_every_signal_syntax() {
    for (text, want) in [
        ("SIGKILL", Some(9)),
        ("kill", Some(9)),
        ("15", Some(15)),
        ("RTMIN", Some(34)),
        ("SIGRTMIN+3", Some(37)),
        ("RTMAX-1", Some(63)),
        ("0", None),
        ("65", None),
        ("-9", None),
        ("SIGNOPE", None),
        ("RTMIN+31", None),
        ("RTMIN-1", None),
        ("RTMIN+2147483647", None),
        ("", None),
    ] {
        assert_eq!(number(text), want, "{text}");
    }
}

#[test]
fn decode_wait_status_returns_the_exit_code_and_signal() {
    for (status, want) in [
        (0, (0, None)),
        (7 << 8, (7, None)),
        (255 << 8, (255, None)),
        (9, (137, Some("SIGKILL".to_owned()))),
        (11 | 0x80, (139, Some("SIGSEGV".to_owned()))),
    ] {
        assert_eq!(decode_wait_status(status), want, "{status:#x}");
    }
}
