//! The `connect` command opens a TCP connection to a port of a task, from inside its network
//! namespace, and copies it to and from the standard streams. It prints one line feed when it is
//! connected. The end of either direction is passed on, while the other one continues.

use crate::read_queue::join_task;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::os::fd::{FromRawFd, OwnedFd};
use std::thread;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub struct Options {
    pid: u32,
    port: u16,
    /// The task's own addresses, in the order in which they are tried.
    addresses: Vec<IpAddr>,
}

/// Parses `PID PORT ADDRESS...`.
pub fn parse(args: &[String]) -> Option<Options> {
    let ([pid, port], addresses) = args.split_first_chunk()?;
    (!addresses.is_empty()).then_some(())?;
    Some(Options {
        pid: pid.parse().ok()?,
        port: port.parse().ok()?,
        addresses: addresses
            .iter()
            .map(|address| address.parse().ok())
            .collect::<Option<_>>()?,
    })
}

/// Returns the reason why the connection could not be opened, or was lost.
pub fn run(options: &Options) -> Result<(), String> {
    // SAFETY: no pointers are passed. An idle connection must not outlive the daemon.
    unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
    // SAFETY: nothing else in this command uses the standard output, which must be closed early.
    let output = File::from(unsafe { OwnedFd::from_raw_fd(libc::STDOUT_FILENO) });
    join_task(options.pid)
        .and_then(|()| connect(options))
        .and_then(|socket| relay(&socket, io::stdin(), output))
        .map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => "nothing listens on that port".into(),
            io::ErrorKind::TimedOut => format!("no response within {CONNECT_TIMEOUT:?}"),
            _ => error.to_string(),
        })
}

/// Returns the error of the first address if none of them accepts the connection.
fn connect(options: &Options) -> io::Result<TcpStream> {
    let mut first_error = None;
    for address in &options.addresses {
        let target = SocketAddr::new(*address, options.port);
        match TcpStream::connect_timeout(&target, CONNECT_TIMEOUT) {
            Ok(socket) => return Ok(socket),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}

fn relay(
    socket: &TcpStream,
    input: impl Read + Send + 'static,
    mut output: impl Write,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let writer = socket.try_clone()?;
    let sending = thread::Builder::new().spawn(move || {
        copy(input, &writer)?;
        writer.shutdown(Shutdown::Write)
    })?;
    output.write_all(b"\n")?;
    copy(socket, output)?;
    sending
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Copies until the source ends, and then drops the target.
fn copy(mut source: impl Read, mut target: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        match source.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(length) => target.write_all(&buffer[..length])?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
