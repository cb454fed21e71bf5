//! The `probe` command checks an HTTP or TCP port on the loopback interface. It runs inside a
//! container as its health check, or on the host to watch a container's readiness.

use crate::logs::forward::tls;
use shoal_protocol::log_forward::Tls;
use shoal_runtime::sys::process;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// The number of consecutive failures after which a container is reported as not ready.
const FAILURES_MAX: u32 = 2;
/// The interval between probes until the container is ready for the first time.
const START_INTERVAL: Duration = Duration::from_millis(250);
/// The length of `HTTP/1.1 200`.
const STATUS_BYTES: usize = 12;
/// How much of a response is read, so that the server does not see its client disappear.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub struct Options {
    protocol: Protocol,
    port: u16,
    path: String,
    timeout: Duration,
    watch: Option<Watch>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Tcp,
    Http,
    Https,
}

#[derive(Debug, PartialEq, Eq)]
struct Watch {
    pid: u32,
    interval: Duration,
}

/// Parses `PROTOCOL PORT PATH TIMEOUT_MS [PID INTERVAL_MS]`.
pub fn parse(args: &[String]) -> Option<Options> {
    let ([protocol, port, path, timeout], rest) = args.split_first_chunk()?;
    let duration = |text: &String| text.parse().ok().map(Duration::from_millis);
    Some(Options {
        protocol: match protocol.as_str() {
            "tcp" => Protocol::Tcp,
            "http" => Protocol::Http,
            "https" => Protocol::Https,
            _ => return None,
        },
        port: port.parse().ok()?,
        path: path.clone(),
        timeout: duration(timeout)?,
        watch: match rest {
            [] => None,
            [pid, interval] => Some(Watch {
                pid: pid.parse().ok()?,
                interval: duration(interval)?,
            }),
            _ => return None,
        },
    })
}

/// Returns the reason why the probe has failed.
pub fn run(options: &Options) -> Result<(), String> {
    match &options.watch {
        None => check(options),
        Some(settings) => watch(options, settings).map_err(|error| error.to_string()),
    }
}

/// Prints a line whenever the readiness changes: an empty one, or the reason why the container is
/// not ready. Returns when standard input is closed.
fn watch(options: &Options, Watch { pid, interval }: &Watch) -> io::Result<()> {
    let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
    process::join_namespace(namespace.as_fd(), libc::CLONE_NEWNET)?;
    let (mut reported, mut failures, mut was_ready) = (None, 0u32, false);
    loop {
        let result = check(options);
        failures = if result.is_ok() {
            0
        } else {
            failures.saturating_add(1)
        };
        was_ready |= result.is_ok();
        if (result.is_ok() || failures >= FAILURES_MAX) && reported != Some(result.is_ok()) {
            reported = Some(result.is_ok());
            writeln!(io::stdout(), "{}", result.err().unwrap_or_default())?;
        }
        let delay = if was_ready {
            *interval
        } else {
            START_INTERVAL.min(*interval)
        };
        let mut stdin = [process::watch(&io::stdin(), libc::POLLIN)];
        if process::poll_for(&mut stdin, delay)? > 0 {
            return Ok(());
        }
    }
}

fn check(options: &Options) -> Result<(), String> {
    let Options { port, path, .. } = options;
    let (subject, result) = match options.protocol {
        Protocol::Tcp => (format!("TCP port {port}"), connect(options).map(drop)),
        _ => (format!("GET {path} on port {port}"), request(options)),
    };
    result.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            format!("{subject}: no response within {:?}", options.timeout)
        }
        io::ErrorKind::ConnectionRefused => format!("{subject}: connection refused"),
        _ => format!("{subject}: {error}"),
    })
}

fn connect(Options { port, timeout, .. }: &Options) -> io::Result<TcpStream> {
    let attempt = |ip: IpAddr| TcpStream::connect_timeout(&SocketAddr::new(ip, *port), *timeout);
    attempt(Ipv4Addr::LOCALHOST.into()).or_else(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => attempt(Ipv6Addr::LOCALHOST.into()).or(Err(error)),
        _ => Err(error),
    })
}

fn request(options: &Options) -> io::Result<()> {
    let deadline = Instant::now() + options.timeout;
    let socket = connect(options)?;
    socket.set_read_timeout(Some(options.timeout))?;
    socket.set_write_timeout(Some(options.timeout))?;
    if options.protocol == Protocol::Http {
        return exchange(socket, options, deadline);
    }
    // A certificate is issued for the service's public name, which the probe does not know.
    let settings = Tls {
        skip_verify: true,
        ..Tls::default()
    };
    exchange(
        tls::handshake(socket, "localhost", &settings)?,
        options,
        deadline,
    )
}

/// Sends the request. The status codes 200 to 399 are a success, and redirects are not followed.
fn exchange(mut stream: impl Read + Write, options: &Options, deadline: Instant) -> io::Result<()> {
    let Options { port, path, .. } = options;
    let headers = format!("Host: localhost:{port}\r\nUser-Agent: shoal-probe\r\nConnection: close");
    stream.write_all(format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())?;
    let mut response = vec![0; RESPONSE_BYTES_MAX];
    let mut length = 0;
    while length < response.len() && Instant::now() < deadline {
        match stream.read(&mut response[length..]) {
            Ok(0) => break,
            Ok(count) => length += count,
            Err(_) if length >= STATUS_BYTES => break,
            Err(error) => return Err(error),
        }
    }
    match parse_status(&response[..length]) {
        Some(200..400) => Ok(()),
        Some(status) => Err(io::Error::other(format!("status {status}"))),
        None => Err(io::Error::other("the response is not HTTP")),
    }
}

pub fn parse_status(response: &[u8]) -> Option<u16> {
    let digits = response.strip_prefix(b"HTTP/1.")?.get(2..5)?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::parse_status;

    #[test]
    fn parse_status_reads_only_http_responses() {
        for (response, status) in [
            (&b"HTTP/1.1 204 No Content\r\n"[..], Some(204)),
            (b"HTTP/1.0 503", Some(503)),
            (b"HTTP/1.1 20", None),
            (b"SSH-2.0-OpenSSH", None),
            (b"", None),
        ] {
            assert_eq!(parse_status(response), status);
        }
    }
}
