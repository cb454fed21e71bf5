//! Forwards a query to the upstream servers, one after another, over the transport on which it
//! arrived (UDP or TCP).

use super::packet::{MESSAGE_BYTES_MAX, Query, ResponseCode};
use super::sockets;
use crate::namespace;
use rustix::event::epoll::EventFlags;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The timeout for each server. It is below the 5 s after which libc retries.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(4);

/// Where to send the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyTo {
    Datagram { socket: u64, peer: SocketAddr },
    Connection { token: u64 },
}

/// A client query that is being forwarded.
pub struct PendingQuery {
    pub container: String,
    pub query: Query,
    pub reply_to: ReplyTo,
    packet: Vec<u8>,
    servers: std::vec::IntoIter<SocketAddr>,
    /// The namespace to send from, or `None` for the host's.
    namespace: Option<Arc<OwnedFd>>,
    /// The last SERVFAIL or REFUSED response, which the client receives if no other server answers.
    refusal: Option<Vec<u8>>,
}

/// A query in flight to one upstream server.
pub struct UpstreamQuery {
    pub pending: PendingQuery,
    pub deadline: Instant,
    id: u16,
    socket: Socket,
}

enum Socket {
    Udp(UdpSocket),
    Tcp {
        stream: TcpStream,
        output: Vec<u8>,
        input: Vec<u8>,
    },
}

/// The result of handling a ready upstream socket.
#[derive(Debug)]
pub enum Progress {
    Wait,
    Answer(Vec<u8>),
    /// This server failed or refused the query, so the next one should be tried.
    Failed,
}

impl PendingQuery {
    pub fn new(
        container: String,
        query: Query,
        packet: &[u8],
        reply_to: ReplyTo,
        servers: Vec<SocketAddr>,
        namespace: Option<Arc<OwnedFd>>,
    ) -> Self {
        Self {
            container,
            query,
            reply_to,
            packet: packet.to_vec(),
            servers: servers.into_iter(),
            namespace,
            refusal: None,
        }
    }

    /// Returns the response for the client when no server answers.
    pub fn failure_response(&self) -> Vec<u8> {
        self.refusal
            .clone()
            .unwrap_or_else(|| self.query.failure_response())
    }

    /// Sends the query to the next reachable server. If no server is left, returns `Err` with the
    /// response to send to the client.
    pub fn send_to_next_server(mut self, now: Instant) -> Result<UpstreamQuery, Vec<u8>> {
        while let Some(server) = self.servers.next() {
            if let Ok((id, socket)) = self.send(server) {
                return Ok(UpstreamQuery {
                    deadline: now + UPSTREAM_TIMEOUT,
                    pending: self,
                    id,
                    socket,
                });
            }
        }
        Err(self.failure_response())
    }

    /// Runs `open` in the namespace that upstream queries are sent from.
    fn in_namespace<T: Send>(&self, open: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        match &self.namespace {
            Some(namespace) => namespace::inside(namespace.as_ref(), open),
            None => open(),
        }
    }

    fn send(&self, server: SocketAddr) -> io::Result<(u16, Socket)> {
        let id = u16::from_ne_bytes(sockets::random_bytes()?);
        let message = self.query.forward(&self.packet, id);
        let socket = match self.reply_to {
            ReplyTo::Datagram { .. } => {
                let socket = self.in_namespace(|| sockets::connect_udp(server))?;
                socket.send(&message)?;
                Socket::Udp(socket)
            }
            ReplyTo::Connection { .. } => Socket::Tcp {
                stream: self.in_namespace(|| sockets::connect_tcp(server))?,
                output: add_length_prefix(&message),
                input: Vec::new(),
            },
        };
        Ok((id, socket))
    }
}

impl UpstreamQuery {
    pub fn interest(&self) -> EventFlags {
        match &self.socket {
            Socket::Tcp { output, .. } if !output.is_empty() => EventFlags::OUT,
            _ => EventFlags::IN,
        }
    }

    /// Makes progress after the socket has become ready. `buffer` must be able to hold one
    /// datagram.
    pub fn advance(&mut self, buffer: &mut [u8]) -> Progress {
        match self.try_advance(buffer) {
            Ok(Some(answer)) if is_refusal(&answer) => {
                self.pending.refusal = Some(answer);
                Progress::Failed
            }
            Ok(Some(answer)) => Progress::Answer(answer),
            Ok(None) => Progress::Wait,
            Err(error)
                if error.kind() == io::ErrorKind::WouldBlock
                    || error.kind() == io::ErrorKind::Interrupted =>
            {
                Progress::Wait
            }
            Err(_) => Progress::Failed,
        }
    }

    fn try_advance(&mut self, buffer: &mut [u8]) -> io::Result<Option<Vec<u8>>> {
        match &mut self.socket {
            Socket::Udp(socket) => {
                let received = socket.recv(buffer)?;
                // Ignore a packet that does not match, which is forged or stale. The real response
                // may still arrive.
                Ok(self.pending.query.accept(&buffer[..received], self.id))
            }
            Socket::Tcp {
                stream,
                output,
                input,
            } => {
                while !output.is_empty() {
                    let sent = stream.write(output)?;
                    output.drain(..sent);
                    if output.is_empty() {
                        return Ok(None);
                    }
                }
                let received = stream.read(buffer)?;
                input.extend_from_slice(&buffer[..received]);
                match first_message(input) {
                    Some(message) => self
                        .pending
                        .query
                        .accept(message, self.id)
                        .map(Some)
                        .ok_or_else(|| io::ErrorKind::InvalidData.into()),
                    None if received == 0 => Err(io::ErrorKind::UnexpectedEof.into()),
                    None => Ok(None),
                }
            }
        }
    }
}

impl AsFd for UpstreamQuery {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.socket {
            Socket::Udp(socket) => socket.as_fd(),
            Socket::Tcp { stream, .. } => stream.as_fd(),
        }
    }
}

/// Returns whether a response is SERVFAIL or REFUSED, so that another server should be tried.
/// NXDOMAIN is a final answer.
fn is_refusal(answer: &[u8]) -> bool {
    let code = answer.get(3).map_or(0, |byte| u16::from(byte & 0xf));
    [ResponseCode::ServerFailure, ResponseCode::Refused]
        .iter()
        .any(|refusal| refusal.number() == code)
}

/// Prefixes a message with its length, as DNS over TCP requires.
pub fn add_length_prefix(message: &[u8]) -> Vec<u8> {
    let message = &message[..message.len().min(MESSAGE_BYTES_MAX)];
    let length = u16::try_from(message.len()).expect("the message was truncated to the limit");
    let mut bytes = Vec::with_capacity(2 + message.len());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(message);
    bytes
}

/// Returns the first complete message in a TCP stream.
pub fn first_message(stream: &[u8]) -> Option<&[u8]> {
    let header = stream.get(..2)?;
    stream.get(2..2 + usize::from(u16::from_be_bytes([header[0], header[1]])))
}
