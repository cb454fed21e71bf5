//! Broadcasts events to every connection that has sent `hello`.

use crate::records;
use serde_json::Value;
use shoal_protocol::calls::Event;
use shoal_protocol::{Failure, calls, write_frame};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// A client that reads nothing for this long is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The sending side of a connection, shared by responses and events. A mutex keeps frames from
/// interleaving.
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

    /// Sends the response to request `id`.
    pub fn respond(&self, id: u64, respond: &Result<Value, Failure>) {
        self.send(&calls::reply(id, respond));
    }

    /// Sends one frame. If the write fails, the client is disconnected and has to reconnect.
    pub fn send(&self, body: &[u8]) {
        send_locked(&mut self.lock(), body);
    }
}

fn send_locked(stream: &mut UnixStream, body: &[u8]) {
    if write_frame(stream, body).is_err() {
        // A partial frame may have been written, so the connection is unusable. Its reader thread
        // cleans up after the shutdown.
        drop(stream.shutdown(std::net::Shutdown::Both));
    }
}

/// The connections that have sent `hello` and receive events.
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

    /// Subscribes a connection and sends the reply to its `hello`. No event is sent before the
    /// reply, and none is missed after it.
    pub fn join(&self, subscriber: &Arc<FrameWriter>, reply: &[u8]) {
        let mut stream = subscriber.lock();
        let mut subscribers = self.subscribers();
        subscribers.retain(|existing| {
            existing
                .upgrade()
                .is_some_and(|existing| !Arc::ptr_eq(&existing, subscriber))
        });
        subscribers.push(Arc::downgrade(subscriber));
        drop(subscribers);
        send_locked(&mut stream, reply);
    }

    /// Sends an event to all subscribers.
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
