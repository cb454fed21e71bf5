use super::*;

#[test]
fn validate_allows_only_sysctls_of_the_container_namespaces() {
    let one = |key: &str| BTreeMap::from([(key.to_owned(), "1".to_owned())]);
    let (net, ipc, uts) = (libc::CLONE_NEWNET, libc::CLONE_NEWIPC, libc::CLONE_NEWUTS);
    for (key, namespace_flags, good) in [
        ("net.ipv4.ip_forward", net | ipc, true),
        ("net/ipv4/conf/eth0.1/forwarding", net, true),
        ("net.ipv4.ip_forward", ipc, false),
        ("kernel.shmmax", ipc, true),
        ("kernel.sem", net, false),
        ("fs.mqueue.msg_max", ipc, true),
        ("kernel.domainname", uts, true),
        ("kernel.hostname", ipc | uts, false),
        ("kernel.core_pattern", net | ipc | uts, false),
        ("kernel.msgfoo", ipc, false),
        ("vm.swappiness", net | ipc | uts, false),
        ("net..x", net, false),
        ("net/../kernel/core_pattern", net, false),
        ("net.ipv4/../../x", net, false),
        ("net", net, false),
    ] {
        let namespace_flags = u64::from(namespace_flags.cast_unsigned());
        let checked = validate(&one(key), namespace_flags);
        assert_eq!(checked.is_ok(), good, "{key}");
        if let Err(failure) = checked {
            assert!(failure.message.contains(key), "{failure}");
        }
    }
}

#[test]
fn path_follows_the_sysctl_key_syntax() {
    for (key, want) in [
        ("net.ipv4.ip_forward", "net/ipv4/ip_forward"),
        ("net/ipv4/conf/eth0.1/x", "net/ipv4/conf/eth0.1/x"),
        ("net.ipv4.conf.eth0/1.x", "net/ipv4/conf/eth0.1/x"),
    ] {
        assert_eq!(path(key), want);
    }
}
