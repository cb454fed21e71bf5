//! Streams archives to and from the core, each over a dedicated connection.
//!
//! For an upload, the client sends raw bytes and then shuts down its write side. For a download,
//! the core sends chunks with a u32 length prefix, followed by a length of 0. In both cases, the
//! core ends with a frame that holds the result or the error.

use crate::event_bus::FrameWriter;
use serde_json::{Value, json};
use shoal_protocol::{Failure, FailureCode, WithContext};
use shoal_runtime::sys::process;
use std::cell::Cell;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The maximum number of concurrent archive streams.
const STREAMS_MAX: usize = 32;
/// The maximum size of one length-prefixed chunk, in bytes.
const CHUNK_BYTES_MAX: usize = 256 * 1024;
/// A client that reads nothing for this long is disconnected. The timeout is long because the
/// client may be writing to a slow disk or network.
const SEND_TIMEOUT: Duration = Duration::from_secs(300);
/// After a failure, up to this many more bytes are read and discarded, so that the client receives
/// the error instead of a failed write.
const LEFTOVER_BYTES_MAX: u64 = 1 << 30;
const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(10);

static ACTIVE_STREAMS: AtomicUsize = AtomicUsize::new(0);

/// A permit for one active archive stream, released on drop.
pub struct StreamPermit;

impl StreamPermit {
    /// Fails if all permits are in use.
    pub fn take() -> Result<Self, Failure> {
        if ACTIVE_STREAMS.fetch_add(1, Ordering::Relaxed) < STREAMS_MAX {
            return Ok(Self);
        }
        ACTIVE_STREAMS.fetch_sub(1, Ordering::Relaxed);
        Err(Failure::new(
            FailureCode::Full,
            "sending an archive",
            format!("{STREAMS_MAX} archive transfers are already in progress; try again later"),
        ))
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        ACTIVE_STREAMS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Reads and unpacks the archive of an `unpack` call. Returns an error only before the first
/// response; later errors are sent over the connection.
pub fn unpack(
    writer: &FrameWriter,
    id: u64,
    body: &Value,
    stream: &UnixStream,
) -> Result<(), Failure> {
    if !shoal_layers::is_streamed(body) {
        return Err(Failure::conflict(
            "reading a request",
            "unpack with an archive file requires a connection that has sent hello",
        ));
    }
    let _permit = StreamPermit::take()?;
    let (stop_reader, stop_writer) = io::pipe().context("preparing a stream")?;
    let stop_writer = Mutex::new(Some(stop_writer));
    let mut source = StoppableReader {
        stream: stream.try_clone().context("preparing a stream")?,
        stop_reader: stop_reader.into(),
    };
    let ready = Cell::new(false);
    let result = shoal_layers::unpack_stream(
        body,
        &mut source,
        &|| {
            writer.respond(id, &Ok(json!({})));
            ready.set(true);
        },
        // Closing the write end of the pipe wakes the reader.
        &|| {
            drop(
                stop_writer
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .take(),
            )
        },
    );
    if !ready.get() {
        return result.map(drop);
    }
    writer.respond(id, &result);
    if result.is_err() {
        discard(stream);
    }
    Ok(())
}

/// Streams the output of `write` over the connection, followed by its result. Returns an error only
/// if nothing has been sent yet.
pub fn send(
    writer: &FrameWriter,
    id: u64,
    stream: &UnixStream,
    write: impl FnOnce(&dyn Fn(), &mut dyn Write) -> Result<Value, Failure>,
) -> Result<(), Failure> {
    let _permit = StreamPermit::take()?;
    stream
        .set_write_timeout(Some(SEND_TIMEOUT))
        .context("preparing a stream")?;
    let ready = Cell::new(false);
    let begin = || {
        writer.respond(id, &Ok(json!({})));
        ready.set(true);
    };
    let result = write(&begin, &mut ChunkWriter(stream));
    if !ready.get() {
        return result.map(drop);
    }
    // If the terminator cannot be written, the client has disconnected and no result is sent.
    let mut out = stream;
    if out.write_all(&0u32.to_be_bytes()).is_ok() {
        writer.respond(id, &result);
    }
    Ok(())
}

/// A reader for a connection that another thread can interrupt.
struct StoppableReader {
    stream: UnixStream,
    /// The read end of a pipe. Closing the write end stops the reader.
    stop_reader: OwnedFd,
}

impl Read for StoppableReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut fds = [
            process::watch(&self.stream, libc::POLLIN),
            process::watch(&self.stop_reader, libc::POLLIN),
        ];
        process::poll(&mut fds, -1)?;
        if fds[1].revents != 0 {
            return Ok(0);
        }
        self.stream.read(buffer)
    }
}

/// A writer that sends length-prefixed chunks.
struct ChunkWriter<'a>(&'a UnixStream);

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES_MAX)];
        if chunk.is_empty() {
            // A length of 0 would mark the end of the archive.
            return Ok(0);
        }
        let length = u32::try_from(chunk.len()).unwrap_or(0);
        self.0.write_all(&length.to_be_bytes())?;
        self.0.write_all(chunk)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads and discards the rest of a rejected archive.
fn discard(stream: &UnixStream) {
    drop(stream.shutdown(Shutdown::Write));
    if stream.set_read_timeout(Some(LEFTOVER_TIMEOUT)).is_ok() {
        drop(io::copy(
            &mut stream.take(LEFTOVER_BYTES_MAX),
            &mut io::sink(),
        ));
    }
}
