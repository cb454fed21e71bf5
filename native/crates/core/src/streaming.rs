//! Connections that become streams: one request, its answer, then bytes. They never said hello and get no events.

use crate::containers::Containers;
use crate::event_bus::FrameWriter;
use crate::layers;
use shoal_protocol::Failure;
use shoal_protocol::calls::{Attach, CallName, Exec, RequestHeader, parse};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

/// Lets a stream follow the only request of a connection.
/// On success the answer has been sent: by the monitor, which has the connection from then on, or before the archive.
pub fn begin(
    containers: &Arc<Containers>,
    writer: &FrameWriter,
    head: &RequestHeader,
    body: &[u8],
    stream: &UnixStream,
) -> Result<(), Failure> {
    match head.call {
        CallName::Attach => {
            let attach: Attach = parse("attach", body)?;
            containers.attach(head.id, &attach, stream.as_fd())
        }
        CallName::Exec => {
            let exec: Exec = parse("exec", body)?;
            if !exec.attached() {
                return Err(Failure::invalid(
                    "reading the call exec",
                    "no stream of it is wanted; call it on a connection that said hello",
                ));
            }
            containers
                .exec(&exec, Some((head.id, stream.as_fd())))
                .map(drop)
        }
        CallName::Unpack => layers::unpack(writer, head.id, &parse("unpack", body)?, stream),
        CallName::Diff => layers::send(writer, head.id, stream, |ready, out| {
            shoal_layers::diff(&parse("diff", body)?, ready, out)
        }),
        CallName::Export => layers::send(writer, head.id, stream, |ready, out| {
            shoal_layers::export(&parse("export", body)?, ready, out)
        }),
        _ => Err(misplaced("this call")),
    }
}

/// The refusal of a call that needs a connection of its own.
pub fn misplaced(call: &str) -> Failure {
    Failure::conflict(
        "reading a request",
        format!("{call} makes a stream of its connection; open one for it and say nothing before"),
    )
}
