//! Receives the messages of all monitors on a single thread.

use crate::records::Message;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;
use shoal_runtime::sys::socket;
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Uniquely identifies a monitor connection, even if a container ID is reused.
pub type Token = u64;

/// A message from a monitor, or `None` if its connection has closed.
pub type MonitorEvent = Option<Message>;

type Connections = HashMap<Token, Arc<OwnedFd>>;

/// The maximum number of events per epoll wait.
const EVENTS_MAX: usize = 64;

/// The set of watched monitor connections.
pub struct Watcher {
    epoll: OwnedFd,
    state: Mutex<(Token, Connections)>,
}

impl Watcher {
    /// Creates an empty watcher. No messages are received until a thread calls `run`.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            state: Mutex::new((0, HashMap::new())),
        })
    }

    fn lock(&self) -> MutexGuard<'_, (Token, Connections)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Allocates a token for a connection that is about to be added.
    pub fn token(&self) -> Token {
        let mut state = self.lock();
        state.0 += 1;
        state.0
    }

    /// Starts watching a monitor connection under `token`.
    pub fn add(&self, token: Token, socket: OwnedFd) -> io::Result<()> {
        let socket = Arc::new(socket);
        self.lock().1.insert(token, Arc::clone(&socket));
        let data = EventData::new_u64(token);
        let added = epoll::add(&self.epoll, &socket, data, EventFlags::IN);
        Ok(added.inspect_err(|_| self.remove(token))?)
    }

    fn remove(&self, token: Token) {
        // Closing the descriptor removes it from the epoll set.
        self.lock().1.remove(&token);
    }

    /// Calls `on_message` for every message, and once with `None` when a connection closes. Returns
    /// only if epoll fails.
    pub fn run(&self, on_message: &dyn Fn(Token, MonitorEvent)) -> io::Result<()> {
        let mut events: Vec<Event> = Vec::with_capacity(EVENTS_MAX);
        let mut buffer = vec![0u8; socket::MESSAGE_BYTES_MAX];
        loop {
            events.clear();
            match epoll::wait(&self.epoll, spare_capacity(&mut events), None) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            for event in &events {
                let data = event.data;
                let token = data.u64();
                let socket = self.lock().1.get(&token).cloned();
                let Some(socket) = socket else { continue };
                let length = socket::receive(socket.as_fd(), &mut buffer).unwrap_or(0);
                if length == 0 {
                    self.remove(token);
                    on_message(token, None);
                } else if let Ok(message) = serde_json::from_slice(&buffer[..length]) {
                    on_message(token, Some(message));
                }
            }
        }
    }
}
