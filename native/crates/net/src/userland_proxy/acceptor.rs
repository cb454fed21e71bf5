//! Accepts the connections to all proxied ports on one thread, and passes them to the relay.

use super::relay;
use crate::poll::Poll;
use rustix::event::epoll::EventFlags;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
use std::collections::HashMap;
use std::io;
use std::net::{SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// The time for the relay to take a connection. After it, another relay is started.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failure such as a lack of file descriptors, which would recur immediately.
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub struct Acceptor {
    shared: Arc<Shared>,
}

struct Shared {
    poll: Poll,
    listeners: Mutex<HashMap<u16, (TcpListener, SocketAddrV4)>>,
    /// The channel to the relay, which is started for the first connection.
    channel: Mutex<Option<OwnedFd>>,
}

impl Acceptor {
    pub fn start() -> io::Result<Self> {
        let shared = Arc::new(Shared {
            poll: Poll::new()?,
            listeners: Mutex::default(),
            channel: Mutex::default(),
        });
        let serving = Arc::clone(&shared);
        let serve = move || {
            loop {
                if let Err(error) = serving.serve_once() {
                    eprintln!("shoal-core: forwarding an IPv6 connection: {error}");
                    thread::sleep(RETRY_DELAY);
                }
            }
        };
        thread::Builder::new()
            .name("userland-proxy".into())
            .spawn(serve)?;
        Ok(Self { shared })
    }

    pub fn add(&self, port: u16, listener: TcpListener, target: SocketAddrV4) -> io::Result<()> {
        listener.set_nonblocking(true)?;
        let mut listeners = lock(&self.shared.listeners);
        self.shared
            .poll
            .add(&listener, port.into(), EventFlags::IN)?;
        listeners.insert(port, (listener, target));
        Ok(())
    }

    pub fn set_target(&self, port: u16, target: SocketAddrV4) {
        if let Some(entry) = lock(&self.shared.listeners).get_mut(&port) {
            entry.1 = target;
        }
    }

    pub fn remove(&self, port: u16) {
        let mut listeners = lock(&self.shared.listeners);
        if let Some((listener, _)) = listeners.remove(&port) {
            // Free the port even while a forked child still has a copy of the descriptor.
            rustix::net::shutdown(&listener, rustix::net::Shutdown::Read).ok();
        }
        if listeners.is_empty() {
            // The relay exits after its last connection.
            *lock(&self.shared.channel) = None;
        }
    }
}

impl Shared {
    fn serve_once(&self) -> io::Result<()> {
        for ready in self.poll.wait(None)? {
            let listeners = lock(&self.listeners);
            let Some((listener, target)) = listeners.get(&(ready.token as u16)) else {
                continue;
            };
            let (client, target) = match listener.accept() {
                Ok((client, _)) => (client, *target),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                Err(error) => return Err(error),
            };
            let mut channel = lock(&self.channel);
            drop(listeners);
            hand_over(&mut channel, &client, target)?;
        }
        Ok(())
    }
}

fn hand_over(
    channel: &mut Option<OwnedFd>,
    client: &TcpStream,
    target: SocketAddrV4,
) -> io::Result<()> {
    match channel {
        Some(open) if relay::send(open, client, target).is_ok() => Ok(()),
        _ => relay::send(channel.insert(start_relay()?), client, target),
    }
}

/// Starts `shoal-core relay` in its own process group, so that it outlives the core.
fn start_relay() -> io::Result<OwnedFd> {
    let kind = SocketType::SEQPACKET;
    let (ours, theirs) = socketpair(AddressFamily::UNIX, kind, SocketFlags::CLOEXEC, None)?;
    set_socket_timeout(&ours, Timeout::Send, Some(HANDOVER_TIMEOUT))?;
    let mut child = Command::new("/proc/self/exe")
        .arg0("shoal-core")
        .arg("relay")
        .current_dir("/")
        .stdin(theirs)
        .stdout(Stdio::null())
        .process_group(0)
        .spawn()?;
    let reaper = thread::Builder::new().name("relay-exit".into());
    reaper.spawn(move || child.wait())?;
    Ok(ours)
}

/// A poisoned lock is safe to use, because each change is a single assignment.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
