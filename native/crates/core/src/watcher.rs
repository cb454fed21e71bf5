//! One thread that listens to all monitors.

use crate::records::Message;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;
use shoal_runtime::sys::socket;
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Tells one connection to a monitor from every other, also from one of the same container id later.
pub type Token = u64;

/// A message of a monitor, or None when its connection has closed.
pub type Heard = Option<Message>;

type Connections = HashMap<Token, Arc<OwnedFd>>;

/// Most messages heard of at once.
const EVENTS_MAX: usize = 64;

/// The connections being listened to.
pub struct Watcher {
    epoll: OwnedFd,
    state: Mutex<(Token, Connections)>,
}

impl Watcher {
    /// An empty one; nothing is heard until `run` has a thread.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            state: Mutex::new((0, HashMap::new())),
        })
    }

    fn lock(&self) -> MutexGuard<'_, (Token, Connections)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A token for a connection that is about to be added.
    pub fn token(&self) -> Token {
        let mut state = self.lock();
        state.0 += 1;
        state.0
    }

    /// Listens to a monitor under `token`.
    pub fn add(&self, token: Token, socket: OwnedFd) -> io::Result<()> {
        let socket = Arc::new(socket);
        self.lock().1.insert(token, Arc::clone(&socket));
        let data = EventData::new_u64(token);
        let added = epoll::add(&self.epoll, &socket, data, EventFlags::IN);
        Ok(added.inspect_err(|_| self.remove(token))?)
    }

    fn remove(&self, token: Token) {
        // Closing the descriptor takes it out of the epoll set.
        self.lock().1.remove(&token);
    }

    /// Calls `on_message` with every message, and once with None when a connection has closed. Never returns but by a failing epoll.
    pub fn run(&self, on_message: &dyn Fn(Token, Heard)) -> io::Result<()> {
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
