//! Handles stream connections, which carry one request, its response and then raw bytes. They do
//! not send `hello` and receive no events.

use crate::containers::Containers;
use crate::event_bus::FrameWriter;
use crate::{layers, mapped_archive};
use shoal_protocol::Failure;
use shoal_protocol::calls::{Attach, CallName, Exec, RequestHeader, parse};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

/// Handles the single request of a stream connection. On success, the response has already been
/// sent, either by the monitor that now owns the connection or ahead of the archive.
pub fn begin(
    containers: &Arc<Containers>,
    writer: &FrameWriter,
    header: &RequestHeader,
    body: &[u8],
    stream: &UnixStream,
) -> Result<(), Failure> {
    match header.call {
        CallName::Attach => {
            let attach: Attach = parse("attach", body)?;
            containers.attach(header.id, &attach, stream.as_fd())
        }
        CallName::Exec => {
            let exec: Exec = parse("exec", body)?;
            if !exec.attached() {
                return Err(Failure::invalid(
                    "reading the call exec",
                    "no stream is requested; make this call on a connection that has sent hello",
                ));
            }
            containers
                .exec(&exec, Some((header.id, stream.as_fd())))
                .map(drop)
        }
        CallName::Unpack | CallName::Export if mapped_archive::is_requested(body) => {
            mapped_archive::delegate(body, stream)
        }
        CallName::Unpack => layers::unpack(writer, header.id, &parse("unpack", body)?, stream),
        CallName::Diff => layers::send(writer, header.id, stream, |ready, out| {
            shoal_layers::diff(&parse("diff", body)?, ready, out)
        }),
        CallName::Export => layers::send(writer, header.id, stream, |ready, out| {
            shoal_layers::export(&parse("export", body)?, ready, out)
        }),
        _ => Err(needs_own_connection("this call")),
    }
}

/// Returns the error for a stream call made on a connection that has sent `hello`.
pub fn needs_own_connection(call: &str) -> Failure {
    Failure::conflict(
        "reading a request",
        format!(
            "{call} turns its connection into a stream; send it as the first request on a new connection"
        ),
    )
}
