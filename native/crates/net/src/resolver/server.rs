//! The resolver's server thread. One event loop handles the sockets and TCP connections of all
//! containers, and the queries forwarded upstream.

use super::lock;
use super::packet::{MESSAGE_BYTES_MAX, ParseResult, parse};
use super::sockets;
use super::upstream::{
    PendingQuery, Progress, ReplyTo, UpstreamQuery, add_length_prefix, first_message,
};
use super::zones::{Answer, Upstreams, Zones};
use crate::poll::{Poll, Readiness, Waker};
use rustix::event::epoll::EventFlags;
use std::collections::{BTreeSet, HashMap};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The maximum number of upstream queries in flight, in total and per container.
const OUTSTANDING_MAX: usize = 1024;
const OUTSTANDING_PER_CONTAINER_MAX: usize = 256;
/// The maximum number of TCP connections, in total and per container.
const CONNECTIONS_MAX: usize = 1024;
const CONNECTIONS_PER_CONTAINER_MAX: usize = 32;
/// A connection is closed after this long without a query.
const CONNECTION_IDLE_MAX: Duration = Duration::from_secs(10);
/// The maximum number of packets or connections taken from one socket per event, so that others are
/// not starved.
const PACKETS_PER_EVENT_MAX: usize = 64;
/// The maximum amount of unsent output for a TCP client. Beyond that, the client is disconnected.
const OUTPUT_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;
const WAKE_TOKEN: u64 = 0;

/// A command to the server thread.
pub enum Command {
    /// Serves a container on these sockets, replacing any that it had. The descriptor is its
    /// network namespace.
    Open(String, OwnedFd, UdpSocket, TcpListener),
    Close(String),
    Stop,
}

/// A handle to the server thread. Dropping it stops the thread.
pub struct Server {
    commands: Sender<Command>,
    waker: Arc<Waker>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts the thread in the calling thread's network namespace.
    pub fn start(tables: Arc<Mutex<Zones>>) -> io::Result<Self> {
        let (commands, incoming) = mpsc::channel();
        let waker = Arc::new(Waker::new()?);
        let poll = Poll::new()?;
        poll.add(&waker.as_ref(), WAKE_TOKEN, EventFlags::IN)?;
        let mut event_loop = EventLoop {
            poll,
            tables,
            namespaces: HashMap::new(),
            sources: HashMap::new(),
            deadlines: BTreeSet::new(),
            next_token: WAKE_TOKEN + 1,
            random: Random::new()?,
            buffer: vec![0; MESSAGE_BYTES_MAX],
            completed: Vec::new(),
        };
        let thread_waker = Arc::clone(&waker);
        let thread = thread::Builder::new()
            .name("resolver".into())
            .spawn(move || event_loop.run(&incoming, &thread_waker))?;
        Ok(Self {
            commands,
            waker,
            thread: Some(thread),
        })
    }

    /// Sends a command, which the thread executes asynchronously.
    pub fn send(&self, command: Command) {
        self.commands
            .send(command)
            .expect("the thread ends only after this is dropped");
        self.waker.wake();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.send(Command::Stop);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the resolver's thread does not panic");
        }
    }
}

/// The socket that a poll token identifies. The string in the first two variants is the container
/// ID.
enum Source {
    Datagrams(String, UdpSocket),
    Listener(String, TcpListener),
    Connection(Connection),
    UpstreamQuery(Box<UpstreamQuery>),
}

impl Source {
    fn container(&self) -> &str {
        match self {
            Self::Datagrams(container, _) | Self::Listener(container, _) => container,
            Self::Connection(connection) => &connection.container,
            Self::UpstreamQuery(upstream_query) => &upstream_query.pending.container,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Datagrams(..) | Self::Listener(..) => None,
            Self::Connection(connection) => Some(connection.deadline),
            Self::UpstreamQuery(upstream_query) => Some(upstream_query.deadline),
        }
    }
}

struct Connection {
    container: String,
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The number of this connection's queries that are waiting for an upstream server.
    pending_queries: usize,
    /// Whether the client has closed its write side.
    input_closed: bool,
    deadline: Instant,
}

/// How a query packet is answered.
enum Reply {
    Now(Vec<u8>),
    /// The query has been forwarded upstream.
    Later,
    Never,
}

/// The state of the server thread.
struct EventLoop {
    poll: Poll,
    tables: Arc<Mutex<Zones>>,
    /// The network namespace of each client container.
    namespaces: HashMap<String, Arc<OwnedFd>>,
    sources: HashMap<u64, Source>,
    deadlines: BTreeSet<(Instant, u64)>,
    next_token: u64,
    random: Random,
    buffer: Vec<u8>,
    /// Responses to forwarded queries. They are sent once the source being handled is back in
    /// `sources`.
    completed: Vec<(ReplyTo, Vec<u8>)>,
}

impl EventLoop {
    fn run(&mut self, commands: &Receiver<Command>, waker: &Waker) {
        loop {
            let now = Instant::now();
            let timeout = self
                .deadlines
                .first()
                .map(|(deadline, _)| deadline.saturating_duration_since(now));
            let ready = self
                .poll
                .wait(timeout)
                .expect("the epoll descriptor is valid");
            for event in ready {
                if event.token == WAKE_TOKEN {
                    waker.clear();
                    for command in commands.try_iter() {
                        match command {
                            Command::Open(container, namespace, udp, tcp) => {
                                self.open(&container, udp, tcp);
                                self.namespaces.insert(container, Arc::new(namespace));
                            }
                            Command::Close(container) => self.close(&container),
                            Command::Stop => return,
                        }
                    }
                } else {
                    self.handle(event);
                }
            }
            self.expire();
            self.send_completed();
        }
    }

    fn open(&mut self, container: &str, udp: UdpSocket, tcp: TcpListener) {
        self.close(container);
        for source in [
            Source::Datagrams(container.to_owned(), udp),
            Source::Listener(container.to_owned(), tcp),
        ] {
            if !self.insert(source) {
                eprintln!(
                    "shoal-core: resolver: cannot poll the sockets of container {container}: out of memory for the epoll set"
                );
            }
        }
    }

    fn close(&mut self, container: &str) {
        self.namespaces.remove(container);
        self.sources
            .retain(|_, source| source.container() != container);
        let sources = &self.sources;
        self.deadlines
            .retain(|(_, token)| sources.contains_key(token));
    }

    /// Registers a new source with the poll set. Returns false if that fails.
    fn insert(&mut self, source: Source) -> bool {
        let (poll, token) = (&self.poll, self.next_token);
        let added = match &source {
            Source::Datagrams(_, socket) => poll.add(socket, token, EventFlags::IN),
            Source::Listener(_, listener) => poll.add(listener, token, EventFlags::IN),
            Source::Connection(connection) => poll.add(&connection.stream, token, EventFlags::IN),
            Source::UpstreamQuery(upstream_query) => {
                poll.add(upstream_query.as_ref(), token, upstream_query.interest())
            }
        };
        self.next_token += 1;
        added.map(|()| self.put(token, source)).is_ok()
    }

    fn put(&mut self, token: u64, source: Source) {
        let deadline = source.deadline();
        self.deadlines.extend(deadline.map(|at| (at, token)));
        self.sources.insert(token, source);
    }

    fn take(&mut self, token: u64) -> Option<Source> {
        let source = self.sources.remove(&token)?;
        if let Some(deadline) = source.deadline() {
            self.deadlines.remove(&(deadline, token));
        }
        Some(source)
    }

    /// Counts the sources of a kind, in total and for this container.
    fn count(&self, container: &str, is_kind: fn(&Source) -> bool) -> (usize, usize) {
        let total = self.sources.values().filter(|source| is_kind(source));
        let for_container = total
            .clone()
            .filter(|source| source.container() == container);
        (total.count(), for_container.count())
    }

    /// Handles one ready socket. Its source is temporarily removed from the map, so that the
    /// handler can modify the others.
    fn handle(&mut self, event: Readiness) {
        // An earlier event in this batch may have closed the source.
        let Some(source) = self.take(event.token) else {
            return;
        };
        let retained_source = match source {
            Source::Datagrams(ref container, ref socket) => {
                self.serve_datagrams(event.token, container, socket);
                Some(source)
            }
            Source::Listener(ref container, ref listener) => {
                self.accept(container, listener);
                Some(source)
            }
            Source::Connection(mut connection) => {
                let open = self.serve_connection(event, &mut connection);
                open.then_some(Source::Connection(connection))
            }
            Source::UpstreamQuery(upstream_query) => {
                self.advance_upstream(event.token, upstream_query)
            }
        };
        if let Some(source) = retained_source {
            self.put(event.token, source);
        }
        self.send_completed();
    }

    fn serve_datagrams(&mut self, token: u64, container: &str, socket: &UdpSocket) {
        for _ in 0..PACKETS_PER_EVENT_MAX {
            let mut buffer = std::mem::take(&mut self.buffer);
            let incoming = socket.recv_from(&mut buffer);
            if let Ok((length, peer)) = incoming
                && let Reply::Now(bytes) = self.reply(
                    container,
                    &buffer[..length],
                    ReplyTo::Datagram {
                        socket: token,
                        peer,
                    },
                )
            {
                // Ignore send errors: the client retries, as it would for a lost datagram.
                let _send_result = socket.send_to(&bytes, peer);
            }
            self.buffer = buffer;
            if incoming.is_err() {
                return;
            }
        }
    }

    /// Answers a query, or forwards it upstream.
    fn reply(&mut self, container: &str, packet: &[u8], reply_to: ReplyTo) -> Reply {
        let query = match parse(packet) {
            ParseResult::Query(query) => query,
            ParseResult::Refuse(answer) => return Reply::Now(answer),
            ParseResult::Drop => return Reply::Never,
        };
        let random = &mut self.random;
        let answer = lock(&self.tables).answer(container, &query, &mut || random.next());
        match answer {
            Answer::Reply { code, records } => {
                let bytes_max = match reply_to {
                    ReplyTo::Datagram { .. } => query.udp_bytes_max(),
                    ReplyTo::Connection { .. } => MESSAGE_BYTES_MAX,
                };
                Reply::Now(query.answer(code, &records, bytes_max))
            }
            Answer::Forward(_) if !self.can_forward(container) => {
                Reply::Now(query.failure_response())
            }
            Answer::Forward(Upstreams { servers, inside }) => {
                let namespace = self.namespaces.get(container).filter(|_| inside).cloned();
                let container = container.to_owned();
                let pending =
                    PendingQuery::new(container, query, packet, reply_to, servers, namespace);
                self.forward(pending);
                Reply::Later
            }
        }
    }

    fn can_forward(&self, container: &str) -> bool {
        let (total, for_container) = self.count(container, |source| {
            matches!(source, Source::UpstreamQuery(_))
        });
        total < OUTSTANDING_MAX && for_container < OUTSTANDING_PER_CONTAINER_MAX
    }

    fn forward(&mut self, pending: PendingQuery) {
        let reply_to = pending.reply_to;
        let answer = match pending.send_to_next_server(Instant::now()) {
            Ok(upstream_query) => {
                let failure_response = upstream_query.pending.failure_response();
                if self.insert(Source::UpstreamQuery(Box::new(upstream_query))) {
                    return;
                }
                failure_response
            }
            Err(answer) => answer,
        };
        self.completed.push((reply_to, answer));
    }

    /// Advances an upstream query. Returns its source if it is still waiting.
    fn advance_upstream(
        &mut self,
        token: u64,
        mut upstream_query: Box<UpstreamQuery>,
    ) -> Option<Source> {
        match upstream_query.advance(&mut self.buffer) {
            Progress::Wait
                if self
                    .poll
                    .change(&*upstream_query, token, upstream_query.interest())
                    .is_ok() =>
            {
                return Some(Source::UpstreamQuery(upstream_query));
            }
            Progress::Answer(answer) => self
                .completed
                .push((upstream_query.pending.reply_to, answer)),
            Progress::Wait | Progress::Failed => self.forward(upstream_query.pending),
        }
        None
    }

    fn send_completed(&mut self) {
        for (reply_to, answer) in std::mem::take(&mut self.completed) {
            match reply_to {
                ReplyTo::Datagram { socket, peer } => {
                    if let Some(Source::Datagrams(_, socket)) = self.sources.get(&socket) {
                        // Ignore send errors: the client retries, as it would for a lost datagram.
                        let _send_result = socket.send_to(&answer, peer);
                    }
                }
                ReplyTo::Connection { token } => {
                    if let Some(Source::Connection(connection)) = self.sources.get_mut(&token) {
                        connection.pending_queries -= 1;
                        connection.output.extend(add_length_prefix(&answer));
                        if !connection.flush(&self.poll, token) {
                            self.take(token);
                        }
                    }
                }
            }
        }
    }

    fn accept(&mut self, container: &str, listener: &TcpListener) {
        let (mut total, mut for_container) =
            self.count(container, |source| matches!(source, Source::Connection(_)));
        for _ in 0..PACKETS_PER_EVENT_MAX {
            let Ok((stream, _)) = listener.accept() else {
                return;
            };
            // Accept and close connections over the limit. Left in the queue, they would keep
            // waking the loop.
            if total >= CONNECTIONS_MAX
                || for_container >= CONNECTIONS_PER_CONTAINER_MAX
                || stream.set_nonblocking(true).is_err()
            {
                continue;
            }
            let deadline = Instant::now() + CONNECTION_IDLE_MAX;
            let connection = Connection {
                container: container.to_owned(),
                stream,
                input: Vec::new(),
                output: Vec::new(),
                pending_queries: 0,
                input_closed: false,
                deadline,
            };
            if self.insert(Source::Connection(connection)) {
                total += 1;
                for_container += 1;
            }
        }
    }

    /// Reads and answers the queries on a TCP connection. Returns false if it should be closed.
    fn serve_connection(&mut self, event: Readiness, connection: &mut Connection) -> bool {
        // With its input closed and no output pending, a connection can only be woken by an error.
        if connection.input_closed && connection.output.is_empty() {
            return false;
        }
        if event.read && !connection.input_closed {
            match connection.stream.read(&mut self.buffer) {
                Ok(0) => connection.input_closed = true,
                Ok(count) => {
                    connection.input.extend_from_slice(&self.buffer[..count]);
                    connection.deadline = Instant::now() + CONNECTION_IDLE_MAX;
                }
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                    ) => {}
                Err(_) => return false,
            }
        }
        while let Some(packet) = first_message(&connection.input).map(<[u8]>::to_vec) {
            connection.input.drain(..2 + packet.len());
            match self.reply(
                &connection.container,
                &packet,
                ReplyTo::Connection { token: event.token },
            ) {
                Reply::Now(answer) => connection.output.extend(add_length_prefix(&answer)),
                Reply::Later => connection.pending_queries += 1,
                Reply::Never => return false,
            }
            if connection.output.len() > OUTPUT_BYTES_MAX
                || connection.pending_queries > OUTSTANDING_PER_CONTAINER_MAX
            {
                return false;
            }
        }
        connection.flush(&self.poll, event.token)
    }

    /// Retries timed-out queries on the next upstream server, and closes idle connections.
    fn expire(&mut self) {
        let now = Instant::now();
        while let Some(&(deadline, token)) = self.deadlines.first()
            && deadline <= now
        {
            self.deadlines.remove(&(deadline, token));
            if let Some(Source::UpstreamQuery(upstream_query)) = self.sources.remove(&token) {
                self.forward(upstream_query.pending);
            }
        }
    }
}

impl Connection {
    /// Writes as much output as possible and updates the poll interest. Returns false if the
    /// connection should be closed.
    fn flush(&mut self, poll: &Poll, token: u64) -> bool {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(count) => drop(self.output.drain(..count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
        if self.input_closed && self.output.is_empty() && self.pending_queries == 0 {
            return false;
        }
        // epoll always reports errors, even with an empty interest set.
        let mut interest = EventFlags::empty();
        interest.set(EventFlags::IN, !self.input_closed);
        interest.set(EventFlags::OUT, !self.output.is_empty());
        poll.change(&self.stream, token, interest).is_ok()
    }
}

/// A xorshift generator for load balancing. It is not cryptographically secure.
struct Random(u64);

impl Random {
    fn new() -> io::Result<Self> {
        // Make the seed odd, because xorshift never leaves the zero state.
        Ok(Self(u64::from_ne_bytes(sockets::random_bytes()?) | 1))
    }

    fn next(&mut self) -> u32 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 32) as u32
    }
}
