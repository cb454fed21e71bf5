//! Runs and configures wireguard-go, for kernels without WireGuard. The protocol of its socket is
//! described at https://www.wireguard.com/xplatform/.

use super::wireguard::{Change, KEEPALIVE_SECONDS, Key, PeerState};
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Signal, kill_process};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

const PROGRAM: &str = "wireguard-go";
const TUN_DEVICE: &str = "/dev/net/tun";
/// The time that the program has to start, and to answer a request.
const TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(10);

/// Starts the program, which creates the interface and outlives the core.
pub fn start(device: &str) -> io::Result<()> {
    let unavailable = |why: &str| io::Error::other(format!("the kernel has no WireGuard, {why}"));
    if !Path::new(TUN_DEVICE).exists() {
        return Err(unavailable(
            "and wireguard-go needs /dev/net/tun: load the module wireguard or tun",
        ));
    }
    let spawned = Command::new(PROGRAM)
        .args(["--foreground", device])
        .env("LOG_LEVEL", "silent")
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn();
    let mut child = spawned.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => unavailable("so install the package wireguard-go"),
        _ => error,
    })?;
    let deadline = Instant::now() + TIMEOUT;
    while connect(device).is_err() {
        if Instant::now() > deadline {
            child.kill()?;
        }
        if let Some(status) = child.try_wait()? {
            return Err(unavailable(&format!(
                "and {PROGRAM} did not start ({status}): run \"{PROGRAM} --foreground wg0\" to see why"
            )));
        }
        thread::sleep(START_POLL);
    }
    let reaper = thread::Builder::new().name("wireguard-exit".into());
    reaper.spawn(move || child.wait()).map(drop)
}

pub fn change(device: &str, change: &Change<'_>) -> io::Result<()> {
    let mut lines = vec!["set=1".to_owned()];
    if let Some((key, port)) = change.identity {
        lines.push(format!("private_key={}", String::from(*key)));
        // Setting the port closes the socket for a moment, even if the port is the same.
        let listen_port = format!("listen_port={port}");
        if !exchange(device, "get=1")?.contains(&listen_port) {
            lines.push(listen_port);
        }
    }
    for peer in change.peers {
        lines.push(format!("public_key={}", String::from(peer.key)));
        let Some(allowed) = &peer.allowed else {
            lines.push("remove=true".into());
            continue;
        };
        lines.extend(peer.endpoint.map(|endpoint| format!("endpoint={endpoint}")));
        lines.push(format!("persistent_keepalive_interval={KEEPALIVE_SECONDS}"));
        lines.push("replace_allowed_ips=true".into());
        let prefixes = allowed.iter();
        lines.extend(prefixes.map(|(address, length)| format!("allowed_ip={address}/{length}")));
    }
    exchange(device, &lines.join("\n")).map(drop)
}

pub fn peers(device: &str) -> io::Result<Vec<PeerState>> {
    Ok(parse_peers(&exchange(device, "get=1")?))
}

fn parse_peers(lines: &[String]) -> Vec<PeerState> {
    let mut peers: Vec<PeerState> = Vec::new();
    for (name, value) in lines.iter().filter_map(|line| line.split_once('=')) {
        match (name, peers.last_mut()) {
            ("public_key", _) => peers.extend(Key::try_from(value.to_owned()).map(PeerState::new)),
            ("endpoint", Some(peer)) => peer.endpoint = value.parse().ok(),
            ("rx_bytes", Some(peer)) => peer.received_bytes = value.parse().unwrap_or(0),
            ("tx_bytes", Some(peer)) => peer.sent_bytes = value.parse().unwrap_or(0),
            ("allowed_ip", Some(peer)) => {
                let prefix = value.split_once('/');
                let prefix = prefix.and_then(|(ip, bits)| ip.parse().ok().zip(bits.parse().ok()));
                peer.allowed.extend(prefix);
            }
            _ => {}
        }
    }
    peers
}

fn connect(device: &str) -> io::Result<UnixStream> {
    UnixStream::connect(format!("/var/run/wireguard/{device}.sock"))
}

/// Sends a request and returns the lines of the response. A program that does not answer is killed,
/// which removes its interface, so that the daemon creates another.
fn exchange(device: &str, request: &str) -> io::Result<Vec<String>> {
    let socket = connect(device)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    let response = (&socket)
        .write_all(format!("{request}\n\n").as_bytes())
        .and_then(|()| read_response(&socket));
    match response {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            kill_process(socket_peercred(&socket)?.pid, Signal::KILL)?;
            let message = format!("{PROGRAM} did not answer within {TIMEOUT:?}, and was killed");
            Err(io::Error::other(message))
        }
        other => other,
    }
}

fn read_response(socket: &UnixStream) -> io::Result<Vec<String>> {
    let mut lines = Vec::new();
    for line in BufReader::new(socket).lines() {
        let line = line?;
        match line.strip_prefix("errno=").map(str::parse::<i32>) {
            None => lines.push(line),
            Some(Ok(0)) => return Ok(lines),
            Some(errno) => {
                let errno = errno.map_or(libc::EPROTO, i32::saturating_abs);
                return Err(io::Error::from_raw_os_error(errno));
            }
        }
    }
    Err(io::Error::other(format!("{PROGRAM} closed its socket")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_peers_of_a_response() {
        let (one, two) = ("01".repeat(32), "02".repeat(32));
        let response = format!(
            "private_key={one} listen_port=2377 public_key={one} endpoint=[fd00::2]:2377 tx_bytes=5 \
             rx_bytes=6 allowed_ip=247.0.0.2/32 allowed_ip=247.0.16.0/20 public_key={two}"
        );
        let lines: Vec<String> = response.split(' ').map(str::to_owned).collect();
        assert_eq!(
            serde_json::json!(parse_peers(&lines)),
            serde_json::json!([
                {"key": one, "endpoint": "[fd00::2]:2377", "sentBytes": 5, "receivedBytes": 6,
                 "allowed": [["247.0.0.2", 32], ["247.0.16.0", 20]]},
                {"key": two, "endpoint": null, "sentBytes": 0, "receivedBytes": 0, "allowed": []},
            ])
        );
    }
}
