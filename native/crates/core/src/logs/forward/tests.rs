use super::*;
use shoal_protocol::log_forward::SyslogHeader;

/// 2026-03-05T07:08:09.000123456Z.
const TIME: Timestamp = Timestamp {
    seconds: 1_772_694_489,
    nanoseconds: 123_456,
};

fn record(line: &[u8], is_complete: bool) -> Record<'_> {
    Record {
        stream: Stream::Stderr,
        line,
        is_complete,
        time: TIME,
    }
}

#[test]
fn syslog_headers_have_the_local_time() {
    use SyslogHeader::{Rfc3164, Rfc5424, Rfc5424micro, Unix};
    for (header, offset, expected) in [
        (Unix, 0, "<27>Mar  5 07:08:09 web[PID]: hi\n"),
        (Rfc3164, -36_000, "<27>Mar  4 21:08:09 n1 web[PID]: hi\n"),
        (
            Rfc5424,
            0,
            "<27>1 2026-03-05T07:08:09Z n1 web PID web - hi\n",
        ),
        (
            Rfc5424micro,
            19_800,
            "<27>1 2026-03-05T12:38:09.000123+05:30 n1 web PID web - hi\n",
        ),
    ] {
        let sender = syslog::Sender {
            hostname: "n1",
            tag: "web",
            facility: 3,
            header,
            is_tls: false,
        };
        let expected = expected.replace("PID", &std::process::id().to_string());
        assert_eq!(
            sender.encode(&record(b"hi", true), offset),
            expected.as_bytes()
        );
    }
}

#[test]
fn gelf_chunks_contain_the_whole_message() {
    for (length, count) in [(1420, 1), (1421, 2), (2816, 2), (2817, 3)] {
        let message: Vec<u8> = (0..=255).cycle().take(length).collect();
        let datagrams = gelf::chunk(message.clone()).expect("chunks");
        assert_eq!(datagrams.len(), count);
        let header = if count == 1 { 0 } else { 12 };
        let parts: Vec<_> = datagrams.iter().map(|bytes| &bytes[header..]).collect();
        assert_eq!(parts.concat(), message);
    }
    assert!(gelf::chunk(vec![0; 128 * 1408 + 1]).is_err());
}

#[test]
fn only_the_parts_of_a_long_line_are_partial() {
    let mut lines = PartialLines::default();
    let partial = [true, false, false, true, true].map(|is_complete| {
        lines
            .advance(Stream::Stdout, is_complete, Timestamp::now())
            .expect("an ID")
            .is_some()
    });
    assert_eq!(partial, [false, true, true, true, false]);
}

#[test]
fn an_acknowledgement_must_have_the_id() {
    assert!(fluentd::read_ack(&mut &b"\x81\xa3ack\xa2id"[..], "id").is_ok());
    assert!(fluentd::read_ack(&mut &b"\x81\xa3ack\xa2no"[..], "id").is_err());
    assert!(fluentd::read_ack(&mut io::repeat(0), "id").is_err());
}

#[test]
fn a_missing_acknowledgement_fails_after_the_read_timeout() {
    // The listener's backlog accepts the connection, and nothing ever responds.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a listener");
    let port = listener.local_addr().expect("an address").port();
    let settings = serde_json::json!({
        "receiver": {"kind": "tcp", "host": "127.0.0.1", "port": port},
        "format": {
            "kind": "fluentd", "tag": "t", "fields": {},
            "subSecondPrecision": false, "requestAck": true
        },
        "mode": "blocking", "maxBufferBytes": 0,
        "retriesMax": 0, "retryWaitMs": 0, "retryWaitMsMax": 0,
        "timeoutMs": 60_000, "readTimeoutMs": 20
    });
    let mut forwarder = Forwarder::new(&serde_json::from_value(settings).expect("settings"));
    let started_at = Instant::now();
    assert_eq!(
        forwarder.send(Stream::Stdout, &[b"a\n"], Timestamp::now()),
        1
    );
    assert!(started_at.elapsed() < Duration::from_secs(30));
}
