//! Tests an encrypted network next to a plain one, by capturing the traffic between two hosts. On a
//! kernel without ESP, it only checks that nothing is sent before keys exist. `script/test vm` runs
//! it on a kernel with ESP.

mod common;

use common::{Fixture, apply_all, can_run, inside, pings, run};
use serde_json::{Value, json};
use shoal_net::{NetHandler, encryption};
use std::fs::File;
use std::io::{self, Read};
use std::net::UdpSocket;
use std::os::fd::FromRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

const TEXT: &str = "nobody on the way may read this";
/// The MTU of the encrypted network on a 1500-byte link.
const MTU: u32 = 1416;
const PORT: u16 = 4790;

/// A packet socket that captures all frames on a host's link.
struct Wire(File);

impl Wire {
    fn open(host: &Path) -> Self {
        Self(inside(host, || {
            let everything = i32::from(0x0003_u16.to_be());
            let kind = libc::SOCK_RAW | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
            // SAFETY: no pointers.
            let fd = unsafe { libc::socket(libc::AF_PACKET, kind, everything) };
            if fd < 0 {
                return Err(io::Error::last_os_error());
            }
            // SAFETY: the descriptor was just created and has no other owner.
            Ok(unsafe { File::from_raw_fd(fd) })
        }))
    }

    /// Returns the frames captured since the last call.
    fn frames(&mut self) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        let mut buffer = vec![0; 70_000];
        while let Ok(length) = self.0.read(&mut buffer) {
            frames.push(buffer[..length].to_vec());
        }
        frames
    }
}

fn shows(frames: &[Vec<u8>]) -> bool {
    frames.iter().any(|frame| {
        frame
            .windows(TEXT.len())
            .any(|part| part == TEXT.as_bytes())
    })
}

/// Counts the frames that carry this IP protocol.
fn count_protocol(frames: &[Vec<u8>], protocol: u8) -> usize {
    let is_ip = |frame: &&Vec<u8>| frame.get(12..14) == Some(&[8, 0]);
    frames
        .iter()
        .filter(is_ip)
        .filter(|frame| frame.get(23) == Some(&protocol))
        .count()
}

/// Sends the test text from one container to the other, and returns whether it arrived.
fn arrives(from: &Path, to: &Path, address: &str) -> bool {
    let receiver = inside(to, || {
        let socket = UdpSocket::bind((address, 9000))?;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;
        Ok(socket)
    });
    inside(from, || {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        // The send may be rejected by an IPsec policy, in which case nothing arrives.
        let _ = socket.send_to(TEXT.as_bytes(), (address, 9000));
        Ok(())
    });
    let mut buffer = [0; 100];
    receiver
        .recv(&mut buffer)
        .is_ok_and(|length| &buffer[..length] == TEXT.as_bytes())
}

/// Builds the operations for network `net` on a host, with one local and one remote container.
fn network(host: u8, net: u8, encrypted: bool) -> Value {
    let sandbox = format!("ov-{net}");
    let mtu = if encrypted { MTU } else { 1450 };
    let port = if encrypted { PORT } else { 4789 };
    let mac = |host: u8| format!("02:42:0a:00:{net:02x}:{host:02x}");
    let (local, other) = (10 + host, 13 - host);
    json!([
        {"op": "sandbox-add", "sandbox": sandbox},
        {"op": "bridge-add", "sandbox": sandbox, "address": format!("10.0.{net}.1/24"), "mtu": mtu},
        {"op": "vxlan-add", "sandbox": sandbox, "vni": 4096 + u32::from(net), "local": format!("10.77.0.{host}"), "port": port, "mtu": mtu, "encrypted": encrypted},
        {"op": "fdb-put", "sandbox": sandbox, "mac": mac(other), "remote": format!("10.77.0.{}", 3 - host)},
        {"op": "neighbour-put", "sandbox": sandbox, "address": format!("10.0.{net}.{other}"), "mac": mac(other)},
        {"op": "endpoint-add", "sandbox": sandbox, "port": "v1", "containerId": format!("n{net}h{host}"), "name": "eth0",
            "address": format!("10.0.{net}.{local}/24"), "mac": mac(local), "mtu": mtu},
    ])
}

fn keys(host: u8, numbers: [u32; 3]) -> Value {
    let secrets: Vec<Value> = numbers
        .iter()
        .map(|number| json!({"number": number, "secret": format!("{number:064x}")}))
        .collect();
    json!([{"op": "encryption-put", "port": PORT, "local": format!("10.77.0.{host}"), "remotes": [format!("10.77.0.{}", 3 - host)],
        "secrets": secrets, "sending": numbers[1]}])
}

struct Hosts {
    handlers: [NetHandler; 2],
    hosts: [PathBuf; 2],
    plain: [PathBuf; 2],
    secret: [PathBuf; 2],
    fixture: Fixture,
}

impl Hosts {
    fn new() -> Self {
        let mut fixture = Fixture::new();
        let (h1, h2) = fixture.two_hosts();
        let [plain, secret] =
            [1, 2].map(|net| [1, 2].map(|host| fixture.namespace(&format!("n{net}h{host}"))));
        let handlers = [fixture.handler(&h1, "h1"), fixture.handler(&h2, "h2")];
        for (host, handler) in (1..).zip(&handlers) {
            apply_all(handler, network(host, 1, false));
            apply_all(handler, network(host, 2, true));
        }
        Self {
            handlers,
            hosts: [h1, h2],
            plain,
            secret,
            fixture,
        }
    }

    fn secret_arrives(&self) -> bool {
        arrives(&self.secret[0], &self.secret[1], "10.0.2.12")
    }
}

#[test]
fn an_encrypted_network_sends_no_plaintext() {
    const NAME: &str = "an_encrypted_network_sends_no_plaintext";
    if !can_run(NAME) {
        return;
    }
    let hosts = Hosts::new();
    let mut wire = Wire::open(&hosts.hosts[0]);
    assert!(arrives(&hosts.plain[0], &hosts.plain[1], "10.0.1.12"));
    assert!(shows(&wire.frames()), "the wire shows a plain network");
    assert!(!hosts.secret_arrives(), "there are no keys yet");
    assert!(!shows(&wire.frames()), "without keys nothing leaves");
    if let Some(why) = encryption::problem() {
        eprintln!("\n!!! SKIPPED the rest of {NAME}: {why} !!!\n");
        return;
    }

    let [one, two] = &hosts.handlers;
    apply_all(one, keys(1, [1, 2, 3]));
    apply_all(two, keys(2, [1, 2, 3]));
    assert!(hosts.secret_arrives());
    let frames = wire.frames();
    assert!(!shows(&frames) && count_protocol(&frames, 50) > 0);
    let longest = (MTU - 28).to_string();
    assert!(pings(&hosts.secret[0], "10.0.2.12", &longest));
    let frames = wire.frames();
    assert_eq!(
        count_protocol(&frames, 50),
        2,
        "one packet each way, in one piece"
    );
    assert_eq!(
        frames.iter().map(Vec::len).max(),
        Some(1514),
        "the cable is used in full"
    );

    // Rotate the secrets on one host at a time.
    for now in 3..7 {
        for (host, handler) in [(1, one), (2, two)] {
            apply_all(handler, keys(host, [now - 1, now, now + 1]));
            assert!(hosts.secret_arrives(), "secret {now} on host {host}");
        }
    }
    assert!(!shows(&wire.frames()));
    let states = || inside(&hosts.hosts[0], || Ok(run("ip", &["xfrm", "state"])));
    assert_eq!(states().matches("proto esp").count(), 4);

    // A restarted core finds the keys, and they keep working.
    let restarted = hosts.fixture.handler(&hosts.hosts[0], "h1");
    let known = json!({"port": PORT, "local": "10.77.0.1", "remotes": ["10.77.0.2"], "secrets": [5, 6, 7], "sending": 6});
    assert_eq!(one.network_dump().unwrap()["encryption"], known);
    assert_eq!(
        restarted.network_dump().unwrap()["encryption"]["port"],
        0,
        "not known to be right"
    );
    let before = states();
    apply_all(&restarted, keys(1, [5, 6, 7]));
    assert_eq!(restarted.network_dump().unwrap()["encryption"], known);
    assert_eq!(states(), before);

    // Plaintext packets from a host without encryption are dropped.
    apply_all(&restarted, json!([{"op": "encryption-remove"}]));
    assert_eq!(states(), "");
    assert_eq!(restarted.network_dump().unwrap().get("encryption"), None);
    assert!(!hosts.secret_arrives());
    assert!(shows(&wire.frames()), "it was sent as it is");
    let policies = inside(&hosts.hosts[0], || Ok(run("ip", &["xfrm", "policy"])));
    assert_eq!(policies, "");
}
