//! The `read-queue` command sends one HTTP request from the network namespace of a task, and prints
//! the body of the response. It therefore reaches only what the task reaches.

use shoal_net::resolver::packet::{self, CLASS_IN, TYPE_A};
use shoal_runtime::sys::process;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// The limit for the headers and the body together.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;
/// The time for each step. The caller limits the time of the whole command.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
const RESOLVER: &str = "127.0.0.11:53";
const DNS_HEADER_BYTES: usize = 12;

#[derive(Debug, PartialEq, Eq)]
pub struct Options {
    pid: u32,
    host: String,
    port: u16,
    path: String,
}

/// Parses `PID HOST PORT PATH`.
pub fn parse(args: &[String]) -> Option<Options> {
    let [pid, host, port, path] = args else {
        return None;
    };
    let host = host.trim_end_matches('.');
    let is_printable = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    (packet::is_valid_name(host) && is_printable(host) && is_printable(path)).then_some(())?;
    Some(Options {
        pid: pid.parse().ok()?,
        host: host.to_owned(),
        port: port.parse().ok()?,
        path: path.clone(),
    })
}

/// Returns the reason why the request has failed.
pub fn run(options: &Options) -> Result<(), String> {
    let printed = fetch(options).and_then(|body| io::stdout().write_all(&body));
    printed.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            format!("no response within {STEP_TIMEOUT:?}")
        }
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        _ => error.to_string(),
    })
}

fn fetch(options: &Options) -> io::Result<Vec<u8>> {
    let Options {
        host, port, path, ..
    } = options;
    join_task(options.pid)?;
    let address = host.parse().or_else(|_| resolve(host))?;
    let mut socket = TcpStream::connect_timeout(&(address, *port).into(), STEP_TIMEOUT)?;
    socket.set_read_timeout(Some(STEP_TIMEOUT))?;
    socket.set_write_timeout(Some(STEP_TIMEOUT))?;
    // A response to HTTP/1.0 has no chunks, and ends with the connection.
    let headers = format!("Host: {host}:{port}\r\nUser-Agent: shoal-autoscaler");
    socket.write_all(format!("GET {path} HTTP/1.0\r\n{headers}\r\n\r\n").as_bytes())?;
    let mut response = Vec::new();
    socket
        .take(RESPONSE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut response)?;
    parse_body(&response).map(<[u8]>::to_vec)
}

/// Refuses the host's namespace, which a process has if it has taken the ID of an ended task.
pub fn join_task(pid: u32) -> io::Result<()> {
    let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
    if namespace.metadata()?.ino() == fs::metadata("/proc/self/ns/net")?.ino() {
        return Err(io::Error::other("the task has no network of its own"));
    }
    process::join_namespace(namespace.as_fd(), libc::CLONE_NEWNET)
}

/// Asks the task's own resolver, because the names of services depend on the task's networks.
fn resolve(name: &str) -> io::Result<Ipv4Addr> {
    let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    query.extend(packet::wire_name(name));
    query.extend([TYPE_A, CLASS_IN].iter().flat_map(|n| n.to_be_bytes()));
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.set_read_timeout(Some(STEP_TIMEOUT))?;
    socket.connect(RESOLVER)?;
    socket.send(&query)?;
    let mut response = [0; packet::PLAIN_UDP_BYTES_MAX];
    let length = socket.recv(&mut response).unwrap_or(0);
    find_address(&response[..length], query.len())
        .ok_or_else(|| io::Error::other(format!("the task cannot resolve the name {name}")))
}

/// Returns the first A record among the answers, which begin at `offset`.
fn find_address(response: &[u8], mut offset: usize) -> Option<Ipv4Addr> {
    let field = |at: usize| Some(u16::from_be_bytes(*response.get(at..)?.first_chunk()?));
    response.get(..DNS_HEADER_BYTES)?;
    for _ in 0..field(6)? {
        // A name ends with an empty label, or with a pointer of two bytes.
        while let length @ 1..0xc0 = *response.get(offset)? {
            offset += 1 + usize::from(length);
        }
        offset += if *response.get(offset)? == 0 { 1 } else { 2 };
        let (kind, length) = (field(offset)?, usize::from(field(offset + 8)?));
        offset += 10;
        if kind == TYPE_A && length == 4 {
            return Some(Ipv4Addr::from(*response.get(offset..)?.first_chunk::<4>()?));
        }
        offset += length;
    }
    None
}

/// Only the status 200 is a success, and redirects are not followed.
fn parse_body(response: &[u8]) -> io::Result<&[u8]> {
    let refuse = |reason: String| Err(io::Error::other(reason));
    let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    match (crate::probe::parse_status(response), end) {
        (Some(200), _) if response.len() > RESPONSE_BYTES_MAX => refuse(format!(
            "the response is larger than {RESPONSE_BYTES_MAX} bytes"
        )),
        (Some(200), Some(end)) => Ok(&response[end + 4..]),
        (Some(200) | None, _) => refuse("the response is not HTTP".into()),
        (Some(status), _) => refuse(format!("status {status}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn find_address_skips_an_alias_and_survives_truncation() {
        let header = [0, 1, 0x81, 0x80, 0, 0, 0, 2, 0, 0, 0, 0];
        let alias = [0xc0, 12, 0, 5, 0, 1, 0, 0, 0, 9, 0, 3, 1, b'b', 0];
        let address = [1, b'b', 0, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 10, 0, 1, 7];
        let response = [&header[..], &alias, &address].concat();
        let find = |length| find_address(&response[..length], header.len());
        assert_eq!(find(response.len()), Some(Ipv4Addr::new(10, 0, 1, 7)));
        assert!((0..response.len()).all(|length| find(length).is_none()));
    }

    #[test]
    fn parse_body_accepts_only_a_small_successful_response() {
        let parse = |text: &str| match parse_body(text.as_bytes()) {
            Ok(body) => String::from_utf8_lossy(body).into_owned(),
            Err(error) => error.to_string(),
        };
        assert_eq!(parse("HTTP/1.0 200 OK\r\nA: b\r\n\r\n42\n"), "42\n");
        assert_eq!(parse("HTTP/1.1 302 Found\r\n\r\n1"), "status 302");
        assert_eq!(parse("+PONG\r\n\r\n"), "the response is not HTTP");
        let large = format!("HTTP/1.0 200 OK\r\n\r\n{}", "1".repeat(RESPONSE_BYTES_MAX));
        assert_eq!(parse(&large), "the response is larger than 16384 bytes");
    }

    #[test]
    fn join_task_refuses_the_callers_own_namespace() {
        let error = join_task(std::process::id()).unwrap_err();
        assert_eq!(error.to_string(), "the task has no network of its own");
    }
}
