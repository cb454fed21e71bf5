//! Test servers and clients inside namespaces. A server responds with its name and the client's
//! address.

use super::inside;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const WAIT: Duration = Duration::from_secs(3);

/// A TCP server that answers each connection with `NAME CLIENT` and closes it.
pub struct Server {
    namespace: PathBuf,
    listener: TcpListener,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    pub fn start(namespace: &Path, name: &str, port: u16) -> Self {
        Self::start_on(namespace, "0.0.0.0", name, port)
    }

    /// Starts a server on one address, or on all of them with `::`.
    pub fn start_on(namespace: &Path, address: &str, name: &str, port: u16) -> Self {
        let listener = inside(namespace, || TcpListener::bind((address, port)));
        let (accepting, name) = (listener.try_clone().unwrap(), name.to_owned());
        let thread = thread::spawn(move || {
            while let Ok((mut stream, client)) = accepting.accept() {
                let _ = stream.write_all(format!("{name} {}", client.ip()).as_bytes());
            }
        });
        Self {
            namespace: namespace.to_owned(),
            listener,
            thread: Some(thread),
        }
    }
}

impl Server {
    /// Stops the server after it has answered all queued clients. No new clients may be routed to
    /// it.
    pub fn finish(self) {
        let port = self.listener.local_addr().unwrap().port();
        // Connections are served in order, so once this one is answered, all earlier ones have
        // been.
        ask(&self.namespace, &format!("127.0.0.1:{port}")).unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // SAFETY: no pointers are passed. The shutdown interrupts the thread's `accept`.
        unsafe { libc::shutdown(self.listener.as_raw_fd(), libc::SHUT_RDWR) };
        self.thread.take().unwrap().join().unwrap();
    }
}

/// Connects from a namespace to a server and returns its response.
pub fn ask(from: &Path, to: &str) -> io::Result<String> {
    let to: SocketAddr = to.parse().unwrap();
    inside(from, || {
        Ok(
            TcpStream::connect_timeout(&to, WAIT).and_then(|mut stream| {
                stream.set_read_timeout(Some(WAIT))?;
                let mut answer = String::new();
                stream.read_to_string(&mut answer)?;
                Ok(answer)
            }),
        )
    })
}

/// Waits until a TCP port can be bound. A program that another test is starting holds a copy of
/// every socket of this process until its `exec`, so a port can outlive its removal by a moment.
pub fn wait_until_free(namespace: &Path, port: u16) {
    let deadline = Instant::now() + WAIT;
    while let Err(error) = inside(namespace, || Ok(TcpListener::bind(("0.0.0.0", port)))) {
        assert!(Instant::now() < deadline, "port {port} is in use: {error}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Binds a UDP socket inside a namespace.
pub fn udp(namespace: &Path, address: &str) -> UdpSocket {
    let socket = inside(namespace, || UdpSocket::bind(address));
    socket.set_read_timeout(Some(WAIT)).unwrap();
    socket
}
