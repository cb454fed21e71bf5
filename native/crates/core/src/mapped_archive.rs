//! Copies archives to and from a running container that has a user namespace.
//!
//! A child process serves the request as root of that namespace. The kernel then translates owners,
//! ACLs and file capabilities, and denies access to the host's files in bind mounts.

use crate::event_bus::FrameWriter;
use crate::layers::{self, StreamPermit};
use serde_json::{Value, json};
use shoal_protocol::calls::{CallName, RequestHeader, parse};
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::sys::{file, process};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;

const OPERATION: &str = "copying files in a container's user namespace";
/// The field of `unpack` and `export` with the PID of the container. Its root replaces the
/// directory that the request names.
const PID_FIELD: &str = "asRootOf";

/// Returns whether a request must be passed to `delegate`.
pub fn is_requested(body: &[u8]) -> bool {
    parse::<Value>("archive", body).is_ok_and(|request| !request[PID_FIELD].is_null())
}

/// Passes the request and its connection to a child process, which responds.
pub fn delegate(body: &[u8], stream: &UnixStream) -> Result<(), Failure> {
    let _permit = StreamPermit::take()?;
    let status = Command::new("/proc/self/exe")
        .arg0("shoal-core")
        .args(["mapped-archive", &String::from_utf8_lossy(body)])
        .stdin(OwnedFd::from(stream.try_clone().context(OPERATION)?))
        .status()
        .context(OPERATION)?;
    if !status.success() {
        // Part of an archive may have been sent, so an error cannot follow it.
        drop(stream.shutdown(std::net::Shutdown::Both));
    }
    Ok(())
}

/// The entry point of the child process, whose standard input is the connection.
pub fn run(body: &str) -> Result<(), Failure> {
    let header: RequestHeader = parse("archive", body.as_bytes())?;
    let stream = io::stdin().as_fd().try_clone_to_owned();
    let stream = UnixStream::from(stream.context(OPERATION)?);
    let writer = stream.try_clone().and_then(FrameWriter::new);
    let writer = writer.context(OPERATION)?;
    let mut request: Value = parse("archive", body.as_bytes())?;
    let entered = enter(request[PID_FIELD].as_u64().unwrap_or(0)).context(OPERATION);
    let root = "/proc/self/cwd/.";
    let served = entered.and_then(|()| {
        if header.call == CallName::Unpack {
            request["destination"] = json!(root);
            return layers::unpack(&writer, header.id, &request, &stream);
        }
        request["layers"] = json!([root]);
        layers::send(&writer, header.id, &stream, |ready, out| {
            shoal_layers::export(&request, ready, out)
        })
    });
    if let Err(failure) = served {
        writer.respond(header.id, &Err(failure));
    }
    Ok(())
}

/// Becomes root of the user namespace of `pid`, with that process's root as the working directory.
fn enter(pid: u64) -> io::Result<()> {
    let namespace = file::open(format!("/proc/{pid}/ns/user"), libc::O_RDONLY)?;
    std::env::set_current_dir(format!("/proc/{pid}/root"))?;
    rustix::thread::set_thread_groups(&[])?;
    process::join_namespace(namespace.as_fd(), libc::CLONE_NEWUSER)?;
    process::set_ids(0, 0)?;
    process::set_undumpable()?;
    process::set_parent_death_signal(libc::SIGKILL)
}
