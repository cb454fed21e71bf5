//! Connects to a log receiver.

use super::tls::{self, TlsStream};
use shoal_protocol::log_forward::Receiver;
use shoal_runtime::output_within;
use shoal_runtime::sys::process;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{self, Timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, socket_with};

/// The time limit for each of a name lookup, a connection attempt and a TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The time limit of getent. Name services other than DNS have no limit of their own.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The idle time after which a TCP connection is probed, as in Docker.
const KEEPALIVE: Duration = Duration::from_secs(15);
const LOCAL_SYSLOG_PATHS: [&str; 3] = ["/dev/log", "/var/run/syslog", "/var/run/log"];

enum Socket {
    Udp(UdpSocket),
    Tcp(TcpStream),
    Tls(Box<TlsStream>),
    Unix(UnixStream),
    Unixgram(UnixDatagram),
}

pub(super) struct Connection {
    socket: Socket,
    opened_at: Instant,
}

impl Connection {
    /// Opens a connection whose reads and writes fail after `timeout`.
    pub(super) fn open(receiver: &Receiver, timeout: Option<Duration>) -> io::Result<Self> {
        let socket = match receiver {
            Receiver::Udp { host, port } => Socket::Udp(dial("udp", host, *port, connect_udp)?),
            Receiver::Tcp { host, port } => Socket::Tcp(dial("tcp", host, *port, connect_tcp)?),
            Receiver::Tls { host, port, tls } => {
                let stream = dial("tcp", host, *port, connect_tcp)?;
                set_timeouts(stream.as_fd(), Some(CONNECT_TIMEOUT))?;
                Socket::Tls(Box::new(tls::handshake(stream, host, tls)?))
            }
            Receiver::Unix { path } => connect_unix(path)?,
            Receiver::Unixgram { path } => connect_unixgram(path)?,
            Receiver::Local => LOCAL_SYSLOG_PATHS
                .iter()
                .find_map(|path| connect_unixgram(path).or_else(|_| connect_unix(path)).ok())
                .ok_or_else(|| {
                    io::Error::other("Unix syslog delivery error: no daemon listens on /dev/log")
                })?,
        };
        let opened_at = Instant::now();
        let connection = Self { socket, opened_at };
        set_timeouts(connection.as_fd(), timeout)?;
        Ok(connection)
    }

    pub(super) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        Ok(sockopt::set_socket_timeout(
            self.as_fd(),
            Timeout::Recv,
            Some(timeout),
        )?)
    }

    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.socket {
            Socket::Udp(socket) => socket.as_fd(),
            Socket::Tcp(socket) => socket.as_fd(),
            Socket::Tls(stream) => stream.sock.as_fd(),
            Socket::Unix(socket) => socket.as_fd(),
            Socket::Unixgram(socket) => socket.as_fd(),
        }
    }

    pub(super) fn fd(&self) -> RawFd {
        self.as_fd().as_raw_fd()
    }

    pub(super) fn age(&self) -> Duration {
        self.opened_at.elapsed()
    }

    /// Returns whether the receiver has closed the connection, or the socket has a pending error.
    pub(super) fn is_closed(&self) -> bool {
        let mut fds = [process::poll_entry(self.fd(), libc::POLLRDHUP)];
        matches!(process::poll(&mut fds, 0), Ok(1..))
    }

    pub(super) fn send(&mut self, packet: &[u8]) -> io::Result<()> {
        match &mut self.socket {
            Socket::Udp(socket) => socket.send(packet).map(drop),
            Socket::Tcp(socket) => socket.write_all(packet),
            Socket::Tls(stream) => stream.write_all(packet).and_then(|()| stream.flush()),
            Socket::Unix(socket) => socket.write_all(packet),
            Socket::Unixgram(socket) => socket.send(packet).map(drop),
        }
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.socket {
            Socket::Udp(socket) => socket.recv(buffer),
            Socket::Tcp(socket) => socket.read(buffer),
            Socket::Tls(stream) => stream.read(buffer),
            Socket::Unix(socket) => socket.read(buffer),
            Socket::Unixgram(socket) => socket.recv(buffer),
        }
    }
}

fn set_timeouts(socket: BorrowedFd<'_>, timeout: Option<Duration>) -> io::Result<()> {
    sockopt::set_socket_timeout(socket, Timeout::Send, timeout)?;
    Ok(sockopt::set_socket_timeout(socket, Timeout::Recv, timeout)?)
}

fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&stream, KEEPALIVE)?;
    Ok(stream)
}

fn connect_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    Ok(socket)
}

fn connect_unix(path: &str) -> io::Result<Socket> {
    let connect = || -> io::Result<Socket> {
        let flags = SocketFlags::CLOEXEC;
        let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        // Without a timeout, the call waits forever for a receiver whose backlog is full.
        set_timeouts(socket.as_fd(), Some(CONNECT_TIMEOUT))?;
        rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)?;
        Ok(Socket::Unix(socket.into()))
    };
    connect().map_err(|error| dial_error("unix", path, &error))
}

fn connect_unixgram(path: &str) -> io::Result<Socket> {
    let socket = UnixDatagram::unbound()?;
    let result = socket.connect(path).map(|()| Socket::Unixgram(socket));
    result.map_err(|error| dial_error("unixgram", path, &error))
}

/// Tries each address of `host`.
fn dial<T>(
    protocol: &str,
    host: &str,
    port: u16,
    connect: fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    let mut failure = io::Error::other(format!("dial {protocol}: lookup {host}: no such host"));
    for ip in resolve(host)? {
        let address = SocketAddr::new(ip, port);
        match connect(address) {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = dial_error(protocol, &address.to_string(), &error),
        }
    }
    Err(failure)
}

/// Words the error as Go does, because that is the text that users search for.
fn dial_error(protocol: &str, address: &str, error: &io::Error) -> io::Error {
    let text = error.to_string().to_lowercase();
    let reason = text.split(" (os error").next().unwrap_or_default();
    io::Error::other(format!("dial {protocol} {address}: connect: {reason}"))
}

/// Returns the addresses of a host, IPv4 first. The core is linked statically and cannot load the
/// host's name service modules, so it runs getent.
fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![ip]);
    }
    let mut getent = Command::new("getent");
    getent
        .args(["ahosts", "--", host])
        .env("PATH", "/usr/bin:/bin")
        .env("RES_OPTIONS", "timeout:2 attempts:1");
    let output = output_within(&mut getent, LOOKUP_TIMEOUT)
        .map_err(|error| io::Error::other(format!("lookup {host}: running getent: {error}")))?;
    let mut addresses: Vec<IpAddr> = String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| line.split_whitespace().next()?.parse().ok())
        .collect();
    addresses.dedup();
    addresses.sort_by_key(IpAddr::is_ipv6);
    Ok(addresses)
}
