use super::*;

const NOW: Timestamp = Timestamp {
    seconds: -1,
    nanoseconds: 999_999_999,
};

#[test]
fn parse_message_round_trips_a_message() {
    let mut message = Message::new(Stream::Stderr, NOW);
    for piece in [&b"one\n"[..], b"", &[0xff; 300]] {
        assert!(message.has_room(piece));
        message.add(piece);
    }
    assert_eq!((message.records, message.output_bytes), (3, 304));
    let (stream, now, pieces) = parse_message(&message.bytes).expect("a message");
    assert_eq!((stream, now), (Stream::Stderr, NOW));
    assert_eq!(pieces, [&b"one\n"[..], b"", &[0xff; 300]]);
    assert!(!message.has_room(&vec![0; MESSAGE_BYTES_MAX]));
}

#[test]
fn parse_message_rejects_malformed_input() {
    let mut good = Message::new(Stream::Stdout, NOW);
    good.add(b"abc");
    let whole = good.bytes;
    for cut in (0..whole.len()).filter(|cut| *cut != HEADER_BYTES) {
        assert!(parse_message(&whole[..cut]).is_none(), "{cut} bytes");
    }
    let mut stream = whole.clone();
    stream[0] = 7;
    assert!(parse_message(&stream).is_none());
}
