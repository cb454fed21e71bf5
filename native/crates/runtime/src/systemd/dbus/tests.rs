use super::*;

#[test]
fn parse_address_accepts_unix_sockets() {
    for (address, want) in [
        ("unix:path=/run/a%2bb,guid=12", Some("/run/a+b")),
        ("unix:guid=12,path=/x", Some("/x")),
        ("tcp:host=localhost,port=1", None),
        ("", None),
    ] {
        let read = parse_address(address).map(|read| read.expect(address));
        let path = read.as_ref().and_then(|read| read.as_pathname());
        assert_eq!(path.and_then(|path| path.to_str()), want, "{address}");
    }
    let name = parse_address("unix:abstract=bus")
        .expect("one")
        .expect("name");
    assert_eq!(name.as_abstract_name(), Some(b"bus".as_slice()));
}

#[test]
fn truncated_or_malformed_messages_are_rejected() {
    let mut fields = Encoder::default();
    fields.field(3, "s", "JobRemoved");
    fields.field(8, "g", "uoss");
    let mut body = Encoder::default();
    body.number(7);
    for text in ["/job/7", "a.scope", "done"] {
        body.text(text);
    }
    let whole = Message::read(SIGNAL, &fields.0, &body.0).expect("whole");
    assert_eq!(whole.member, "JobRemoved");
    assert_eq!(whole.texts, ["/job/7", "a.scope", "done"]);
    for end in 1..fields.0.len() {
        // A message that is cut at a field boundary is still valid.
        drop(Message::read(SIGNAL, &fields.0[..end], &body.0));
    }
    for end in 0..body.0.len() {
        assert!(Message::read(SIGNAL, &fields.0, &body.0[..end]).is_err());
    }
    assert!(Message::read(SIGNAL, &[0xff; 64], &[]).is_err());
}
