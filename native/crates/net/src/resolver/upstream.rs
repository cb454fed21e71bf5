//! One question that is asked of other name servers, one after the other, by the way it came: UDP or TCP.

use super::packet::{Code, MESSAGE_BYTES_MAX, Query};
use super::sockets;
use crate::namespace;
use rustix::event::epoll::EventFlags;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A server is given up after this long, below the 5 s after which libc asks again.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(4);

/// Where the answer goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyTo {
    Datagram { socket: u64, peer: SocketAddr },
    Connection { token: u64 },
}

/// A question on its way.
pub struct Pending {
    pub container: String,
    pub query: Query,
    pub reply_to: ReplyTo,
    packet: Vec<u8>,
    servers: std::vec::IntoIter<SocketAddr>,
    /// Where the servers are asked from; none: the host's.
    namespace: Option<Arc<OwnedFd>>,
    /// Refusal of a server that could not answer; the client gets it when no other server can.
    refusal: Option<Vec<u8>>,
}

/// A question at one server.
pub struct UpstreamQuery {
    pub pending: Pending,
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

/// Outcome of reading a socket that is ready.
#[derive(Debug)]
pub enum Progress {
    Wait,
    Answer(Vec<u8>),
    /// This server failed or refused; the next may do.
    Failed,
}

impl Pending {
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

    /// Answer to the client when no server answers.
    pub fn failed(&self) -> Vec<u8> {
        self.refusal.clone().unwrap_or_else(|| self.query.failed())
    }

    /// Asks the next server that can be sent to; gives what the client is told when no server is left.
    pub fn ask(mut self, now: Instant) -> Result<UpstreamQuery, Vec<u8>> {
        while let Some(server) = self.servers.next() {
            if let Ok((id, socket)) = self.send(server) {
                return Ok(UpstreamQuery {
                    deadline: now + ANSWER_TIME_MAX,
                    pending: self,
                    id,
                    socket,
                });
            }
        }
        Err(self.failed())
    }

    /// Opens a socket where the servers are asked from.
    fn visit<T: Send>(&self, open: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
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
                let socket = self.visit(|| sockets::udp_to(server))?;
                socket.send(&message)?;
                Socket::Udp(socket)
            }
            ReplyTo::Connection { .. } => Socket::Tcp {
                stream: self.visit(|| sockets::tcp_to(server))?,
                output: framed(&message),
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

    /// Goes on when the socket is ready. `buffer` is room for one datagram.
    pub fn advance(&mut self, buffer: &mut [u8]) -> Progress {
        match self.try_advance(buffer) {
            Ok(Some(answer)) if refuses(&answer) => {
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
                let got = socket.recv(buffer)?;
                // One that does not match is a forgery or an echo; the true one may follow.
                Ok(self.pending.query.accept(&buffer[..got], self.id))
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
                let got = stream.read(buffer)?;
                input.extend_from_slice(&buffer[..got]);
                match unframed(input) {
                    Some(message) => self
                        .pending
                        .query
                        .accept(message, self.id)
                        .map(Some)
                        .ok_or_else(|| io::ErrorKind::InvalidData.into()),
                    None if got == 0 => Err(io::ErrorKind::UnexpectedEof.into()),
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

/// Whether a server could not or would not answer, which another may do. That a name does not exist is an answer.
fn refuses(answer: &[u8]) -> bool {
    let code = answer.get(3).map_or(0, |byte| u16::from(byte & 0xf));
    [Code::ServerFailure, Code::Refused]
        .iter()
        .any(|refusal| refusal.number() == code)
}

/// A message with the length that goes before it on TCP.
pub fn framed(message: &[u8]) -> Vec<u8> {
    let message = &message[..message.len().min(MESSAGE_BYTES_MAX)];
    let length = u16::try_from(message.len()).expect("cut to the limit");
    let mut bytes = Vec::with_capacity(2 + message.len());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(message);
    bytes
}

/// The first whole message of a TCP stream.
pub fn unframed(stream: &[u8]) -> Option<&[u8]> {
    let header = stream.get(..2)?;
    stream.get(2..2 + usize::from(u16::from_be_bytes([header[0], header[1]])))
}
