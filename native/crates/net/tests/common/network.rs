//! A test network that spans two connected hosts, each with an uplink. Containers 2 and 3 are on
//! the first host, and 4 and 5 on the second.

use super::{Fixture, apply_all, run};
use serde_json::{Value, json};
use shoal_net::NetHandler;
use std::path::{Path, PathBuf};

pub struct Network {
    pub hosts: [PathBuf; 2],
    pub containers: [PathBuf; 4],
    pub handlers: [NetHandler; 2],
    /// Declared last so that it is dropped last, because it removes the namespaces that the other
    /// fields use.
    pub fixture: Fixture,
}

fn mac(number: usize) -> String {
    format!("02:42:0a:00:09:{number:02x}")
}

impl Network {
    /// Creates the network. With `masquerade`, it resembles the ingress network: each host has its
    /// own bridge address, 10.0.9.241 or 10.0.9.242.
    pub fn new(masquerade: bool) -> Self {
        let mut fixture = Fixture::new();
        let (h1, h2) = fixture.two_hosts();
        let containers = [2, 3, 4, 5].map(|number| fixture.namespace(&format!("c{number}")));
        let handlers = [fixture.handler(&h1, "h1"), fixture.handler(&h2, "h2")];
        for number in 2..6 {
            let container = fixture.full_name(&format!("c{number}"));
            run("ip", &["-n", &container, "link", "set", "lo", "up"]);
        }
        for (at, handler) in handlers.iter().enumerate() {
            apply_all(handler, network_of(at, masquerade));
        }
        Self {
            hosts: [h1, h2],
            containers,
            handlers,
            fixture,
        }
    }

    /// Sets the backends of the service 10.0.9.100 on both hosts.
    pub fn serve(&self, backends: &[&str]) {
        self.both(
            json!([{"op": "service-put", "sandbox": "ov-1", "address": "10.0.9.100", "backends": backends}]),
        );
    }

    /// Publishes a port on both hosts.
    pub fn publish(&self, protocol: &str, port: u16, targets: &[(&str, u16)]) {
        let targets: Vec<Value> = targets
            .iter()
            .map(|(address, port)| json!({"address": address, "port": port}))
            .collect();
        self.both(
            json!([{"op": "port-put", "protocol": protocol, "port": port, "targets": targets}]),
        );
    }

    /// Adds or removes the other host's peer entries for a container, as when it starts or stops.
    pub fn set_peer(&self, number: usize, is_present: bool) {
        let address = format!("10.0.9.{number}");
        let operation = if is_present {
            json!({"op": "neighbour-put", "sandbox": "ov-1", "address": address, "mac": mac(number)})
        } else {
            json!({"op": "neighbour-remove", "sandbox": "ov-1", "address": address})
        };
        apply_all(&self.handlers[usize::from(number < 4)], json!([operation]));
    }

    pub fn both(&self, operations: Value) {
        for handler in &self.handlers {
            apply_all(handler, operations.clone());
        }
    }

    pub fn sandbox(&self, host: &str) -> PathBuf {
        self.fixture
            .directory(&format!("{host}-netns"))
            .join("ov-1")
    }

    pub fn container(&self, number: usize) -> &Path {
        &self.containers[number - 2]
    }
}

fn network_of(host: usize, masquerade: bool) -> Value {
    let (local, remote) = (
        format!("10.77.0.{}", host + 1),
        format!("10.77.0.{}", 2 - host),
    );
    let own = if masquerade { 241 + host } else { 1 };
    let mut operations = vec![
        json!({"op": "sandbox-add", "sandbox": "ov-1"}),
        json!({"op": "bridge-add", "sandbox": "ov-1", "address": format!("10.0.9.{own}/24"), "mac": null, "mtu": 1450}),
        json!({"op": "vxlan-add", "sandbox": "ov-1", "vni": 4097, "local": local, "port": 4789, "mtu": 1450}),
        json!({"op": "uplink-add", "sandbox": "ov-1", "device": "shoal001001", "address": "169.254.100.1", "subnet": "10.0.9.0/24", "masquerade": masquerade}),
    ];
    let mut peers: Vec<usize> = (2..6)
        .filter(|number| (*number < 4) != (host == 0))
        .collect();
    if masquerade {
        peers.push(242 - host);
    }
    for number in peers {
        operations.push(
            json!({"op": "fdb-put", "sandbox": "ov-1", "mac": mac(number), "remote": remote}),
        );
        operations.push(json!({"op": "neighbour-put", "sandbox": "ov-1", "address": format!("10.0.9.{number}"), "mac": mac(number)}));
    }
    for number in (2..6).filter(|number| (*number < 4) == (host == 0)) {
        operations.push(json!({"op": "endpoint-add", "sandbox": "ov-1", "port": format!("v{number}"), "containerId": format!("c{number}"),
            "name": "eth0", "address": format!("10.0.9.{number}/24"), "mac": mac(number), "mtu": 1450, "gateway": format!("10.0.9.{own}")}));
    }
    Value::Array(operations)
}
