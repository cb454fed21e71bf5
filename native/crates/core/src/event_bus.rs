//! Sends each event to every connection that said hello.

use crate::records;
use serde_json::Value;
use shoal_protocol::calls::Event;
use shoal_protocol::{Failure, calls, write_frame};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// A client that takes nothing for this long is cut off.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The sending side of a connection, for answers and events; frames never mix.
pub struct FrameWriter {
    stream: Mutex<UnixStream>,
}

impl FrameWriter {
    /// Wraps the connection.
    pub fn new(stream: UnixStream) -> std::io::Result<Self> {
        stream.set_write_timeout(Some(SEND_TIMEOUT))?;
        Ok(Self {
            stream: Mutex::new(stream),
        })
    }

    fn lock(&self) -> MutexGuard<'_, UnixStream> {
        self.stream.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers the request `id`.
    pub fn answer(&self, id: u64, answer: &Result<Value, Failure>) {
        self.send(&calls::reply(id, answer));
    }

    /// Sends one frame. A client that cannot take it is disconnected, and will say hello again.
    pub fn send(&self, body: &[u8]) {
        send_locked(&mut self.lock(), body);
    }
}

fn send_locked(stream: &mut UnixStream, body: &[u8]) {
    if write_frame(stream, body).is_err() {
        // Half a frame may be out: this connection is of no more use. Its reader ends it.
        drop(stream.shutdown(std::net::Shutdown::Both));
    }
}

/// The connections that said hello.
#[derive(Default)]
pub struct EventBus {
    subscribers: Mutex<Vec<Weak<FrameWriter>>>,
}

impl EventBus {
    fn subscribers(&self) -> MutexGuard<'_, Vec<Weak<FrameWriter>>> {
        self.subscribers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers a hello and lets events follow it, none before and none lost after.
    pub fn join(&self, subscriber: &Arc<FrameWriter>, reply: &[u8]) {
        let mut stream = subscriber.lock();
        let mut subscribers = self.subscribers();
        subscribers.retain(|known| {
            known
                .upgrade()
                .is_some_and(|known| !Arc::ptr_eq(&known, subscriber))
        });
        subscribers.push(Arc::downgrade(subscriber));
        drop(subscribers);
        send_locked(&mut stream, reply);
    }

    /// Sends an event to all of them.
    pub fn send(&self, event: &Event) {
        let body = records::encode(event);
        let subscribers: Vec<Arc<FrameWriter>> = self
            .subscribers()
            .iter()
            .filter_map(Weak::upgrade)
            .collect();
        for subscriber in subscribers {
            subscriber.send(&body);
        }
    }
}
