use super::*;

fn devices(names: &[(&str, &str)]) -> BTreeMap<String, NetDevice> {
    let device = |name: &str| NetDevice { name: name.into() };
    names
        .iter()
        .map(|(host, inside)| ((*host).to_owned(), device(inside)))
        .collect()
}

#[test]
fn validate_rejects_invalid_interface_names() {
    validate(&devices(&[
        ("eth0", ""),
        ("eth1", "net%d"),
        ("eth2", "net%d"),
        ("a-b.c@d", "exactly15bytes_"),
    ]))
    .expect("good names");
    for (host, inside) in [
        ("", ""),
        ("sixteen_bytes_16", ""),
        ("a/b", ""),
        ("a:b", ""),
        ("a b", ""),
        ("a\u{b}b", ""),
        (".", ""),
        ("..", ""),
        ("eth%d", ""),
        ("eth0", "a/b"),
        ("eth0", "a%"),
        ("eth0", "%d%d"),
        ("eth0", "%s"),
        ("eth0", "a\0"),
    ] {
        let failure = validate(&devices(&[(host, inside)])).expect_err(inside);
        assert!(failure.operation.contains("linux.netDevices"), "{failure}");
        let told = if inside.is_empty() { host } else { inside };
        assert!(failure.message.contains(&format!("{told:?}")), "{failure}");
        assert_eq!(failure.to_string().lines().count(), 1, "{failure}");
    }
    let twice = devices(&[("eth0", "a"), ("eth1", "a")]);
    assert!(validate(&twice).is_err());
    assert!(validate(&devices(&[("a", ""), ("b", "a")])).is_err());
}

#[test]
fn a_template_expands_to_the_lowest_free_number() {
    let there = ["lo", "eth0", "eth2"].map(str::to_owned).into();
    assert_eq!(free_name("eth1", &there).as_deref(), Some("eth1"));
    assert_eq!(free_name("eth%d", &there).as_deref(), Some("eth1"));
    assert_eq!(free_name("x%dy", &there).as_deref(), Some("x0y"));
    assert_eq!(free_name("eth0", &there), None);
    let full = (0..10)
        .map(|number| format!("fourteen_bytes{number}"))
        .collect();
    assert_eq!(free_name("fourteen_bytes%d", &full), None);
}

#[test]
fn only_permanent_addresses_of_global_scope_are_kept() {
    let body = |scope: u8, flags: u8, index: u8| {
        let mut body = vec![nl::AF_INET, 24, flags, scope, index, 0, 0, 0];
        body.extend([8, 0, 2, 0, 10, 1, 2, 3]);
        body
    };
    let read = Address::read(&body(0, 0x80, 7), 7).expect("an address");
    assert_eq!(read.attributes, [(nl::IFA_LOCAL, vec![10, 1, 2, 3])]);
    assert_eq!((read.prefix_length, read.flags), (24, 0));
    for other in [body(254, 0x80, 7), body(0, 0, 7), body(0, 0x80, 8)] {
        assert_eq!(Address::read(&other, 7), None);
    }
    assert_eq!(Address::read(&[2, 24, 0x80], 7), None);
}
