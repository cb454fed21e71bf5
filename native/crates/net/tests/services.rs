//! Tests service virtual IPs and egress on real namespaces.

mod common;

use common::network::Network;
use common::servers::{Server, ask, udp};
use common::{can_run, pings, run};
use std::io;

const SERVICE: &str = "10.0.9.100";

#[test]
fn connections_are_balanced_round_robin() {
    if !can_run("connections_are_balanced_round_robin") {
        return;
    }
    let network = Network::new(false);
    let _servers =
        [2, 3, 4].map(|number| Server::start(network.container(number), &format!("c{number}"), 80));
    let address = format!("{SERVICE}:80");
    network.serve(&[]);
    for client in [2, 4] {
        let client = network.container(client);
        let refused = ask(client, &address).unwrap_err();
        assert_eq!(
            refused.kind(),
            io::ErrorKind::ConnectionRefused,
            "no peer is reachable"
        );
        assert!(pings(client, SERVICE, "56"), "the address itself answers");
    }
    network.serve(&["10.0.9.2", "10.0.9.3", "10.0.9.4"]);
    for client in [2, 4, 5] {
        let mut answers: Vec<String> = (0..6)
            .map(|_| ask(network.container(client), &address).unwrap())
            .collect();
        assert_eq!(answers[..3], answers[3..], "in turn");
        answers.truncate(3);
        answers.sort();
        let expected = [2, 3, 4].map(|backend| {
            // A container that connects to itself sees the gateway as the client.
            let seen = if backend == client { 1 } else { client };
            format!("c{backend} 10.0.9.{seen}")
        });
        assert_eq!(answers, expected, "each backend sees the client");
    }
}

#[test]
fn a_udp_flow_leaves_a_removed_backend() {
    if !can_run("a_udp_flow_leaves_a_removed_backend") {
        return;
    }
    let network = Network::new(false);
    let [c3, c4] = [3, 4].map(|number| udp(network.container(number), "0.0.0.0:53"));
    let client = udp(network.container(2), "10.0.9.2:5353");
    let mut buffer = [0; 8];
    network.serve(&[]);
    client.send_to(b"none", (SERVICE, 53)).unwrap();
    for (backend, address) in [(&c3, "10.0.9.3"), (&c4, "10.0.9.4"), (&c3, "10.0.9.3")] {
        network.serve(&[address]);
        client.send_to(b"hello", (SERVICE, 53)).unwrap();
        let (length, from) = backend.recv_from(&mut buffer).unwrap();
        assert_eq!(
            (&buffer[..length], from.to_string().as_str()),
            (&b"hello"[..], "10.0.9.2:5353")
        );
        backend.send_to(b"answer", from).unwrap();
        let (_, from) = client.recv_from(&mut buffer).unwrap();
        assert_eq!(from.to_string(), format!("{SERVICE}:53"));
    }
}

#[test]
fn egress_works_and_inbound_connections_are_blocked() {
    if !can_run("egress_works_and_inbound_connections_are_blocked") {
        return;
    }
    let network = Network::new(false);
    let c2 = network.container(2);
    let [h1, h2] = &network.hosts;
    let _outside = Server::start(h2, "outside", 8000);
    let _inside = Server::start(c2, "c2", 80);
    assert_eq!(ask(c2, "10.77.0.2:8000").unwrap(), "outside 10.77.0.1");
    assert!(pings(c2, "10.77.0.2", "1422"));
    assert_eq!(
        ask(h1, "10.0.9.2:80").unwrap_err().kind(),
        io::ErrorKind::NetworkUnreachable,
        "the host has no route to an overlay network"
    );
    // An earlier release added such a route. The next core removes it.
    let first = network.fixture.full_name("h1");
    let route = [
        "-n",
        &first,
        "route",
        "add",
        "10.0.9.0/24",
        "via",
        "169.254.100.1",
        "proto",
        "static",
    ];
    run("ip", &route);
    assert_eq!(ask(h1, "10.0.9.2:80").unwrap(), "c2 169.254.127.1");
    drop(network.fixture.handler(h1, "h1"));
    assert!(ask(h1, "10.0.9.2:80").is_err());
    run("ip", &route);
    // A neighboring host with a route to the network cannot reach it at either address.
    let host = network.fixture.full_name("h2");
    for address in ["10.0.9.2", "169.254.100.1"] {
        let route = format!("{address}/32");
        run(
            "ip",
            &["-n", &host, "route", "replace", &route, "via", "10.77.0.1"],
        );
        assert!(!pings(h2, address, "56"), "{address}");
    }
}
