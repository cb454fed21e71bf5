//! The thread that answers: one wait for the sockets of all containers, their connections and the questions on their way to other servers.

use super::lock;
use super::packet::{MESSAGE_BYTES_MAX, Parsed, parse};
use super::poll::{Poll, Readiness, Waker};
use super::sockets;
use super::upstream::{Asked, Pending, Progress, ReplyTo, framed, unframed};
use super::zones::{Answer, Upstreams, Zones};
use rustix::event::epoll::EventFlags;
use std::collections::{BTreeSet, HashMap};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Most questions on their way to other servers, of all containers and of one.
const OUTSTANDING_MAX: usize = 1024;
const OUTSTANDING_OF_ONE_MAX: usize = 256;
/// Most TCP connections, of all containers and of one.
const CONNECTIONS_MAX: usize = 1024;
const CONNECTIONS_OF_ONE_MAX: usize = 32;
/// A connection on which nothing is asked for this long is closed.
const CONNECTION_IDLE_MAX: Duration = Duration::from_secs(10);
/// Most packets that one socket gives before the others have their turn.
const PACKETS_PER_TURN_MAX: usize = 64;
/// Answers that a client of TCP does not take; more, and it is cut off.
const OUTPUT_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;
const WAKE_TOKEN: u64 = 0;

/// Requests of the managing side to the thread.
pub enum Command {
    /// Answers on these sockets for a container with this namespace, in place of any that it had.
    Open(String, OwnedFd, UdpSocket, TcpListener),
    Close(String),
    Stop,
}

/// The thread, from outside. It ends when this is dropped.
pub struct Server {
    commands: Sender<Command>,
    waker: Arc<Waker>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts the thread in the calling thread's network namespace.
    pub fn start(directory: Arc<Mutex<Zones>>) -> io::Result<Self> {
        let (commands, received) = mpsc::channel();
        let waker = Arc::new(Waker::new()?);
        let poll = Poll::new()?;
        poll.add(&waker.as_ref(), WAKE_TOKEN, EventFlags::IN)?;
        let mut turn = Turn {
            poll,
            directory,
            namespaces: HashMap::new(),
            sources: HashMap::new(),
            deadlines: BTreeSet::new(),
            next_token: WAKE_TOKEN + 1,
            random: Random::new()?,
            buffer: vec![0; MESSAGE_BYTES_MAX],
            ended: Vec::new(),
        };
        let of_thread = Arc::clone(&waker);
        let thread = thread::Builder::new()
            .name("resolver".into())
            .spawn(move || turn.run(&received, &of_thread))?;
        Ok(Self {
            commands,
            waker,
            thread: Some(thread),
        })
    }

    /// Hands a command over; it is carried out soon.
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

/// The socket that a token stands for; the first two with their container.
enum Source {
    Datagrams(String, UdpSocket),
    Listener(String, TcpListener),
    Connection(Connection),
    Asked(Box<Asked>),
}

impl Source {
    fn container(&self) -> &str {
        match self {
            Self::Datagrams(container, _) | Self::Listener(container, _) => container,
            Self::Connection(connection) => &connection.container,
            Self::Asked(asked) => &asked.pending.container,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Datagrams(..) | Self::Listener(..) => None,
            Self::Connection(connection) => Some(connection.deadline),
            Self::Asked(asked) => Some(asked.deadline),
        }
    }
}

struct Connection {
    container: String,
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// Questions of it that are on their way to other servers.
    waiting: usize,
    /// The client sends no more.
    finished: bool,
    deadline: Instant,
}

/// Fate of a packet.
enum Reply {
    Now(Vec<u8>),
    /// Its question is on its way to another server.
    Later,
    Never,
}

/// The thread's own state.
struct Turn {
    poll: Poll,
    directory: Arc<Mutex<Zones>>,
    /// Of each container that asks.
    namespaces: HashMap<String, Arc<OwnedFd>>,
    sources: HashMap<u64, Source>,
    deadlines: BTreeSet<(Instant, u64)>,
    next_token: u64,
    random: Random,
    buffer: Vec<u8>,
    /// Questions that no server answered, to be told so after the source at hand is put back.
    ended: Vec<(ReplyTo, Vec<u8>)>,
}

impl Turn {
    fn run(&mut self, commands: &Receiver<Command>, waker: &Waker) {
        loop {
            let now = Instant::now();
            let time = self
                .deadlines
                .first()
                .map(|(deadline, _)| deadline.saturating_duration_since(now));
            let ready = self
                .poll
                .wait(time)
                .expect("the set of sockets is ours and open");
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
            self.tell_ended();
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
                    "shoal-core: resolver: cannot wait for container {container}: out of memory for the set of sockets"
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

    /// Waits for a new source; false when that cannot be done.
    fn insert(&mut self, source: Source) -> bool {
        let (poll, token) = (&self.poll, self.next_token);
        let added = match &source {
            Source::Datagrams(_, socket) => poll.add(socket, token, EventFlags::IN),
            Source::Listener(_, listener) => poll.add(listener, token, EventFlags::IN),
            Source::Connection(connection) => poll.add(&connection.stream, token, EventFlags::IN),
            Source::Asked(asked) => poll.add(asked.as_ref(), token, asked.interest()),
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

    /// The number of sources of a kind: of all containers, and of this one.
    fn count(&self, container: &str, is_kind: fn(&Source) -> bool) -> (usize, usize) {
        let all = self.sources.values().filter(|source| is_kind(source));
        let own = all.clone().filter(|source| source.container() == container);
        (all.count(), own.count())
    }

    /// Handles one ready socket. It is taken out meanwhile, so that answering may change the others.
    fn handle(&mut self, event: Readiness) {
        // A token of this round may be of a source that an earlier one has closed.
        let Some(source) = self.take(event.token) else {
            return;
        };
        let kept = match source {
            Source::Datagrams(ref container, ref socket) => {
                self.datagrams(event.token, container, socket);
                Some(source)
            }
            Source::Listener(ref container, ref listener) => {
                self.accept(container, listener);
                Some(source)
            }
            Source::Connection(mut connection) => {
                let open = self.converse(event, &mut connection);
                open.then_some(Source::Connection(connection))
            }
            Source::Asked(asked) => self.asked(event.token, asked),
        };
        if let Some(source) = kept {
            self.put(event.token, source);
        }
        self.tell_ended();
    }

    fn datagrams(&mut self, token: u64, container: &str, socket: &UdpSocket) {
        for _ in 0..PACKETS_PER_TURN_MAX {
            let mut buffer = std::mem::take(&mut self.buffer);
            let received = socket.recv_from(&mut buffer);
            if let Ok((length, peer)) = received
                && let Reply::Now(bytes) = self.reply(
                    container,
                    &buffer[..length],
                    ReplyTo::Datagram {
                        socket: token,
                        peer,
                    },
                )
            {
                // A datagram that cannot be sent is a lost one: the client asks again.
                let _lost = socket.send_to(&bytes, peer);
            }
            self.buffer = buffer;
            if received.is_err() {
                return;
            }
        }
    }

    /// Answers a packet, or sends its question on.
    fn reply(&mut self, container: &str, packet: &[u8], reply_to: ReplyTo) -> Reply {
        let query = match parse(packet) {
            Parsed::Query(query) => query,
            Parsed::Refuse(answer) => return Reply::Now(answer),
            Parsed::Drop => return Reply::Never,
        };
        let random = &mut self.random;
        let answer = lock(&self.directory).answer(container, &query, &mut || random.next());
        match answer {
            Answer::Reply { code, records } => {
                let bytes_max = match reply_to {
                    ReplyTo::Datagram { .. } => query.udp_bytes_max(),
                    ReplyTo::Connection { .. } => MESSAGE_BYTES_MAX,
                };
                Reply::Now(query.answer(code, &records, bytes_max))
            }
            Answer::Forward(_) if !self.may_ask(container) => Reply::Now(query.failed()),
            Answer::Forward(Upstreams { servers, inside }) => {
                let namespace = self.namespaces.get(container).filter(|_| inside).cloned();
                let container = container.to_owned();
                let pending = Pending::new(container, query, packet, reply_to, servers, namespace);
                self.ask(pending);
                Reply::Later
            }
        }
    }

    fn may_ask(&self, container: &str) -> bool {
        let (all, own) = self.count(container, |source| matches!(source, Source::Asked(_)));
        all < OUTSTANDING_MAX && own < OUTSTANDING_OF_ONE_MAX
    }

    fn ask(&mut self, pending: Pending) {
        let reply_to = pending.reply_to;
        let answer = match pending.ask(Instant::now()) {
            Ok(asked) => {
                let unasked = asked.pending.failed();
                if self.insert(Source::Asked(Box::new(asked))) {
                    return;
                }
                unasked
            }
            Err(answer) => answer,
        };
        self.ended.push((reply_to, answer));
    }

    /// Goes on with a question at another server; gives it back while it waits.
    fn asked(&mut self, token: u64, mut asked: Box<Asked>) -> Option<Source> {
        match asked.advance(&mut self.buffer) {
            Progress::Wait if self.poll.change(&*asked, token, asked.interest()).is_ok() => {
                return Some(Source::Asked(asked));
            }
            Progress::Answer(answer) => self.ended.push((asked.pending.reply_to, answer)),
            Progress::Wait | Progress::Failed => self.ask(asked.pending),
        }
        None
    }

    fn tell_ended(&mut self) {
        for (reply_to, answer) in std::mem::take(&mut self.ended) {
            match reply_to {
                ReplyTo::Datagram { socket, peer } => {
                    if let Some(Source::Datagrams(_, socket)) = self.sources.get(&socket) {
                        // A datagram that cannot be sent is a lost one: the client asks again.
                        let _lost = socket.send_to(&answer, peer);
                    }
                }
                ReplyTo::Connection { token } => {
                    if let Some(Source::Connection(connection)) = self.sources.get_mut(&token) {
                        connection.waiting -= 1;
                        connection.output.extend(framed(&answer));
                        if !connection.flush(&self.poll, token) {
                            self.take(token);
                        }
                    }
                }
            }
        }
    }

    fn accept(&mut self, container: &str, listener: &TcpListener) {
        let (mut all, mut own) = self.count(container, |one| matches!(one, Source::Connection(_)));
        for _ in 0..PACKETS_PER_TURN_MAX {
            let Ok((stream, _)) = listener.accept() else {
                return;
            };
            // Over the limit it is closed at once, which the client sees; not accepting it would wake us for ever.
            if all >= CONNECTIONS_MAX
                || own >= CONNECTIONS_OF_ONE_MAX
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
                waiting: 0,
                finished: false,
                deadline,
            };
            if self.insert(Source::Connection(connection)) {
                all += 1;
                own += 1;
            }
        }
    }

    /// Reads what a connection asks, answers, and writes; false when it is over.
    fn converse(&mut self, event: Readiness, connection: &mut Connection) -> bool {
        // A client that is done and owed nothing more to write is waited for by nothing but its failure.
        if connection.finished && connection.output.is_empty() {
            return false;
        }
        if event.read && !connection.finished {
            match connection.stream.read(&mut self.buffer) {
                Ok(0) => connection.finished = true,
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
        while let Some(packet) = unframed(&connection.input).map(<[u8]>::to_vec) {
            connection.input.drain(..2 + packet.len());
            match self.reply(
                &connection.container,
                &packet,
                ReplyTo::Connection { token: event.token },
            ) {
                Reply::Now(answer) => connection.output.extend(framed(&answer)),
                Reply::Later => connection.waiting += 1,
                Reply::Never => return false,
            }
            if connection.output.len() > OUTPUT_BYTES_MAX
                || connection.waiting > OUTSTANDING_OF_ONE_MAX
            {
                return false;
            }
        }
        connection.flush(&self.poll, event.token)
    }

    /// Moves questions whose server took too long to the next, and closes idle connections.
    fn expire(&mut self) {
        let now = Instant::now();
        while let Some(&(deadline, token)) = self.deadlines.first()
            && deadline <= now
        {
            self.deadlines.remove(&(deadline, token));
            if let Some(Source::Asked(asked)) = self.sources.remove(&token) {
                self.ask(asked.pending);
            }
        }
    }
}

impl Connection {
    /// Writes what it can and waits for the rest; false when the connection is over.
    fn flush(&mut self, poll: &Poll, token: u64) -> bool {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(count) => drop(self.output.drain(..count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
        if self.finished && self.output.is_empty() && self.waiting == 0 {
            return false;
        }
        // Failures are told whatever else is waited for.
        let mut interest = EventFlags::empty();
        interest.set(EventFlags::IN, !self.finished);
        interest.set(EventFlags::OUT, !self.output.is_empty());
        poll.change(&self.stream, token, interest).is_ok()
    }
}

/// Numbers for spreading load; not for secrets.
struct Random(u64);

impl Random {
    fn new() -> io::Result<Self> {
        // Odd, so that it is never the one state that xorshift cannot leave.
        Ok(Self(u64::from_ne_bytes(sockets::random_bytes()?) | 1))
    }

    fn next(&mut self) -> u32 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 32) as u32
    }
}
