//! Tests sandboxes on real namespaces: two connected hosts with containers on both.

mod common;

use common::{Fixture, apply, apply_all, can_run, inside, pings, run};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::time::Instant;

const VNI: u32 = 4097;

/// Builds the operations for one host's network, with its local containers and its peers on the
/// other host.
fn network(local: &str, containers: &[(&str, u8)], remote: &str, peers: &[u8]) -> Value {
    let mut operations = vec![
        json!({"op": "sandbox-add", "sandbox": "ov-1"}),
        json!({"op": "bridge-add", "sandbox": "ov-1", "address": "10.0.9.1/24", "mtu": 1450}),
        json!({"op": "vxlan-add", "sandbox": "ov-1", "vni": VNI, "local": local, "port": 4789, "mtu": 1450}),
    ];
    for peer in peers {
        operations
            .push(json!({"op": "fdb-put", "sandbox": "ov-1", "mac": mac(*peer), "remote": remote}));
        operations.push(json!({"op": "neighbour-put", "sandbox": "ov-1", "address": format!("10.0.9.{peer}"), "mac": mac(*peer)}));
    }
    operations.extend(
        containers
            .iter()
            .map(|(name, number)| endpoint(name, *number)),
    );
    Value::Array(operations)
}

fn endpoint(container: &str, number: u8) -> Value {
    json!({"op": "endpoint-add", "sandbox": "ov-1", "port": format!("v{number}"), "containerId": container, "name": "eth0",
        "address": format!("10.0.9.{number}/24"), "mac": mac(number), "mtu": 1450})
}

fn mac(number: u8) -> String {
    format!("02:42:0a:00:09:{number:02x}")
}

#[test]
fn containers_reach_each_other_over_vxlan() {
    if !can_run("containers_reach_each_other_over_vxlan") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, h2) = fixture.two_hosts();
    let (c2, c3, c4) = (
        fixture.namespace("c2"),
        fixture.namespace("c3"),
        fixture.namespace("c4"),
    );
    let (one, two) = (fixture.handler(&h1, "h1"), fixture.handler(&h2, "h2"));
    let first_host_ops = network("10.77.0.1", &[("c2", 2), ("c3", 3)], "10.77.0.2", &[4]);
    apply_all(&one, first_host_ops.clone());
    apply_all(
        &two,
        network("10.77.0.2", &[("c4", 4)], "10.77.0.1", &[2, 3]),
    );

    assert!(pings(&c2, "10.0.9.3", "56"), "same host");
    assert!(pings(&c2, "10.0.9.1", "56"), "gateway");
    assert!(pings(&c2, "10.0.9.4", "56"), "other host");
    assert!(
        pings(&c4, "10.0.9.3", "1422"),
        "other host, a packet of exactly the MTU"
    );
    assert!(!pings(&c2, "10.0.9.77", "56"), "nobody");

    let expected = json!({"sandboxes": [{
        "sandbox": "ov-1", "bridge": {"address": "10.0.9.1/24", "mtu": 1450},
        "vxlan": {"vni": VNI, "local": "10.77.0.1", "port": 4789, "mtu": 1450},
        "ports": ["v2", "v3"], "fdb": [{"mac": mac(4), "remote": "10.77.0.2"}], "neighbours": [{"address": "10.0.9.4", "mac": mac(4)}],
        "uplink": null, "services": [],
    }], "bridges": [], "ports": [], "hasHolds": true});
    assert_eq!(one.network_dump().unwrap(), expected);
    apply_all(&one, first_host_ops.clone());
    assert_eq!(
        one.network_dump().unwrap(),
        expected,
        "again, nothing changes"
    );
    assert!(pings(&c2, "10.0.9.4", "56"), "again, nothing breaks");

    let links = inside(&fixture.directory("h1-netns").join("ov-1"), || {
        Ok(run("bridge", &["-d", "link"]))
    });
    assert_eq!(links.matches("learning off").count(), 3, "{links}");
    assert_eq!(
        links.matches(" flood off").count(),
        2,
        "only the VXLAN port floods unknown addresses: {links}"
    );
    let addresses = inside(&c2, || Ok(run("ip", &["-o", "addr", "show", "eth0"])));
    assert!(
        addresses.contains("10.0.9.2/24") && !addresses.contains("inet6"),
        "{addresses}"
    );

    // A restarted core adopts everything.
    drop(one);
    let one = fixture.handler(&h1, "h1");
    assert_eq!(one.network_dump().unwrap(), expected, "adopted");
    assert!(pings(&c4, "10.0.9.2", "56"), "adopted and working");
    apply_all(&one, first_host_ops);

    let sandbox = fixture.directory("h1-netns").join("ov-1");
    let is_known_to_bridge = || {
        let entries = inside(&sandbox, || {
            Ok(run("bridge", &["fdb", "show", "dev", "vxlan0"]))
        });
        entries.contains(&format!("{} master br0 static", mac(4)))
    };
    assert!(is_known_to_bridge(), "the bridge need not flood");

    // Move a container: a single operation points its address to another node.
    apply_all(
        &one,
        json!([{"op": "fdb-put", "sandbox": "ov-1", "mac": mac(4), "remote": "10.77.0.9"}]),
    );
    assert!(
        !pings(&c2, "10.0.9.4", "56"),
        "forwarded to an unreachable node"
    );
    apply_all(
        &one,
        json!([{"op": "fdb-remove", "sandbox": "ov-1", "mac": mac(4), "remote": "10.77.0.2"}]),
    );
    assert_eq!(
        one.network_dump().unwrap()["sandboxes"][0]["fdb"],
        json!([{"mac": mac(4), "remote": "10.77.0.9"}]),
        "removing an old place leaves the new one"
    );

    let removal = json!([
        {"op": "neighbour-remove", "sandbox": "ov-1", "address": "10.0.9.4"},
        {"op": "fdb-remove", "sandbox": "ov-1", "mac": mac(4), "remote": "10.77.0.9"},
        {"op": "endpoint-remove", "sandbox": "ov-1", "port": "v2"},
    ]);
    for _ in 0..2 {
        apply_all(&one, removal.clone());
    }
    assert!(!is_known_to_bridge());
    let left = one.network_dump().unwrap();
    assert_eq!(
        (
            &left["sandboxes"][0]["fdb"],
            &left["sandboxes"][0]["neighbours"],
            &left["sandboxes"][0]["ports"]
        ),
        (&json!([]), &json!([]), &json!(["v3"]))
    );
    assert!(!inside(&c2, || Ok(run("ip", &["-o", "link"]))).contains("eth0"));
    for _ in 0..2 {
        apply_all(&one, json!([{"op": "sandbox-remove", "sandbox": "ov-1"}]));
    }
    assert_eq!(
        one.network_dump().unwrap(),
        json!({"sandboxes": [], "bridges": [], "ports": []})
    );
    assert_eq!(
        fs::read_dir(fixture.directory("h1-netns")).unwrap().count(),
        0
    );
    assert!(!inside(&c3, || Ok(run("ip", &["-o", "link"]))).contains("eth0"));
    expect_free_vni(&one);
}

/// Asserts that the VNI can be reused immediately, even by a sandbox with another name.
fn expect_free_vni(handler: &shoal_net::NetHandler) {
    for round in 0..5 {
        let sandbox = format!("again-{round}");
        apply_all(
            handler,
            json!([
                {"op": "sandbox-add", "sandbox": sandbox},
                {"op": "bridge-add", "sandbox": sandbox, "address": "10.0.9.1/24", "mtu": 1450},
                {"op": "vxlan-add", "sandbox": sandbox, "vni": VNI, "local": "10.77.0.1", "port": 4789, "mtu": 1450},
                {"op": "sandbox-remove", "sandbox": sandbox},
            ]),
        );
    }
}

#[test]
fn drift_is_repaired() {
    if !can_run("drift_is_repaired") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let c2 = fixture.namespace("c2");
    let one = fixture.handler(&h1, "h1");
    let expected = network("10.77.0.1", &[("c2", 2)], "10.77.0.2", &[4]);
    apply_all(&one, expected.clone());
    let good = one.network_dump().unwrap();
    let sandbox = fixture.directory("h1-netns").join("ov-1");
    for damage in [
        &["link", "set", "vxlan0", "nomaster"][..],
        &["link", "set", "vxlan0", "down"],
        &["link", "set", "br0", "mtu", "1300"],
        &["addr", "flush", "dev", "br0"],
        &["link", "set", "v2", "nomaster"],
        &["link", "del", "v2"],
        &["link", "del", "br0"],
        &["link", "del", "vxlan0"],
    ] {
        inside(&sandbox, || Ok(run("ip", damage)));
        assert_ne!(
            one.network_dump().unwrap(),
            good,
            "the dump shows {damage:?}"
        );
        apply_all(&one, expected.clone());
        assert_eq!(
            one.network_dump().unwrap(),
            good,
            "repaired after {damage:?}"
        );
    }
    // Different settings under the same names replace the existing devices.
    apply_all(
        &one,
        json!([
            {"op": "bridge-add", "sandbox": "ov-1", "address": "10.0.8.1/25", "mtu": 1400},
            {"op": "vxlan-add", "sandbox": "ov-1", "vni": 5000, "local": "10.77.0.1", "port": 4790, "mtu": 1400},
            {"op": "endpoint-add", "sandbox": "ov-1", "port": "v2", "containerId": "c2", "name": "eth0", "address": "10.0.8.2/25", "mac": "02:42:0a:00:08:02", "mtu": 1400},
        ]),
    );
    let sandbox = &one.network_dump().unwrap()["sandboxes"][0];
    assert_eq!(
        sandbox["bridge"],
        json!({"address": "10.0.8.1/25", "mtu": 1400})
    );
    assert_eq!(
        sandbox["vxlan"],
        json!({"vni": 5000, "local": "10.77.0.1", "port": 4790, "mtu": 1400})
    );
    assert!(pings(&c2, "10.0.8.1", "56"));
}

#[test]
fn a_vni_in_use_is_reclaimed_or_its_holder_is_named() {
    if !can_run("a_vni_in_use_is_reclaimed_or_its_holder_is_named") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let one = fixture.handler(&h1, "h1");
    let host = fixture.full_name("h1");
    let add = |name: &str| {
        run(
            "ip",
            &[
                "-n",
                &host,
                "link",
                "add",
                name,
                "type",
                "vxlan",
                "id",
                "4097",
                "local",
                "10.77.0.1",
                "dstport",
                "4789",
            ],
        )
    };
    let expected = network("10.77.0.1", &[], "10.77.0.2", &[]);
    add("shx1001");
    let failure = apply(&one, expected.clone()).pop().unwrap();
    assert_eq!(failure["code"], "conflict");
    assert!(
        failure["message"]
            .as_str()
            .unwrap()
            .contains("device shx1001 of the host"),
        "{failure}"
    );
    run("ip", &["-n", &host, "link", "del", "shx1001"]);
    apply_all(&one, expected);

    let failure = apply(
        &one,
        json!([
            {"op": "sandbox-add", "sandbox": "two"},
            {"op": "bridge-add", "sandbox": "two", "address": "10.0.9.1/24", "mtu": 1450},
            {"op": "vxlan-add", "sandbox": "two", "vni": VNI, "local": "10.77.0.1", "port": 4789, "mtu": 1450},
        ]),
    )
    .pop()
    .unwrap();
    assert!(
        failure["message"]
            .as_str()
            .unwrap()
            .contains("sandbox \"ov-1\""),
        "{failure}"
    );
}

#[test]
fn failures_are_reported_individually_and_other_operations_succeed() {
    if !can_run("failures_are_reported_individually_and_other_operations_succeed") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let one = fixture.handler(&h1, "h1");
    let bridge =
        json!({"op": "bridge-add", "sandbox": "ov-1", "address": "10.0.9.1/24", "mtu": 1450});
    let table = [
        (
            json!({"op": "fdb-put", "sandbox": "ov-1", "mac": mac(4), "remote": "10.77.0.2"}),
            Some("not-found"),
        ),
        (bridge.clone(), Some("not-found")),
        (
            json!({"op": "fdb-remove", "sandbox": "ov-1", "mac": mac(4), "remote": "10.77.0.2"}),
            None,
        ),
        (
            json!({"op": "endpoint-remove", "sandbox": "ov-1", "port": "v2"}),
            None,
        ),
        (json!({"op": "sandbox-remove", "sandbox": "ov-1"}), None),
        (
            json!({"op": "sandbox-add", "sandbox": "../up"}),
            Some("invalid"),
        ),
        (json!({"op": "sandbox-add", "sandbox": ""}), Some("invalid")),
        (
            json!({"op": "no-such-thing", "sandbox": "ov-1"}),
            Some("invalid"),
        ),
        (json!({"op": "sandbox-add", "sandbox": "ov-1"}), None),
        (endpoint("c2", 2), Some("not-found")),
        (bridge, None),
        (
            json!({"op": "bridge-add", "sandbox": "ov-1", "address": "10.0.9.1", "mtu": 1450}),
            Some("invalid"),
        ),
        (
            json!({"op": "bridge-add", "sandbox": "ov-1", "address": "10.0.9.1/24", "mtu": 10}),
            Some("invalid"),
        ),
        (
            json!({"op": "vxlan-add", "sandbox": "ov-1", "vni": 16777216, "local": "10.77.0.1", "port": 4789, "mtu": 1450}),
            Some("invalid"),
        ),
        (
            json!({"op": "vxlan-add", "sandbox": "ov-1", "vni": VNI, "local": "10.77.0.1", "port": 4789, "mtu": 1450}),
            None,
        ),
        (
            json!({"op": "fdb-put", "sandbox": "ov-1", "mac": mac(4), "remote": "10.77.0.2"}),
            None,
        ),
        (
            json!({"op": "fdb-put", "sandbox": "ov-1", "mac": "nonsense", "remote": "10.77.0.2"}),
            Some("invalid"),
        ),
        (
            json!({"op": "neighbour-put", "sandbox": "ov-1", "address": "10.0.9.4.5", "mac": mac(4)}),
            Some("invalid"),
        ),
        (
            json!({"op": "neighbour-put", "sandbox": "ov-1", "address": "10.0.9.4", "mac": mac(4)}),
            None,
        ),
        (
            json!({"op": "neighbour-remove", "sandbox": "ov-1", "address": "10.0.9.99"}),
            None,
        ),
        (endpoint("nobody", 2), Some("not-found")),
    ];
    let failures = apply(
        &one,
        table
            .iter()
            .map(|(operation, _)| operation.clone())
            .collect(),
    );
    for ((operation, code), failure) in table.iter().zip(&failures) {
        assert_eq!(failure["code"].as_str(), *code, "{operation}: {failure}");
    }
    let dump = one.network_dump().unwrap();
    assert_eq!(
        (
            &dump["sandboxes"][0]["fdb"][0]["mac"],
            &dump["sandboxes"][0]["neighbours"][0]["mac"]
        ),
        (&json!(mac(4)), &json!(mac(4)))
    );
    assert_eq!(
        one.network(&json!({})).unwrap_err().code,
        shoal_protocol::FailureCode::Invalid
    );
}

#[test]
fn files_without_a_mounted_namespace_are_removed() {
    if !can_run("files_without_a_mounted_namespace_are_removed") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let directory = fixture.directory("h1-netns");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("ov-1"), "").unwrap();
    let one = fixture.handler(&h1, "h1");
    assert!(!directory.join("ov-1").exists());
    fs::write(directory.join("ov-1"), "").unwrap();
    assert_eq!(
        one.network_dump().unwrap(),
        json!({"sandboxes": [], "bridges": [], "ports": []})
    );
    apply_all(&one, network("10.77.0.1", &[], "10.77.0.2", &[]));
    // The directory is mounted only once, however often a core starts.
    for _ in 0..3 {
        drop(fixture.handler(&h1, "h1"));
    }
    assert_eq!(mounts_at(&directory), 1);
    // If another process unmounts the namespace, the handler stops using its cached handle.
    run("umount", &["-l", directory.join("ov-1").to_str().unwrap()]);
    assert_eq!(
        one.network_dump().unwrap(),
        json!({"sandboxes": [], "bridges": [], "ports": []})
    );
    drop(one);
}

fn mounts_at(path: &Path) -> usize {
    let list = fs::read_to_string("/proc/self/mountinfo").unwrap();
    list.lines()
        .filter(|line| line.split(' ').nth(4) == path.to_str())
        .count()
}

#[test]
fn ten_thousand_peers_are_applied_quickly() {
    if !can_run("ten_thousand_peers_are_applied_quickly") {
        return;
    }
    const PEERS: u32 = 10_000;
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let one = fixture.handler(&h1, "h1");
    apply_all(&one, network("10.77.0.1", &[], "10.77.0.2", &[]));
    let peer = |number: u32| {
        let [_, b, c, d] = number.to_be_bytes();
        (
            format!("02:42:0a:{b:02x}:{c:02x}:{d:02x}"),
            format!("10.{b}.{c}.{d}"),
            format!("10.77.{c}.{d}"),
        )
    };
    let operations = |put: bool| -> Value {
        (0..PEERS)
            .flat_map(|number| {
                let (mac, address, remote) = peer(number + 256);
                let verb = if put { "put" } else { "remove" };
                let neighbour = if put {
                    json!({"op": "neighbour-put", "sandbox": "ov-1", "address": address, "mac": mac})
                } else {
                    json!({"op": "neighbour-remove", "sandbox": "ov-1", "address": address})
                };
                [json!({"op": format!("fdb-{verb}"), "sandbox": "ov-1", "mac": mac, "remote": remote}), neighbour]
            })
            .collect()
    };
    let timed = |description: &str, run: &dyn Fn()| {
        let start = Instant::now();
        run();
        let took = start.elapsed();
        eprintln!("{description}: {:.1} ms", took.as_secs_f64() * 1000.0);
        // The target is 100 ms for a release build on an idle host. This limit only catches a large
        // regression in the cost per peer.
        assert!(took.as_millis() < 3000, "{description} took {took:?}");
    };
    let (put, remove) = (
        json!({ "ops": operations(true) }),
        json!({ "ops": operations(false) }),
    );
    let all_done = |body: &Value| {
        let response = one.network(body).unwrap();
        assert!(
            response["failures"]
                .as_array()
                .unwrap()
                .iter()
                .all(Value::is_null)
        );
    };
    timed("put 10,000 peers", &|| all_done(&put));
    timed("put them again", &|| all_done(&put));
    timed("dump", &|| {
        let dump = one.network_dump().unwrap();
        let count = |list: &str| dump["sandboxes"][0][list].as_array().unwrap().len();
        assert_eq!((count("fdb"), count("neighbours")), (10_000, 10_000));
    });
    timed("one change", &|| {
        apply_all(
            &one,
            json!([{"op": "fdb-put", "sandbox": "ov-1", "mac": mac(9), "remote": "10.77.0.2"}]),
        )
    });
    timed("remove them", &|| all_done(&remove));
    timed("remove what is gone", &|| all_done(&remove));
    let dump = one.network_dump().unwrap();
    assert_eq!(dump["sandboxes"][0]["fdb"].as_array().unwrap().len(), 1);
}
