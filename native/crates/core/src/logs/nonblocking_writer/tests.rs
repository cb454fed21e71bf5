use super::*;

const NOW: Timestamp = Timestamp {
    seconds: -1,
    nanoseconds: 999_999_999,
};

#[test]
fn read_gives_what_a_message_was_made_of() {
    let mut message = Message::new(Stream::Stderr, NOW);
    for piece in [&b"one\n"[..], b"", &[0xff; 300]] {
        assert!(message.has_room(piece));
        message.add(piece);
    }
    assert_eq!((message.records, message.held), (3, 304));
    let (stream, now, pieces) = read(&message.bytes).expect("a message");
    assert_eq!((stream, now), (Stream::Stderr, NOW));
    assert_eq!(pieces, [&b"one\n"[..], b"", &[0xff; 300]]);
    assert!(!message.has_room(&vec![0; MESSAGE_BYTES_MAX]));
}

#[test]
fn read_refuses_what_is_no_message() {
    let mut good = Message::new(Stream::Stdout, NOW);
    good.add(b"abc");
    let whole = good.bytes;
    for cut in (0..whole.len()).filter(|cut| *cut != HEADER_BYTES) {
        assert!(read(&whole[..cut]).is_none(), "{cut} bytes");
    }
    let mut stream = whole.clone();
    stream[0] = 7;
    assert!(read(&stream).is_none());
}
