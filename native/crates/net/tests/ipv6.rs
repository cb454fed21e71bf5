//! Tests IPv6 networks on real namespaces.

mod common;

use common::network::Network;
use common::servers::{Server, ask, udp};
use common::{apply, apply_all, can_run, run};
use serde_json::json;
use std::io;

#[test]
fn containers_have_ipv6_connectivity_egress_and_published_ports() {
    if !can_run("containers_have_ipv6_connectivity_egress_and_published_ports") {
        return;
    }
    let network = Network::new(false);
    let [h1, h2] = &network.hosts;
    let [one, _] = &network.handlers;
    for (host, address) in [("h1", "fc01::1/64"), ("h2", "fc01::2/64")] {
        let host = network.fixture.full_name(host);
        run(
            "ip",
            &["-n", &host, "addr", "add", address, "dev", "cable", "nodad"],
        );
    }
    let operations = json!([
        {"op": "ipv6-add", "sandbox": "ov-1", "address": "fd00::1/64"},
        endpoint(2),
        endpoint(3),
        {"op": "port-put", "protocol": "tcp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}]},
        {"op": "port-put", "protocol": "tcp", "port": 8080, "address": "::", "targets": [{"address": "fd00::2", "port": 80}]},
        {"op": "port-put", "protocol": "tcp", "port": 8081, "address": "fc01::1", "targets": [{"address": "fd00::3", "port": 80}]},
    ]);
    // Apply twice, to check idempotency.
    for _ in 0..2 {
        apply_all(one, operations.clone());
    }
    let (c2, c3) = (network.container(2), network.container(3));
    let _servers = [
        (c2, "c2", 80),
        (c3, "c3", 80),
        (h2.as_path(), "outside", 8000),
    ]
    .map(|(namespace, name, port)| Server::start_on(namespace, "::", name, port));
    for (label, client, address, answer) in [
        ("a neighbour", c3, "[fd00::2]:80", "c2 fd00::3"),
        ("the way out", c2, "[fc01::2]:8000", "outside fc01::1"),
        ("another machine", h2, "[fc01::1]:8080", "c2 fc01::2"),
        ("one address", h2, "[fc01::1]:8081", "c3 fc01::2"),
        ("the machine itself", h1, "[fc01::1]:8080", "c2 fc01::1"),
        (
            "by IPv4 as before",
            h2,
            "10.77.0.1:8080",
            "c2 ::ffff:10.77.0.2",
        ),
    ] {
        let actual = ask(client, address).unwrap_or_else(|error| panic!("{label}: {error}"));
        assert_eq!(actual, answer, "{label}");
    }
    for (label, client) in [("a neighbour", c3), ("itself", c2)] {
        let actual =
            ask(client, "[fc01::1]:8080").unwrap_or_else(|error| panic!("{label}: {error}"));
        assert!(
            actual.starts_with("c2 fd73:686f:616c::"),
            "{label}: {actual}"
        );
    }
    // A neighboring host with a route to the network still cannot reach it.
    let outside = network.fixture.full_name("h2");
    run(
        "ip",
        &[
            "-n",
            &outside,
            "-6",
            "route",
            "add",
            "fd00::/64",
            "via",
            "fc01::1",
        ],
    );
    let refused = ask(h2, "[fd00::2]:80").unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
    // A restarted core adopts the ports.
    let found = network.fixture.handler(h1, "h1");
    for handler in [one, &found] {
        let dump = handler.network_dump().unwrap();
        assert_eq!(dump["sandboxes"][0]["ipv6"], "fd00::1/64");
        assert_eq!(
            dump["ports"],
            json!([
                {"protocol": "tcp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}]},
                {"protocol": "tcp", "port": 8080, "address": "::", "targets": [{"address": "fd00::2", "port": 80}]},
                {"protocol": "tcp", "port": 8081, "address": "fc01::1", "targets": [{"address": "fd00::3", "port": 80}]},
            ])
        );
    }
    apply_all(
        one,
        json!([{"op": "port-remove", "protocol": "tcp", "port": 8080, "address": "::"}]),
    );
    let refused = ask(h2, "[fc01::1]:8080").unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
}

#[test]
fn ports_that_cannot_be_published_are_reported() {
    if !can_run("ports_that_cannot_be_published_are_reported") {
        return;
    }
    let network = Network::new(false);
    let [one, _] = &network.handlers;
    let _process = udp(&network.hosts[0], "[::]:53");
    let two = json!([{"address": "fd00::2", "port": 80}, {"address": "fd00::3", "port": 80}]);
    let to = json!([{"address": "fd00::2", "port": 80}]);
    for (protocol, port, address, targets, code) in [
        ("tcp", 8080, "fc01::9", &to, "invalid"),
        ("tcp", 8080, "fd00::x", &to, "invalid"),
        ("tcp", 8080, "::", &two, "invalid"),
        ("udp", 53, "::", &to, "conflict"),
    ] {
        let failure = apply(
            one,
            json!([{"op": "port-put", "protocol": protocol, "port": port, "address": address, "targets": targets}]),
        )
        .remove(0);
        assert_eq!(failure["code"], code, "{address}: {failure}");
    }
    assert_eq!(one.network_dump().unwrap()["ports"], json!([]));
}

#[test]
fn a_network_of_two_hosts_and_its_services_have_ipv6() {
    if !can_run("a_network_of_two_hosts_and_its_services_have_ipv6") {
        return;
    }
    let network = Network::new(false);
    let service = |backends: &[&str]| json!({"op": "service-put", "sandbox": "ov-1", "address": "fd00::64", "backends": backends});
    for (host, handler) in network.handlers.iter().enumerate() {
        let mut operations =
            vec![json!({"op": "ipv6-add", "sandbox": "ov-1", "address": "fd00::1/64"})];
        for number in 2..6 {
            let mac = format!("02:42:0a:00:09:{number:02x}");
            operations.push(if (number < 4) == (host == 0) {
                endpoint(number)
            } else {
                json!({"op": "neighbour-put", "sandbox": "ov-1", "address": format!("fd00::{number}"), "mac": mac})
            });
        }
        operations.push(service(&["fd00::2", "fd00::4"]));
        apply_all(handler, operations.into());
    }
    let _servers = [2, 4]
        .map(|number| Server::start_on(network.container(number), "::", &format!("c{number}"), 80));
    for (client, address, answer) in [
        (5, "[fd00::2]:80", "c2 fd00::5"),
        (3, "[fd00::4]:80", "c4 fd00::3"),
        (3, "10.0.9.4:80", "c4 ::ffff:10.0.9.3"),
    ] {
        let actual = ask(network.container(client), address);
        assert_eq!(actual.unwrap(), answer, "c{client} asks {address}");
    }
    for client in [2, 3, 5] {
        let mut answers: Vec<String> = (0..2)
            .map(|_| ask(network.container(client), "[fd00::64]:80").unwrap())
            .collect();
        answers.sort();
        // A container that connects to itself sees the gateway as the client.
        let seen = if client == 2 { 1 } else { client };
        assert_eq!(
            answers,
            [format!("c2 fd00::{seen}"), format!("c4 fd00::{client}")]
        );
    }
    let [one, _] = &network.handlers;
    let sandbox = || one.network_dump().unwrap()["sandboxes"][0].clone();
    assert_eq!(
        sandbox()["services"],
        json!([{"address": "fd00::64", "backends": ["fd00::2", "fd00::4"]}])
    );
    assert_eq!(
        sandbox()["neighbours"].as_array().unwrap().last().unwrap()["address"],
        "fd00::5"
    );
    apply_all(one, json!([service(&[])]));
    let refused = ask(network.container(3), "[fd00::64]:80").unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    apply_all(
        one,
        json!([
            {"op": "service-remove", "sandbox": "ov-1", "address": "fd00::64"},
            {"op": "neighbour-remove", "sandbox": "ov-1", "address": "fd00::5"},
        ]),
    );
    assert_eq!(sandbox()["services"], json!([]));
}

/// Builds the operation that adds a container of `Network` again, with IPv6.
fn endpoint(number: usize) -> serde_json::Value {
    json!({"op": "endpoint-add", "sandbox": "ov-1", "port": format!("v{number}"), "containerId": format!("c{number}"), "name": "eth0",
        "address": format!("10.0.9.{number}/24"), "mac": format!("02:42:0a:00:09:{number:02x}"), "mtu": 1450, "gateway": "10.0.9.1",
        "ipv6": {"address": format!("fd00::{number}/64"), "gateway": "fd00::1"}})
}
