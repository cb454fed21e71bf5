//! Tests published ports on real namespaces.

mod common;

use common::network::Network;
use common::servers::{Server, ask, udp, wait_until_free};
use common::{apply, apply_all, can_run, inside, run};
use serde_json::{Value, json};
use std::io;
use std::net::TcpListener;

#[test]
fn every_host_forwards_to_every_task() {
    if !can_run("every_host_forwards_to_every_task") {
        return;
    }
    let network = Network::new(true);
    let _servers =
        [2, 4].map(|number| Server::start(network.container(number), &format!("c{number}"), 80));
    network.publish("tcp", 8080, &[("10.0.9.2", 80), ("10.0.9.4", 80)]);
    let [h1, h2] = &network.hosts;
    let clients = [
        ("another machine", h2.as_path(), "10.77.0.1:8080", 241),
        ("the other way", h1, "10.77.0.2:8080", 242),
        ("the machine itself", h1, "10.77.0.1:8080", 241),
        ("its loopback address", h1, "127.0.0.1:8080", 241),
        (
            "a container there",
            network.container(3),
            "10.77.0.1:8080",
            241,
        ),
        ("a task itself", network.container(2), "10.77.0.1:8080", 241),
        (
            "a container elsewhere",
            network.container(5),
            "10.77.0.1:8080",
            241,
        ),
    ];
    for (label, client, address, node) in clients {
        let mut answers: Vec<String> = (0..4)
            .map(|_| ask(client, address).unwrap_or_else(|error| panic!("{label}: {error}")))
            .collect();
        assert_eq!(answers[..2], answers[2..], "{label}: round-robin");
        answers.truncate(2);
        answers.sort();
        let expected = [2, 4].map(|task| format!("c{task} 10.0.9.{node}"));
        assert_eq!(answers, expected, "{label}");
    }
    network.publish("tcp", 8080, &[]);
    for address in ["10.77.0.1:8080", "127.0.0.1:8080"] {
        let refused = ask(h1, address).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}

#[test]
fn every_host_forwards_to_every_task_preserving_the_client_address() {
    if !can_run("every_host_forwards_to_every_task_preserving_the_client_address") {
        return;
    }
    let network = Network::new(true);
    let _servers =
        [2, 4].map(|number| Server::start(network.container(number), &format!("c{number}"), 80));
    let datagrams = udp(network.container(4), "0.0.0.0:53");
    let publish = |keeps_client: bool| {
        network.both(json!([
            {"op": "port-put", "protocol": "tcp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}, {"address": "10.0.9.4", "port": 80}], "keepsClient": keeps_client},
            {"op": "port-put", "protocol": "udp", "port": 5300, "targets": [{"address": "10.0.9.4", "port": 53}], "keepsClient": keeps_client},
        ]));
    };
    // Like the ingress network, this one has a service address, which requires filtering bridged
    // packets.
    network.serve(&[]);
    publish(true);
    let [h1, h2] = &network.hosts;
    let clients = [
        ("another machine", h2.as_path(), "10.77.0.1", "10.77.0.2"),
        ("the other way", h1, "10.77.0.2", "10.77.0.1"),
        ("the machine itself", h1, "10.77.0.1", "10.77.0.1"),
        // Loopback and container addresses are not routable outside the host, so the task sees the
        // node's address.
        ("its loopback address", h1, "127.0.0.1", "10.0.9.241"),
        (
            "a task itself",
            network.container(2),
            "10.77.0.1",
            "10.0.9.241",
        ),
        (
            "a container elsewhere",
            network.container(5),
            "10.77.0.1",
            "10.77.0.2",
        ),
    ];
    for (label, client, host, seen) in clients {
        let mut answers: Vec<String> = (0..2)
            .map(|_| {
                ask(client, &format!("{host}:8080"))
                    .unwrap_or_else(|error| panic!("{label}: {error}"))
            })
            .collect();
        answers.sort();
        assert_eq!(
            answers,
            [2, 4].map(|task| format!("c{task} {seen}")),
            "{label}"
        );
    }
    // Replies in a UDP flow return through the host that its latest packet came through.
    let client = udp(h2, "10.77.0.2:5353");
    let mut buffer = [0; 8];
    for host in ["10.77.0.1:5300", "10.77.0.1:5300"] {
        client.send_to(b"hello", host).unwrap();
        let (_, from) = datagrams.recv_from(&mut buffer).unwrap();
        assert_eq!(from.to_string(), "10.77.0.2:5353");
        datagrams.send_to(b"answer", from).unwrap();
        let (_, from) = client.recv_from(&mut buffer).unwrap();
        assert_eq!(from.to_string(), host);
    }
    let kept = |port: &Value| port["keepsClient"] == json!(true);
    let dump = || network.handlers[0].network_dump().unwrap()["ports"].clone();
    assert!(dump().as_array().unwrap().iter().all(kept));
    publish(false);
    assert!(!dump().as_array().unwrap().iter().any(kept));
    assert!(ask(h2, "10.77.0.1:8080").unwrap().ends_with("10.0.9.241"));
}

#[test]
fn a_local_task_sees_the_client_address() {
    if !can_run("a_local_task_sees_the_client_address") {
        return;
    }
    let network = Network::new(false);
    let _server = Server::start(network.container(2), "c2", 80);
    let [h1, h2] = &network.hosts;
    apply_all(
        &network.handlers[0],
        json!([{"op": "port-put", "protocol": "tcp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}]}]),
    );
    assert_eq!(ask(h2, "10.77.0.1:8080").unwrap(), "c2 10.77.0.2");
    assert_eq!(ask(h1, "10.77.0.1:8080").unwrap(), "c2 10.77.0.1");
    assert_eq!(ask(h1, "127.0.0.1:8080").unwrap(), "c2 169.254.127.1");
}

#[test]
fn a_port_has_only_one_owner() {
    if !can_run("a_port_has_only_one_owner") {
        return;
    }
    let network = Network::new(true);
    let [h1, _] = &network.hosts;
    let [one, _] = &network.handlers;
    let put = |port: u16, address: &str| json!([{"op": "port-put", "protocol": "tcp", "port": port, "targets": [{"address": address, "port": 80}]}]);
    let server = Server::start(h1, "own", 8000);
    let failure = apply(one, put(8000, "10.0.9.2")).remove(0);
    assert_eq!(
        (failure["code"].as_str(), failure["message"].as_str()),
        (
            Some("conflict"),
            Some("port 8000/tcp is used by a process of this machine")
        )
    );
    assert_eq!(one.network_dump().unwrap()["ports"], json!([]));
    assert!(ask(h1, "127.0.0.1:8000").unwrap().starts_with("own"));
    drop(server);
    // The previous server's connections are still closing.
    apply_all(one, put(8000, "10.0.9.2"));
    let listen = |port: u16| inside(h1, || Ok(TcpListener::bind(("0.0.0.0", port)).map(drop)));
    apply_all(one, put(8001, "10.0.9.2"));
    assert_eq!(listen(8001).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    for (port, address, code) in [
        (0, "10.0.9.2", "invalid"),
        (8002, "10.0.9.256", "invalid"),
        (8002, "10.0.8.2", "not-found"),
    ] {
        assert_eq!(apply(one, put(port, address))[0]["code"], code, "{address}");
    }
    listen(8002).unwrap();
    for _ in 0..2 {
        apply_all(
            one,
            json!([{"op": "port-remove", "protocol": "tcp", "port": 8001}]),
        );
    }
    wait_until_free(h1, 8001);
}

#[test]
fn a_port_published_on_one_address_is_open_only_there() {
    if !can_run("a_port_published_on_one_address_is_open_only_there") {
        return;
    }
    let network = Network::new(true);
    let _servers =
        [2, 3].map(|number| Server::start(network.container(number), &format!("c{number}"), 80));
    let [h1, h2] = &network.hosts;
    let [one, _] = &network.handlers;
    let put = |port: u16, address: Value, to: &str| json!([{"op": "port-put", "protocol": "tcp", "port": port, "address": address, "targets": [{"address": to, "port": 80}]}]);
    apply_all(one, put(8080, json!("127.0.0.1"), "10.0.9.3"));
    let refused = ask(h2, "10.77.0.1:8080").unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    apply_all(one, put(8080, json!("10.77.0.1"), "10.0.9.2"));
    for (client, address, name) in [
        (h2, "10.77.0.1:8080", "c2"),
        (h1, "10.77.0.1:8080", "c2"),
        (h1, "127.0.0.1:8080", "c3"),
    ] {
        let answer = ask(client, address).unwrap();
        assert!(answer.starts_with(name), "{address}: {answer}");
    }
    // The same number on two addresses is two separate ports, also after a restart of the core.
    let found = network.fixture.handler(h1, "h1");
    for handler in [one, &found] {
        assert_eq!(
            handler.network_dump().unwrap()["ports"],
            json!([
                {"protocol": "tcp", "port": 8080, "address": "10.77.0.1", "targets": [{"address": "10.0.9.2", "port": 80}]},
                {"protocol": "tcp", "port": 8080, "address": "127.0.0.1", "targets": [{"address": "10.0.9.3", "port": 80}]},
            ])
        );
    }
    for (port, address, code) in [
        (8080, json!(null), "conflict"),
        (8080, json!("0.0.0.0"), "conflict"),
        (8081, json!("10.77.0.9"), "invalid"),
        (8081, json!("::1"), "invalid"),
    ] {
        let failure = apply(one, put(port, address.clone(), "10.0.9.2")).remove(0);
        assert_eq!(failure["code"], code, "{address}: {failure}");
    }
    let listen = |address: &str| inside(h1, || Ok(TcpListener::bind((address, 8080)).map(drop)));
    assert_eq!(
        listen("127.0.0.1").unwrap_err().kind(),
        io::ErrorKind::AddrInUse
    );
    listen("127.0.0.2").unwrap();
    apply_all(
        one,
        json!([{"op": "port-remove", "protocol": "tcp", "port": 8080, "address": "10.77.0.1"}]),
    );
    let refused = ask(h2, "10.77.0.1:8080").unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    assert!(ask(h1, "127.0.0.1:8080").unwrap().starts_with("c3"));
    // It is also unreachable for another host that routes 127.0.0.1 to this one.
    let name = network.fixture.full_name("h2");
    run("ip", &["-n", &name, "addr", "flush", "dev", "lo"]);
    run(
        "ip",
        &["-n", &name, "route", "add", "127.0.0.1", "via", "10.77.0.1"],
    );
    assert_eq!(
        ask(h2, "127.0.0.1:8080").unwrap_err().kind(),
        io::ErrorKind::TimedOut
    );
}

#[test]
fn a_udp_flow_follows_changes_to_its_port() {
    if !can_run("a_udp_flow_follows_changes_to_its_port") {
        return;
    }
    let network = Network::new(true);
    let [c2, c4] = [2, 4].map(|number| udp(network.container(number), "0.0.0.0:53"));
    let client = udp(&network.hosts[1], "10.77.0.2:5353");
    let mut buffer = [0; 8];
    for (port, open_on) in [(5300, json!(null)), (5301, json!("10.77.0.1"))] {
        let at = format!("10.77.0.1:{port}");
        // The flow exists before the port is published.
        client.send_to(b"early", &at).unwrap();
        for (task, address) in [(&c2, "10.0.9.2"), (&c4, "10.0.9.4"), (&c2, "10.0.9.2")] {
            apply_all(
                &network.handlers[0],
                json!([{"op": "port-put", "protocol": "udp", "port": port, "address": open_on, "targets": [{"address": address, "port": 53}]}]),
            );
            client.send_to(b"hello", &at).unwrap();
            let (_, from) = task.recv_from(&mut buffer).unwrap();
            task.send_to(b"answer", from).unwrap();
            let (_, from) = client.recv_from(&mut buffer).unwrap();
            assert_eq!(from.to_string(), at);
        }
    }
}

#[test]
fn one_failing_port_does_not_affect_the_rest_of_a_range() {
    if !can_run("one_failing_port_does_not_affect_the_rest_of_a_range") {
        return;
    }
    const TAKEN: u16 = 20_100;
    let network = Network::new(false);
    let (handler, [h1, h2]) = (&network.handlers[0], &network.hosts);
    let _servers = [
        (network.container(2), "c2", 80),
        (h1.as_path(), "host", TAKEN),
    ]
    .map(|(namespace, name, port)| Server::start(namespace, name, port));
    let range = 20_000..20_300_u16;
    let puts = range.clone().map(|port| {
        json!({"op": "port-put", "protocol": "tcp", "port": port, "targets": [{"address": "10.0.9.2", "port": 80}]})
    });
    let failures = range.clone().zip(apply(handler, puts.collect()));
    let failed: Vec<u16> = failures
        .filter(|(_, failure)| !failure.is_null())
        .map(|(port, _)| port)
        .collect();
    assert_eq!(failed, [TAKEN]);
    for (port, server) in [(20_000, "c2"), (TAKEN, "host"), (20_299, "c2")] {
        let answer = ask(h2, &format!("10.77.0.1:{port}")).unwrap();
        assert_eq!(answer, format!("{server} 10.77.0.2"));
    }
    let dumped = handler.network_dump().unwrap();
    assert_eq!(
        dumped["ports"][0]["targets"],
        json!([{"address": "10.0.9.2", "port": 80}])
    );
    let removals = range.map(|port| json!({"op": "port-remove", "protocol": "tcp", "port": port}));
    apply_all(handler, removals.collect());
    assert_eq!(handler.network_dump().unwrap()["ports"], json!([]));
}
