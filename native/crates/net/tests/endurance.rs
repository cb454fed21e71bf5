//! Tests networks under load, across restarts and after crashes.

mod common;

use common::network::Network;
use common::servers::{Server, ask, wait_until_free};
use common::{Fixture, apply_all, can_run, inside, run};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const SERVICE: &str = "10.0.9.100:80";

#[test]
fn backends_are_replaced_without_a_failed_connection() {
    if !can_run("backends_are_replaced_without_a_failed_connection") {
        return;
    }
    const ROUNDS: usize = 12;
    let network = Network::new(true);
    let start = |number: usize| Server::start(network.container(number), &format!("c{number}"), 80);
    // Use few source ports, so that each is reused while its previous conntrack entry still exists.
    for client in [2, 5] {
        let range = || std::fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40015");
        inside(network.container(client), range);
    }
    let offer = |backends: &[&str]| {
        network.serve(backends);
        let targets: Vec<_> = backends.iter().map(|address| (*address, 80)).collect();
        network.publish("tcp", 8080, &targets);
    };
    let mut old = (start(3), "10.0.9.3");
    offer(&[old.1]);
    let (stop, answered) = (AtomicBool::new(false), AtomicUsize::new(0));
    // The last server runs until all clients have stopped.
    let last = thread::scope(|scope| {
        let load = |from: &'static str, client: &Path, address: &'static str| {
            let (stop, answered, client) = (&stop, &answered, client.to_owned());
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    if let Err(error) = ask(&client, address) {
                        stop.store(true, Ordering::Relaxed);
                        panic!("{from}: {error}");
                    }
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            });
        };
        load("a container", network.container(2), SERVICE);
        load("a container elsewhere", network.container(5), SERVICE);
        load("another machine", &network.hosts[1], "10.77.0.1:8080");
        for round in 0..ROUNDS {
            let (number, address) = [(4, "10.0.9.4"), (3, "10.0.9.3")][round % 2];
            network.set_peer(number, true);
            let new = (start(number), address);
            offer(&[old.1, new.1]);
            let before = answered.load(Ordering::Relaxed);
            while answered.load(Ordering::Relaxed) < before + 30 && !stop.load(Ordering::Relaxed) {
                thread::yield_now();
            }
            offer(&[new.1]);
            old.0.finish();
            network.set_peer(7 - number, false);
            old = new;
        }
        stop.store(true, Ordering::Relaxed);
        old
    });
    drop(last);
    eprintln!("{} connections, none failed", answered.into_inner());
}

#[test]
fn two_hundred_backends_are_as_fast_as_two() {
    if !can_run("two_hundred_backends_are_as_fast_as_two") {
        return;
    }
    const ROUNDS: usize = 20;
    const CONNECTIONS: usize = 50;
    let network = Network::new(false);
    let backends: Vec<String> = (10..100)
        .chain(110..220)
        .map(|last| format!("10.0.9.{last}"))
        .collect();
    let owner = network.fixture.full_name("c3");
    for address in &backends {
        let address = format!("{address}/24");
        run(
            "ip",
            &["-n", &owner, "addr", "add", &address, "dev", "eth0"],
        );
    }
    let _server = Server::start(network.container(3), "c3", 80);
    let client = network.container(2);
    let time = |count: usize| {
        let some: Vec<&str> = backends.iter().take(count).map(String::as_str).collect();
        network.serve(&some);
        let mut times: Vec<Duration> = (0..CONNECTIONS)
            .map(|_| {
                let start = Instant::now();
                ask(client, SERVICE).unwrap();
                start.elapsed()
            })
            .collect();
        times.sort();
        times[CONNECTIONS / 2]
    };
    // The first connection to each backend waits for ARP.
    network.serve(&backends.iter().map(String::as_str).collect::<Vec<_>>());
    for _ in &backends {
        ask(client, SERVICE).unwrap();
    }
    // Other tests share the CPUs, so the median times of two adjacent short rounds are compared.
    let mut ratios: Vec<f64> = (0..ROUNDS)
        .map(|_| time(2).as_secs_f64() / time(200).as_secs_f64())
        .collect();
    ratios.sort_by(f64::total_cmp);
    eprintln!("speed with 200 backends over speed with 2: {ratios:.2?}");
    assert!(ratios[ROUNDS / 2] > 0.7, "{ratios:?}");
}

#[test]
fn a_restarted_core_adopts_everything_and_breaks_no_connection() {
    if !can_run("a_restarted_core_adopts_everything_and_breaks_no_connection") {
        return;
    }
    let network = Network::new(true);
    network.serve(&["10.0.9.4"]);
    network.publish("tcp", 8080, &[("10.0.9.4", 80)]);
    let listener = inside(network.container(4), || TcpListener::bind("0.0.0.0:80"));
    let connect = |from: &Path, to: &str| {
        let client = inside(from, || TcpStream::connect(to));
        (client, listener.accept().unwrap().0)
    };
    let mut connections = [
        connect(network.container(2), SERVICE),
        connect(&network.hosts[1], "10.77.0.1:8080"),
        connect(&network.hosts[0], "127.0.0.1:8080"),
    ];
    let mut talk = || {
        for (client, server) in &mut connections {
            for end in [&mut *client, &mut *server] {
                end.set_read_timeout(Some(Duration::from_secs(3))).unwrap();
            }
            let mut byte = [0];
            client.write_all(&[7]).unwrap();
            server.read_exact(&mut byte).unwrap();
            server.write_all(&byte).unwrap();
            client.read_exact(&mut byte).unwrap();
        }
    };
    talk();
    let Network {
        hosts,
        handlers: [one, two],
        fixture,
        ..
    } = network;
    let before = one.network_dump().unwrap();
    drop(one);
    talk();
    let one = fixture.handler(&hosts[0], "h1");
    assert_eq!(one.network_dump().unwrap(), before);
    talk();
    // Established connections survive replacing or removing the backends.
    for backends in [json!(["10.0.9.5"]), json!([])] {
        apply_all(
            &one,
            json!([{"op": "service-put", "sandbox": "ov-1", "address": "10.0.9.100", "backends": backends}]),
        );
        talk();
    }
    apply_all(
        &one,
        json!([{"op": "port-remove", "protocol": "tcp", "port": 8080}]),
    );
    talk();
    wait_until_free(&hosts[0], 8080);
    drop(two);
}

/// Returns the operations for a complete network.
fn full_network() -> Value {
    json!([
        {"op": "sandbox-add", "sandbox": "ov-1"},
        {"op": "bridge-add", "sandbox": "ov-1", "address": "10.0.9.1/24", "mac": null, "mtu": 1450},
        {"op": "vxlan-add", "sandbox": "ov-1", "vni": 4097, "local": "10.77.0.1", "port": 4789, "mtu": 1450},
        {"op": "uplink-add", "sandbox": "ov-1", "device": "shoal001001", "address": "169.254.100.1", "subnet": "10.0.9.0/24", "masquerade": true},
        {"op": "endpoint-add", "sandbox": "ov-1", "port": "v2", "containerId": "c2", "name": "eth0", "address": "10.0.9.2/24",
            "mac": "02:42:0a:00:09:02", "mtu": 1450, "gateway": "10.0.9.1"},
        {"op": "service-put", "sandbox": "ov-1", "address": "10.0.9.100", "backends": ["10.0.9.2"]},
        {"op": "port-put", "protocol": "tcp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}]},
        {"op": "port-put", "protocol": "udp", "port": 8080, "targets": [{"address": "10.0.9.2", "port": 80}]},
    ])
}

fn removal() -> Value {
    json!([
        {"op": "port-remove", "protocol": "tcp", "port": 8080},
        {"op": "port-remove", "protocol": "udp", "port": 8080},
        {"op": "service-remove", "sandbox": "ov-1", "address": "10.0.9.100"},
        {"op": "endpoint-remove", "sandbox": "ov-1", "port": "v2"},
        {"op": "uplink-remove", "sandbox": "ov-1", "device": "shoal001001"},
        {"op": "sandbox-remove", "sandbox": "ov-1"},
    ])
}

/// Captures the host's links, routes and packet filter, and the container's links.
fn capture_state(host: &Path, container: &Path) -> [String; 4] {
    let of = |namespace: &Path, program: &str, arguments: &[&str]| {
        inside(namespace, || Ok(run(program, arguments)))
    };
    [
        of(host, "ip", &["-br", "link"]),
        of(host, "ip", &["route"]),
        of(host, "nft", &["list", "ruleset"]),
        of(container, "ip", &["-br", "link"]),
    ]
}

#[test]
fn two_hundred_rounds_leave_nothing() {
    if !can_run("two_hundred_rounds_leave_nothing") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let c2 = fixture.namespace("c2");
    let one = fixture.handler(&h1, "h1");
    let mut first = None;
    for round in 0..200 {
        apply_all(&one, full_network());
        apply_all(&one, removal());
        if round % 50 == 0 || round == 199 {
            let now = capture_state(&h1, &c2);
            assert_eq!(first.get_or_insert_with(|| now.clone()), &now);
        }
    }
    assert_eq!(
        one.network_dump().unwrap(),
        json!({"sandboxes": [], "bridges": [], "ports": []})
    );
}

/// A helper that the next test runs as a subprocess. It creates and removes a network until it is
/// killed.
#[test]
#[ignore = "the other half of a_core_may_be_killed_at_any_moment"]
fn make_and_remove_until_killed() {
    let Some(directory) = std::env::var_os("SHOAL_NET_TEST_DIRECTORY") else {
        return;
    };
    let directory = Path::new(&directory);
    let container = std::env::var_os("SHOAL_NET_TEST_CONTAINER").unwrap();
    let handler = shoal_net::NetHandler::new(shoal_net::NetConfig {
        netns_dir: directory.join("h1-netns"),
        state_dir: directory.join("h1-state"),
        container_netns: Box::new(move |_| Some(container.clone().into())),
    })
    .unwrap();
    println!("ready");
    // Stop eventually, in case the parent test has died.
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(10) {
        handler.network(&json!({ "ops": full_network() })).unwrap();
        handler.network(&json!({ "ops": removal() })).unwrap();
    }
}

#[test]
fn a_core_may_be_killed_at_any_moment() {
    if !can_run("a_core_may_be_killed_at_any_moment") {
        return;
    }
    const KILLS: u64 = 25;
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let c2 = fixture.namespace("c2");
    let one = fixture.handler(&h1, "h1");
    apply_all(&one, full_network());
    let expected = one.network_dump().unwrap();
    apply_all(&one, removal());
    let nothing = capture_state(&h1, &c2);
    drop(one);
    for kill in 0..KILLS {
        let mut core = inside(&h1, || {
            Command::new(std::env::current_exe()?)
                .args([
                    "--ignored",
                    "--exact",
                    "--nocapture",
                    "make_and_remove_until_killed",
                ])
                .env("SHOAL_NET_TEST_DIRECTORY", fixture.directory(""))
                .env("SHOAL_NET_TEST_CONTAINER", &c2)
                .stdout(Stdio::piped())
                .spawn()
        });
        let mut output = core.stdout.take().unwrap();
        let mut received = Vec::new();
        while !received.ends_with(b"ready\n") {
            let mut byte = [0];
            output.read_exact(&mut byte).unwrap();
            received.push(byte[0]);
        }
        thread::sleep(Duration::from_micros(kill * 1700));
        core.kill().unwrap();
        core.wait().unwrap();
        let one = fixture.handler(&h1, "h1");
        if kill % 2 == 0 {
            apply_all(&one, full_network());
            assert_eq!(one.network_dump().unwrap(), expected, "after kill {kill}");
        }
        apply_all(&one, removal());
        assert_eq!(capture_state(&h1, &c2), nothing, "after kill {kill}");
    }
}
