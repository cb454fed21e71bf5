//! Tests uplink options on real namespaces: a custom device name, and routed mode, in which
//! containers keep their own source addresses.

mod common;

use common::network::Network;
use common::servers::{Server, ask};
use common::{apply, apply_all, can_run, run};
use serde_json::{Value, json};

fn uplink(device: &str, routed: bool) -> Value {
    json!({"op": "uplink-add", "sandbox": "ov-1", "device": device, "address": "169.254.100.1", "subnet": "10.0.9.0/24", "masquerade": false, "routed": routed})
}

#[test]
fn containers_keep_their_addresses_and_the_device_has_its_name() {
    if !can_run("containers_keep_their_addresses_and_the_device_has_its_name") {
        return;
    }
    let network = Network::new(false);
    let [h1, h2] = &network.hosts;
    let [one, two] = &network.handlers;
    apply_all(two, json!([{"op": "sandbox-remove", "sandbox": "ov-1"}]));
    // Without its VXLAN device, the sandbox is a node-local network, to which the host has a route.
    let tunnel = common::busybox(&network.sandbox("h1"), &["ip", "link", "del", "vxlan0"]);
    assert!(tunnel.status.success());
    apply_all(
        one,
        json!([{"op": "uplink-remove", "sandbox": "ov-1", "device": "shoal001001"}, uplink("br.web", true), uplink("br.web", true)]),
    );
    let there = &one.network_dump().unwrap()["sandboxes"][0]["uplink"];
    assert_eq!(
        (&there["device"], &there["routed"]),
        (&json!("br.web"), &json!(true))
    );
    let other = network.fixture.full_name("h2");
    run(
        "ip",
        &[
            "-n",
            &other,
            "route",
            "add",
            "10.0.9.0/24",
            "via",
            "10.77.0.1",
        ],
    );
    apply_all(
        one,
        json!([{"op": "port-put", "protocol": "tcp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}]}]),
    );
    let (c2, c3) = (network.container(2), network.container(3));
    let _servers = [(c2, "c2", 80), (h2.as_path(), "outside", 8000)]
        .map(|(namespace, name, port)| Server::start(namespace, name, port));
    for (label, client, address, answer) in [
        ("the way out", c3, "10.77.0.2:8000", "outside 10.0.9.3"),
        ("a published port", h2, "10.77.0.1:8080", "c2 10.77.0.2"),
        ("the machine itself", h1, "10.77.0.1:8080", "c2 10.77.0.1"),
        (
            "a neighbour by the port",
            c3,
            "10.77.0.1:8080",
            "c2 169.254.127.1",
        ),
        (
            "itself by the port",
            c2,
            "10.77.0.1:8080",
            "c2 169.254.127.1",
        ),
    ] {
        let actual = ask(client, address).unwrap_or_else(|error| panic!("{label}: {error}"));
        assert_eq!(actual, answer, "{label}");
    }
    assert!(
        ask(h2, "10.0.9.2:80").is_err(),
        "the address is not directly reachable"
    );

    // Switch back to masquerading, which replaces the containers' addresses with the host's.
    apply_all(
        one,
        json!([{"op": "uplink-remove", "sandbox": "ov-1", "device": "br.web"}, uplink("br.web", false)]),
    );
    assert_eq!(ask(c3, "10.77.0.2:8000").unwrap(), "outside 10.77.0.1");
    assert!(ask(h2, "10.0.9.2:80").is_err(), "nor does anybody then");
}

#[test]
fn a_device_name_in_use_on_the_host_is_rejected() {
    if !can_run("a_device_name_in_use_on_the_host_is_rejected") {
        return;
    }
    let network = Network::new(false);
    let [one, _] = &network.handlers;
    let failures = apply(
        one,
        json!([{"op": "uplink-remove", "sandbox": "ov-1", "device": "cable"}, uplink("cable", false)]),
    );
    for failure in failures {
        let message = failure["message"].as_str().unwrap();
        assert!(
            message.contains("another interface named cable"),
            "{message}"
        );
    }
}
