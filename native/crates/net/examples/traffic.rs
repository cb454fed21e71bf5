//! A server and clients that generate load on the overlay network, for benchmarks and for tests
//! that count lost requests.
//!
//! Usage: `traffic serve PORT`, `traffic stream ADDRESS:PORT SECONDS` or `traffic connect SECONDS
//! THREADS RATE ADDRESS:PORT...`.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The first byte of a connection that only sends data. Any other first byte requests a response.
const STREAM: u8 = b'S';
/// The size of each write to a stream.
const CHUNK_BYTES: usize = 128 * 1024;
/// The timeout for connecting and for each read.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// After SIGTERM, the server exits once no connection has arrived for this long.
const DRAIN_PERIOD: Duration = Duration::from_secs(2);

static SHUTDOWN_REQUESTED: AtomicBool = AtomicBool::new(false);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match words.as_slice() {
        ["serve", port] => number(port).and_then(serve),
        ["stream", to, seconds] => address(to)
            .and_then(|to| stream(to, Duration::from_secs(number(seconds)?))),
        ["connect", seconds, threads, rate, targets @ ..] if !targets.is_empty() => {
            connect_all(seconds, threads, rate, targets)
        }
        _ => Err("usage: traffic serve PORT | stream ADDRESS:PORT SECONDS | connect SECONDS THREADS RATE ADDRESS:PORT...".to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("traffic: {message}");
            ExitCode::FAILURE
        }
    }
}

/// Serves connections until SIGTERM, then drains them.
fn serve(port: u16) -> Result<(), String> {
    extern "C" fn on_sigterm(_signal: libc::c_int) {
        SHUTDOWN_REQUESTED.store(true, Ordering::Relaxed);
    }
    // SAFETY: the handler only stores into an atomic.
    unsafe { libc::signal(libc::SIGTERM, on_sigterm as *const () as libc::sighandler_t) };
    let listener = TcpListener::bind(("0.0.0.0", port))
        .map_err(|error| format!("listening on port {port}: {error}"))?;
    listener
        .set_nonblocking(true)
        .map_err(|error| error.to_string())?;
    let mut last = Instant::now();
    loop {
        match listener.accept() {
            Ok((peer, _)) => {
                last = Instant::now();
                std::thread::spawn(move || handle_connection(peer));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if SHUTDOWN_REQUESTED.load(Ordering::Relaxed) && last.elapsed() > DRAIN_PERIOD {
                    return Ok(());
                }
                wait_readable(&listener);
            }
            Err(error) => return Err(format!("accepting a connection: {error}")),
        }
    }
}

/// Waits for a connection, with a short timeout so that a signal is noticed.
fn wait_readable(listener: &TcpListener) {
    use std::os::fd::AsRawFd;
    let mut poll = libc::pollfd {
        fd: listener.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: the pointer refers to one pollfd that outlives the call.
    unsafe { libc::poll(&mut poll, 1, 200) };
}

/// Sends a short response, or reads a stream to its end. Errors from a disconnected peer are
/// ignored.
fn handle_connection(mut peer: TcpStream) {
    let _ = peer.set_nonblocking(false);
    let _ = peer.set_read_timeout(Some(REQUEST_TIMEOUT));
    let mut chunk = vec![0; CHUNK_BYTES];
    match peer.read(&mut chunk) {
        Ok(length) if length > 0 && chunk[0] == STREAM => {
            while peer.read(&mut chunk).is_ok_and(|length| length > 0) {}
        }
        Ok(length) if length > 0 => {
            let _ = peer.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\nok\n");
        }
        _ => {}
    }
    let _ = peer.shutdown(Shutdown::Write);
}

/// Sends data as fast as possible for the given time, and prints the throughput in Gbit/s.
fn stream(to: SocketAddr, time: Duration) -> Result<(), String> {
    let mut peer = TcpStream::connect_timeout(&to, REQUEST_TIMEOUT)
        .map_err(|error| format!("connecting to {to}: {error}"))?;
    let chunk = vec![STREAM; CHUNK_BYTES];
    let started = Instant::now();
    let mut bytes = 0usize;
    while started.elapsed() < time {
        peer.write_all(&chunk)
            .map_err(|error| format!("streaming to {to}: {error}"))?;
        bytes += chunk.len();
    }
    println!(
        "{:.3}",
        bytes as f64 * 8e-9 / started.elapsed().as_secs_f64()
    );
    Ok(())
}

/// Totals of all client threads.
#[derive(Default)]
struct Counts {
    answered: u64,
    /// The requests that were answered within the duration. The rate counts only these, because one
    /// retransmitted SYN would otherwise add a second to the time of all threads.
    answered_in_time: u64,
    failed: u64,
    first_failure: Option<String>,
    slowest: Duration,
}

/// Opens a new connection for each request, cycling through the targets, and prints the results as
/// JSON. `rate` is the total number of requests per second, or 0 for unlimited.
fn connect_all(seconds: &str, threads: &str, rate: &str, targets: &[&str]) -> Result<(), String> {
    let time = Duration::from_secs(number(seconds)?);
    let threads: u32 = number(threads)?;
    let rate: u32 = number(rate)?;
    let targets: Vec<SocketAddr> = targets
        .iter()
        .map(|target| address(target))
        .collect::<Result<_, _>>()?;
    let counts = Arc::new(Mutex::new(Counts::default()));
    let started = Instant::now();
    let workers: Vec<_> = (0..threads)
        .map(|index| {
            let (targets, counts) = (targets.clone(), Arc::clone(&counts));
            std::thread::spawn(move || {
                let pause = if rate == 0 {
                    Duration::ZERO
                } else {
                    Duration::from_secs(1) * threads / rate
                };
                let mut local = Counts::default();
                let mut next = started + pause * index / threads;
                for target in targets.iter().cycle().skip(index as usize) {
                    if started.elapsed() >= time {
                        break;
                    }
                    if let Some(delay) = next.checked_duration_since(Instant::now()) {
                        std::thread::sleep(delay);
                    }
                    next += pause;
                    let sent_at = Instant::now();
                    match request(*target) {
                        Ok(()) => {
                            local.answered += 1;
                            local.answered_in_time += u64::from(started.elapsed() <= time);
                        }
                        Err(error) => {
                            local.failed += 1;
                            local.first_failure.get_or_insert_with(|| {
                                format!(
                                    "{target} after {} ms, at {} ms: {error}",
                                    sent_at.elapsed().as_millis(),
                                    started.elapsed().as_millis()
                                )
                            });
                        }
                    }
                    local.slowest = local.slowest.max(sent_at.elapsed());
                }
                let mut totals = counts.lock().expect("no thread panics while it counts");
                totals.answered += local.answered;
                totals.answered_in_time += local.answered_in_time;
                totals.failed += local.failed;
                totals.slowest = totals.slowest.max(local.slowest);
                if totals.first_failure.is_none() {
                    totals.first_failure = local.first_failure;
                }
            })
        })
        .collect();
    for worker in workers {
        worker.join().map_err(|_| "a thread panicked".to_owned())?;
    }
    let totals = counts.lock().expect("all threads have ended");
    println!(
        "{}",
        serde_json::json!({
            "answered": totals.answered,
            "failed": totals.failed,
            "firstFailure": totals.first_failure,
            "slowestMs": totals.slowest.as_millis() as u64,
            "perSecond": totals.answered_in_time as f64 / time.as_secs_f64(),
        })
    );
    Ok(())
}

fn request(to: SocketAddr) -> std::io::Result<()> {
    let mut peer = TcpStream::connect_timeout(&to, REQUEST_TIMEOUT)?;
    peer.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    peer.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut response = Vec::with_capacity(256);
    peer.read_to_end(&mut response)?;
    if response.is_empty() {
        return Err(std::io::Error::new(
            ErrorKind::UnexpectedEof,
            "empty response",
        ));
    }
    Ok(())
}

fn address(text: &str) -> Result<SocketAddr, String> {
    text.parse()
        .map_err(|_| format!("\"{text}\" is not a valid ADDRESS:PORT"))
}

fn number<N: std::str::FromStr>(text: &str) -> Result<N, String> {
    text.parse()
        .map_err(|_| format!("\"{text}\" is not a number in the valid range"))
}
