//! Tests that the core never deletes or overwrites host links, routes, sysctls or files that it did
//! not create.

mod common;

use common::network::Network;
use common::{Fixture, apply, apply_all, can_run, inside, run};
use serde_json::{Value, json};
use std::fs;

fn uplink(device: &str) -> Value {
    json!({"op": "uplink-add", "sandbox": "ov-1", "device": device, "address": "169.254.100.1", "subnet": "10.0.9.0/24", "masquerade": false})
}

fn remove_uplink(device: &str) -> Value {
    json!({"op": "uplink-remove", "sandbox": "ov-1", "device": device})
}

/// Runs `ip` in the first host's namespace.
fn ip(fixture: &Fixture, arguments: &str) -> String {
    let namespace = fixture.full_name("h1");
    let words: Vec<&str> = ["-n", &namespace]
        .into_iter()
        .chain(arguments.split(' '))
        .collect();
    run("ip", &words)
}

#[test]
fn a_foreign_veth_with_our_prefix_is_kept() {
    if !can_run("a_foreign_veth_with_our_prefix_is_kept") {
        return;
    }
    let network = Network::new(false);
    ip(
        &network.fixture,
        "link add shoal-local type veth peer name theirs",
    );
    let operations = json!([remove_uplink("shoal-local"), uplink("shoal-local")]);
    for failure in apply(&network.handlers[0], operations) {
        assert_eq!(failure["code"], "conflict", "{failure}");
    }
    assert!(ip(&network.fixture, "-o link").contains("theirs@shoal-local"));
}

#[test]
fn only_the_bridges_and_ports_of_this_core_are_changed() {
    if !can_run("only_the_bridges_and_ports_of_this_core_are_changed") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let (one, other) = (fixture.handler(&h1, "h1"), fixture.handler(&h1, "other"));
    let add = |device: &str| json!({"op": "host-bridge-add", "device": device, "address": "172.17.0.1/16", "mtu": 1400, "mode": "nat", "isolated": false});
    let remove = |device: &str| json!({"op": "host-bridge-remove", "device": device});
    ip(&fixture, "link add docker0 type bridge");
    apply_all(&other, json!([add("shoal0")]));
    apply_all(&one, json!([add("br-own")]));
    ip(
        &fixture,
        "link add vethtap master br-own up type veth peer name guest",
    );
    let before = ip(&fixture, "-o -4 address");
    let foreign_port = json!({"op": "host-endpoint-remove", "bridge": "br-own", "port": "vethtap"});
    let operations = json!([
        add("docker0"),
        remove("docker0"),
        add("shoal0"),
        remove("shoal0"),
        foreign_port
    ]);
    for failure in apply(&one, operations) {
        assert_eq!(failure["code"], "conflict", "{failure}");
    }
    assert_eq!(ip(&fixture, "-o -4 address"), before);
    let settings =
        json!({"address": "172.17.0.1/16", "mtu": 1400, "mode": "nat", "isolated": false});
    assert_eq!(
        one.network_dump().unwrap()["bridges"],
        json!([{"device": "br-own", "settings": settings, "ports": []}])
    );
    apply_all(&one, json!([remove("br-own"), remove("br-own")]));
    let left = ip(&fixture, "-o link");
    let kept = ["docker0", "shoal0", "vethtap", "br-own"].map(|name| left.contains(name));
    assert_eq!(kept, [true, true, true, false]);
}

#[test]
fn routes_and_timeouts_of_the_operator_are_kept() {
    if !can_run("routes_and_timeouts_of_the_operator_are_kept") {
        return;
    }
    const TIMEOUT: &str = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait";
    let network = Network::new(false);
    let (fixture, handler, host) = (&network.fixture, &network.handlers[0], &network.hosts[0]);
    apply_all(handler, json!([remove_uplink("shoal001001")]));
    inside(host, || fs::write(TIMEOUT, "15"));
    ip(fixture, "route add blackhole 10.0.9.0/24");
    ip(fixture, "-6 route add blackhole fd00:9::/64");
    let routes =
        || ip(fixture, "route show 10.0.9.0/24") + &ip(fixture, "-6 route show fd00:9::/64");
    let before = routes();
    let ipv6 = json!({"op": "ipv6-add", "sandbox": "ov-1", "address": "fd00:9::1/64"});
    apply_all(handler, json!([uplink("shoal001001"), ipv6]));
    assert_eq!(routes(), before);
    apply_all(
        handler,
        json!([{"op": "sandbox-remove", "sandbox": "ov-1"}]),
    );
    assert_eq!(routes(), before);
    assert_eq!(inside(host, || fs::read_to_string(TIMEOUT)).trim(), "15");
}

#[test]
fn foreign_files_in_the_namespace_directory_are_kept() {
    if !can_run("foreign_files_in_the_namespace_directory_are_kept") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let directory = fixture.directory("h1-netns");
    fs::create_dir_all(&directory).unwrap();
    let files = [("notes.txt", "text"), ("ov-notes", "text"), ("empty", "")];
    for (name, content) in files {
        fs::write(directory.join(name), content).unwrap();
    }
    let handler = fixture.handler(&h1, "h1");
    apply_all(
        &handler,
        json!([{"op": "sandbox-remove", "sandbox": "ov-notes"}]),
    );
    for (name, content) in files {
        assert_eq!(fs::read_to_string(directory.join(name)).unwrap(), content);
    }
}
