use super::*;

#[test]
fn address_of_reads_unix_sockets() {
    for (address, want) in [
        ("unix:path=/run/a%2bb,guid=12", Some("/run/a+b")),
        ("unix:guid=12,path=/x", Some("/x")),
        ("tcp:host=localhost,port=1", None),
        ("", None),
    ] {
        let read = address_of(address).map(|read| read.expect(address));
        let path = read.as_ref().and_then(|read| read.as_pathname());
        assert_eq!(path.and_then(|path| path.to_str()), want, "{address}");
    }
    let name = address_of("unix:abstract=bus").expect("one").expect("name");
    assert_eq!(name.as_abstract_name(), Some(b"bus".as_slice()));
}

#[test]
fn message_refuses_what_is_cut_or_no_message() {
    let mut fields = Bytes::default();
    fields.field(3, "s", "JobRemoved");
    fields.field(8, "g", "uoss");
    let mut body = Bytes::default();
    body.number(7);
    for text in ["/job/7", "a.scope", "done"] {
        body.text(text);
    }
    let whole = Message::read(SIGNAL, &fields.0, &body.0).expect("whole");
    assert_eq!(whole.member, "JobRemoved");
    assert_eq!(whole.texts, ["/job/7", "a.scope", "done"]);
    for end in 1..fields.0.len() {
        // A field more or less is a message, too.
        drop(Message::read(SIGNAL, &fields.0[..end], &body.0));
    }
    for end in 0..body.0.len() {
        assert!(Message::read(SIGNAL, &fields.0, &body.0[..end]).is_err());
    }
    assert!(Message::read(SIGNAL, &[0xff; 64], &[]).is_err());
}
