//! Tests macvlan interfaces on real namespaces: two connected hosts, with containers of the first
//! attached to the same link.

mod common;

use common::{Fixture, apply, apply_all, can_run, inside, pings, run};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the operation for a container's interface on `parent`, with the address 10.77.0.NUMBER.
fn endpoint(number: u8, parent: Option<&str>, mode: &str) -> Value {
    json!({"op": "endpoint-add", "sandbox": "ov-1", "port": format!("v{number}"), "containerId": format!("c{number}"), "name": "eth0",
        "address": format!("10.77.0.{number}/24"), "mac": format!("02:42:0a:4d:00:{number:02x}"), "mtu": 65535, "gateway": null,
        "macvlan": {"parent": parent, "mode": mode}})
}

fn fixture() -> (Fixture, PathBuf, PathBuf, [PathBuf; 2]) {
    let mut fixture = Fixture::new();
    let (h1, h2) = fixture.two_hosts();
    let containers = [11, 12].map(|number| fixture.namespace(&format!("c{number}")));
    (fixture, h1, h2, containers)
}

fn links(namespace: &Path) -> String {
    inside(namespace, || {
        Command::new("ip").args(["-o", "link"]).output()
    })
    .stdout
    .iter()
    .map(|byte| char::from(*byte))
    .collect()
}

#[test]
fn containers_share_the_link_of_a_host_interface() {
    if !can_run("containers_share_the_link_of_a_host_interface") {
        return;
    }
    let (fixture, h1, h2, [c11, c12]) = fixture();
    let handler = fixture.handler(&h1, "h1");
    run(
        "ip",
        &[
            "-n",
            &fixture.full_name("h1"),
            "link",
            "set",
            "cable",
            "mtu",
            "1400",
        ],
    );
    let operations = json!([
        {"op": "sandbox-add", "sandbox": "ov-1"},
        endpoint(11, Some("cable"), "bridge"),
        endpoint(12, Some("cable"), "bridge"),
    ]);
    // Apply twice, to check idempotency.
    for _ in 0..2 {
        apply_all(&handler, operations.clone());
    }
    assert!(pings(&c11, "10.77.0.12", "10"), "each other");
    assert!(pings(&c11, "10.77.0.2", "1300"), "another machine");
    assert!(pings(&h2, "10.77.0.12", "10"), "from another machine");
    assert!(
        !pings(&h1, "10.77.0.12", "10"),
        "the machine itself does not"
    );
    assert!(
        links(&c11).contains("mtu 1400"),
        "the parent's: {}",
        links(&c11)
    );
    let ports = || handler.network_dump().unwrap()["sandboxes"][0]["ports"].clone();
    assert_eq!(ports(), json!(["v11", "v12"]));

    apply_all(
        &handler,
        json!([{"op": "endpoint-remove", "sandbox": "ov-1", "port": "v11"}]),
    );
    assert!(!links(&c11).contains("eth0"), "{}", links(&c11));
    assert_eq!(ports(), json!(["v12"]));
    // An interface that was deleted by hand is reported as missing.
    run(
        "ip",
        &["-n", &fixture.full_name("c12"), "link", "del", "eth0"],
    );
    assert_eq!(ports(), json!([]));
    apply_all(&handler, operations);
    assert!(pings(&c11, "10.77.0.12", "10"), "again");
    apply_all(
        &handler,
        json!([{"op": "sandbox-remove", "sandbox": "ov-1"}]),
    );
    assert!(!links(&c12).contains("eth0"), "{}", links(&c12));
}

#[test]
fn a_network_without_a_parent_is_isolated() {
    if !can_run("a_network_without_a_parent_is_isolated") {
        return;
    }
    let (fixture, h1, h2, [c11, c12]) = fixture();
    let handler = fixture.handler(&h1, "h1");
    for (mode, reached) in [("bridge", true), ("private", false)] {
        apply_all(
            &handler,
            json!([
                {"op": "sandbox-add", "sandbox": "ov-1"},
                endpoint(11, None, mode),
                endpoint(12, None, mode),
            ]),
        );
        assert_eq!(pings(&c11, "10.77.0.12", "10"), reached, "{mode}");
        assert!(!pings(&h2, "10.77.0.12", "10"), "{mode}: another machine");
        apply_all(
            &handler,
            json!([{"op": "sandbox-remove", "sandbox": "ov-1"}]),
        );
        assert!(!links(&c12).contains("eth0"), "{mode}");
    }
}

#[test]
fn passthru_gives_a_container_the_whole_parent() {
    if !can_run("passthru_gives_a_container_the_whole_parent") {
        return;
    }
    let (fixture, h1, h2, [c11, _]) = fixture();
    let handler = fixture.handler(&h1, "h1");
    let first = endpoint(11, Some("cable"), "passthru");
    apply_all(
        &handler,
        json!([{"op": "sandbox-add", "sandbox": "ov-1"}, first.clone(), first]),
    );
    assert!(pings(&c11, "10.77.0.2", "10"));
    assert!(pings(&h2, "10.77.0.11", "10"));
    assert!(links(&c11).contains("02:42:0a:4d:00:0b"), "{}", links(&c11));
    let second = apply(&handler, json!([endpoint(12, Some("cable"), "passthru")]));
    assert!(!second[0].is_null(), "there is one");
}

#[test]
fn errors_name_what_is_missing() {
    if !can_run("errors_name_what_is_missing") {
        return;
    }
    let (fixture, h1, _, _) = fixture();
    let handler = fixture.handler(&h1, "h1");
    apply_all(&handler, json!([{"op": "sandbox-add", "sandbox": "ov-1"}]));
    for (parent, missing) in [
        ("eth7", "eth7"),
        ("eth7.50", "eth7"),
        ("cable.5000", "cable.5000"),
    ] {
        let failures = apply(&handler, json!([endpoint(11, Some(parent), "bridge")]));
        let message = format!("parent interface {missing} was not found on this machine");
        assert!(
            failures[0]["message"].as_str().unwrap().contains(&message),
            "{failures:?}"
        );
    }
}

#[test]
fn a_vlan_is_created_if_supported_and_named_in_the_error_otherwise() {
    if !can_run("a_vlan_is_created_if_supported_and_named_in_the_error_otherwise") {
        return;
    }
    let (fixture, h1, _, [c11, c12]) = fixture();
    let handler = fixture.handler(&h1, "h1");
    let name = fixture.full_name("h1");
    let vlan = [
        "-n", &name, "link", "add", "link", "cable", "name", "v9", "type", "vlan", "id", "9",
    ];
    let can = Command::new("ip")
        .args(vlan)
        .output()
        .unwrap()
        .status
        .success();
    apply_all(&handler, json!([{"op": "sandbox-add", "sandbox": "ov-1"}]));
    let operations = json!([
        endpoint(11, Some("cable.50"), "bridge"),
        endpoint(12, Some("cable.50"), "bridge")
    ]);
    if can {
        apply_all(&handler, operations);
        assert!(pings(&c11, "10.77.0.12", "10"));
        assert!(links(&h1).contains("cable.50"));
        apply_all(
            &handler,
            json!([{"op": "sandbox-remove", "sandbox": "ov-1"}]),
        );
        assert!(!links(&c12).contains("eth0"));
    } else {
        eprintln!("SKIPPED: this kernel has no VLAN devices, so only the refusal is tested");
        let failures = apply(&handler, operations);
        let message = failures[0]["message"].as_str().unwrap();
        assert!(
            message.starts_with("failed to create cable.50 vlan link: "),
            "{message}"
        );
    }
    assert!(!links(&h1).contains("cable.50"), "{}", links(&h1));
}
