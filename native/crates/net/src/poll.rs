//! A small epoll wrapper, and an eventfd for waking it from another thread.

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// The readiness of a socket. A socket with an error counts as readable, so that the next read
/// returns the error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Readiness {
    pub token: u64,
    pub read: bool,
}

/// The maximum number of events per wait.
const EVENTS_MAX: usize = 256;

/// A set of sockets, each identified by a token. Closing a socket removes it from the set.
pub struct Poll {
    epoll: OwnedFd,
}

impl Poll {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
        })
    }

    pub fn add(&self, socket: &impl AsFd, token: u64, interest: EventFlags) -> io::Result<()> {
        let token = EventData::new_u64(token);
        Ok(epoll::add(&self.epoll, socket, token, interest)?)
    }

    pub fn change(&self, socket: &impl AsFd, token: u64, interest: EventFlags) -> io::Result<()> {
        let token = EventData::new_u64(token);
        Ok(epoll::modify(&self.epoll, socket, token, interest)?)
    }

    pub fn remove(&self, socket: &impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.epoll, socket)?)
    }

    /// Waits until a socket is ready or the timeout expires. `None` waits indefinitely.
    pub fn wait(&self, timeout: Option<Duration>) -> io::Result<Vec<Readiness>> {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let mut events: Vec<Event> = Vec::with_capacity(EVENTS_MAX);
        match epoll::wait(&self.epoll, spare_capacity(&mut events), timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let error_flags = EventFlags::ERR | EventFlags::HUP;
        let ready = |event: &Event| {
            let (flags, data) = (event.flags, event.data);
            Readiness {
                token: data.u64(),
                read: flags.intersects(EventFlags::IN | error_flags),
            }
        };
        Ok(events.iter().map(ready).collect())
    }
}

/// Interrupts a wait from another thread.
pub struct Waker {
    event: OwnedFd,
}

impl Waker {
    pub fn new() -> io::Result<Self> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self { event })
    }

    pub fn wake(&self) {
        // This fails only if the counter is full, in which case a wakeup is already pending.
        rustix::io::write(&self.event, &1u64.to_ne_bytes()).ok();
    }

    pub fn clear(&self) {
        // This fails only if there is no wakeup to clear.
        rustix::io::read(&self.event, &mut [0u8; 8]).ok();
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }
}
