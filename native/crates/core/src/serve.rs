//! The core's server. It accepts connections on a Unix socket and responds to requests in the order
//! in which they complete.

use crate::containers::Containers;
use crate::event_bus::FrameWriter;
use crate::store::Store;
use crate::streaming;
use crate::thread_pool::ThreadPool;
use crate::zygote::Zygote;
use serde_json::{Value, json};
use shoal_net::mesh::Mesh;
use shoal_net::{NetConfig, NetHandler};
use shoal_protocol::calls::{
    self, CallName, ContainerRef, Delete, DirectorySize, Exec, Hello, Kill, RequestHeader, parse,
};
use shoal_protocol::{Failure, FailureCode, VERSION, WithContext, read_frame};
use shoal_runtime::cgroup::{self, detect};
use shoal_runtime::sys::boot_timer;
use shoal_runtime::sys::{affinity, file, process, socket};
use shoal_runtime::{host_check, rlimits};
use std::io::BufReader;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 512;
/// The number of threads in each pool for container calls, and the number of calls that may be
/// queued for them.
const CONTAINER_THREADS_MAX: usize = 32;
const CONTAINER_CALLS_MAX: usize = 4096;
/// The queue size for network calls. A single thread runs them, to preserve their order.
const NETWORK_CALLS_MAX: usize = 4096;
/// The maximum number of concurrent unpacks. Each uses several threads, so running more than one
/// per CPU would only cost memory.
const UNPACK_THREADS_MAX: usize = 16;
const UNPACK_CALLS_MAX: usize = 1024;
/// The maximum number of directories that are measured concurrently.
const MEASURE_THREADS_MAX: usize = 4;

/// The options of `shoal-core serve`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub root: PathBuf,
    pub socket: PathBuf,
    /// The parent cgroup for containers that do not set `linux.cgroupsPath`.
    pub cgroup_parent: String,
}

/// Serves requests until `shutdown` or a signal ends the process. Returns only on error.
pub fn run(options: &Options) -> Result<(), Failure> {
    host_check::require_mount_setattr()?;
    let store = Store::open(&options.root)?;
    let mountinfo = std::fs::read_to_string("/proc/self/mountinfo").context("reading mountinfo")?;
    let layout = detect::layout(&mountinfo);
    let open_files = rlimits::open_files().context("reading RLIMIT_NOFILE")?;
    affinity::save_initial_mask();
    // Start the zygote early, before any thread, so that the first container does not wait for it.
    let zygote = Zygote::start(open_files)?;
    rlimits::set_open_files(u64::MAX).context("raising RLIMIT_NOFILE")?;
    let containers = Containers::new(
        store,
        zygote,
        cgroup::driver(&layout),
        options.cgroup_parent.clone(),
    )?;
    containers.recover()?;
    let net_containers = Arc::clone(&containers);
    let net = NetHandler::new(NetConfig {
        netns_dir: options
            .root
            .parent()
            .unwrap_or(Path::new("/"))
            .join("netns"),
        state_dir: options.root.join(".net"),
        container_netns: Box::new(move |id| net_containers.network_namespace(id)),
    })?;
    let publisher = Arc::clone(&containers);
    containers.set_net(net.with_hold_listener(Arc::new(move |held| {
        let (id, client) = (held.id, held.client.to_string());
        publisher.events.send(&calls::Event::Held { id, client });
    })));
    let listener = listen(&options.socket)?;
    spawn_watcher(&containers)?;
    let container_pool = |name| ThreadPool::new(name, CONTAINER_THREADS_MAX, CONTAINER_CALLS_MAX);
    let server = Arc::new(Server {
        containers,
        cgroup: layout.mode.name(),
        socket: options.socket.clone(),
        container_threads: container_pool("container").with_first_thread(),
        start_threads: container_pool("start"),
        delete_threads: container_pool("delete"),
        exec_threads: container_pool("exec"),
        network_threads: ThreadPool::new("network", 1, NETWORK_CALLS_MAX).with_first_thread(),
        unpack_threads: ThreadPool::new("unpack", unpack_threads(), UNPACK_CALLS_MAX),
        measure_threads: ThreadPool::new("measure", MEASURE_THREADS_MAX, CONTAINER_CALLS_MAX),
        connection_threads: ThreadPool::new("connection", CONNECTIONS_MAX, CONNECTIONS_MAX)
            .with_spare_thread(),
        connections: AtomicUsize::new(0),
    });
    loop {
        let (stream, _) = listener.accept().context("accepting a connection")?;
        // A connection over the limit is closed. The client may retry.
        if let Some(connection) = Connection::begin(&server, stream) {
            server
                .connection_threads
                .push(Box::new(|| connection.serve()));
        }
    }
}

/// Returns how many layers to unpack in parallel: one per CPU, up to `UNPACK_THREADS_MAX`.
fn unpack_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().min(UNPACK_THREADS_MAX))
}

/// Binds the socket with mode 0600, replacing a stale socket file.
fn listen(path: &Path) -> Result<UnixListener, Failure> {
    let operation = format!("listening at {}", path.display());
    let invalid = || {
        Failure::invalid(
            &operation,
            "the path has no file name; use --socket DIR/NAME",
        )
    };
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .ok_or_else(invalid)?;
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let bind = || -> std::io::Result<OwnedFd> {
        std::fs::create_dir_all(parent)?;
        let dir = file::open(parent, libc::O_PATH | libc::O_DIRECTORY)?;
        let short_path = PathBuf::from(file::proc_path(&dir)).join(name);
        match std::fs::symlink_metadata(&short_path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            // Replace only a socket that has no listener.
            Ok(existing)
                if existing.file_type().is_socket()
                    && UnixStream::connect(&short_path).is_err() =>
            {
                std::fs::remove_file(&short_path)?;
            }
            Ok(_) => return Err(std::io::Error::from_raw_os_error(libc::EADDRINUSE)),
            Err(error) => return Err(error),
        }
        let previous_umask = process::set_umask(0o177);
        let socket = socket::listen(dir.as_fd(), name, libc::SOCK_STREAM, 128);
        process::set_umask(previous_umask);
        socket
    };
    bind().map(UnixListener::from).context(operation)
}

fn spawn_watcher(containers: &Arc<Containers>) -> Result<(), Failure> {
    let containers = Arc::clone(containers);
    let spawned = std::thread::Builder::new()
        .name("watcher".into())
        .spawn(move || {
            let outcome = containers
                .watcher
                .run(&|token, message| containers.handle_monitor_event(token, message));
            // The core cannot work without seeing exits. shoald starts a new core, which recovers
            // the state from disk.
            eprintln!("shoal-core: failed to watch monitors: {outcome:?}; exiting");
            std::process::exit(1);
        });
    spawned.map(drop).context("starting the watcher")
}

struct Server {
    containers: Arc<Containers>,
    cgroup: &'static str,
    socket: PathBuf,
    container_threads: ThreadPool,
    /// These calls can wait for a mount that does not respond, so each kind has its own threads.
    start_threads: ThreadPool,
    delete_threads: ThreadPool,
    exec_threads: ThreadPool,
    network_threads: ThreadPool,
    unpack_threads: ThreadPool,
    measure_threads: ThreadPool,
    /// A thread for each connection.
    connection_threads: ThreadPool,
    connections: AtomicUsize,
}

/// A client's connection.
struct Connection {
    server: Arc<Server>,
    reader: BufReader<UnixStream>,
    writer: Arc<FrameWriter>,
    hello_received: bool,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

type CallResult = Result<Value, Failure>;

impl Connection {
    /// Returns `None` if the connection limit is reached.
    fn begin(server: &Arc<Server>, stream: UnixStream) -> Option<Self> {
        let reader = BufReader::new(stream.try_clone().ok()?);
        let writer = FrameWriter::new(stream).map(Arc::new).ok()?;
        let server = Arc::clone(server);
        let open_count = server.connections.fetch_add(1, Ordering::Relaxed);
        let connection = Self {
            server,
            reader,
            writer,
            hello_received: false,
        };
        (open_count < CONNECTIONS_MAX).then_some(connection)
    }

    /// Serves requests until the connection closes, sends an invalid frame, or becomes a stream.
    fn serve(mut self) {
        while let Ok(Some(body)) = read_frame(&mut self.reader) {
            let writer = &self.writer;
            let header = match serde_json::from_slice::<RequestHeader>(&body) {
                Ok(header) => header,
                Err(error) => {
                    // A request without an ID cannot be answered.
                    let Some(id) = parse_request_id(&body) else {
                        return;
                    };
                    let failure = Failure::invalid("reading a request", error.to_string());
                    writer.respond(id, &Err(failure));
                    continue;
                }
            };
            match header.call {
                CallName::Hello => match self.server.hello(writer, header.id, &body) {
                    Ok(()) => self.hello_received = true,
                    Err(failure) => writer.respond(header.id, &Err(failure)),
                },
                call if call.is_stream() && !self.hello_received => {
                    return self.stream(&header, &body);
                }
                _ if !self.hello_received => {
                    let failure = Failure::conflict(
                        "reading a request",
                        "the first call on a connection must be hello",
                    );
                    writer.respond(header.id, &Err(failure));
                }
                _ => self.server.queue(writer, header, body),
            }
        }
    }

    fn stream(self, header: &RequestHeader, body: &[u8]) {
        let (containers, stream) = (&self.server.containers, self.reader.get_ref());
        // Reject the request if the client sent data before it received the response. That data is
        // already in this reader's buffer and would be lost.
        let result = if self.reader.buffer().is_empty() {
            streaming::begin(containers, &self.writer, header, body, stream)
        } else {
            Err(Failure::invalid(
                "reading a request",
                "the client sent data before the response; wait for the response first",
            ))
        };
        if let Err(failure) = result {
            self.writer.respond(header.id, &Err(failure));
        }
    }
}

impl Server {
    fn hello(&self, writer: &Arc<FrameWriter>, id: u64, body: &[u8]) -> Result<(), Failure> {
        let hello: Hello = parse("hello", body)?;
        if hello.version != VERSION {
            return Err(Failure::invalid(
                format!("negotiating protocol version {}", hello.version),
                format!(
                    "this shoal-core speaks version {VERSION}; install shoald and shoal-core from the same release"
                ),
            ));
        }
        let value = json!({"version": VERSION, "pid": std::process::id(), "binary": crate::BINARY, "cgroup": self.cgroup});
        self.containers
            .events
            .join(writer, &calls::reply(id, &Ok(value)));
        for event in self.containers.pending_exit_events() {
            writer.send(&event);
        }
        Ok(())
    }

    fn queue(self: &Arc<Self>, writer: &Arc<FrameWriter>, header: RequestHeader, body: Vec<u8>) {
        let shared = &self.container_threads;
        // The shared pool is the fallback for a pool that cannot start its first thread.
        let pools: &[&ThreadPool] = match header.call {
            CallName::Network | CallName::NetworkDump | CallName::Resolver | CallName::HoldPut => {
                &[&self.network_threads]
            }
            CallName::Unpack => &[&self.unpack_threads],
            CallName::DirectorySize => &[&self.measure_threads],
            CallName::Create | CallName::Run | CallName::Start => &[&self.start_threads, shared],
            CallName::Delete => &[&self.delete_threads, shared],
            CallName::Exec => &[&self.exec_threads, shared],
            _ => &[shared],
        };
        let RequestHeader { id, call } = header;
        let body = Arc::new(body);
        let queued = pools.iter().any(|threads| {
            let (this, writer, body) = (Arc::clone(self), Arc::clone(writer), Arc::clone(&body));
            threads.push(Box::new(move || {
                this.execute(&writer, RequestHeader { id, call }, &body);
            }))
        });
        if !queued {
            let failure = Failure::new(
                FailureCode::Full,
                "queueing a request",
                "too many calls of this kind are waiting; try again later",
            );
            writer.respond(id, &Err(failure));
        }
    }

    fn execute(&self, writer: &FrameWriter, header: RequestHeader, body: &[u8]) {
        let RequestHeader { id, call } = header;
        let _cleanup_guard = matches!(call, CallName::Create | CallName::Run | CallName::Start)
            .then(|| self.containers.delay_cleanup());
        let result = self.dispatch(call, body);
        writer.respond(id, &result);
        if call == CallName::Shutdown {
            // Containers, monitors and networks keep running, and the next core adopts them. It
            // also replaces a stale socket.
            self.containers.close();
            drop(std::fs::remove_file(&self.socket));
            std::process::exit(0);
        }
    }

    fn dispatch(&self, call: CallName, body: &[u8]) -> CallResult {
        let containers = &self.containers;
        let done = |()| json!({});
        let id =
            |name: &str| parse::<ContainerRef>(name, body).map(|reference| reference.container_id);
        match call {
            CallName::Hello | CallName::Shutdown => Ok(json!({})),
            CallName::Features => {
                Ok(json!({"runtimes": true, "hooks": true, "userNamespaces": true}))
            }
            CallName::Create => containers.create(body).map(|state| match state.sandboxed {
                true => json!({"pid": state.pid, "sandboxed": true}),
                false => json!({"pid": state.pid}),
            }),
            CallName::Run => containers
                .run(body)
                .map(|(pid, started_at_ms)| json!({"pid": pid, "startedAtMs": started_at_ms})),
            CallName::Start => containers.start(&id("start")?).map(done),
            CallName::Kill => {
                let kill: Kill = parse("kill", body)?;
                containers
                    .kill(&kill.container_id, &kill.signal, kill.all)
                    .map(done)
            }
            CallName::Delete => {
                let delete: Delete = parse("delete", body)?;
                containers
                    .delete(&delete.container_id, delete.force)
                    .map(done)
            }
            CallName::State => Ok(json!(containers.state(&id("state")?)?)),
            CallName::List => Ok(json!({"containers": containers.list()})),
            CallName::Pids => Ok(json!({"pids": containers.pids(&id("pids")?)?})),
            CallName::DirectorySize => {
                let DirectorySize { path } = parse("directory-size", body)?;
                Ok(json!({"bytes": crate::directory_size::measure(Path::new(&path))}))
            }
            CallName::Exec => {
                let exec: Exec = parse("exec", body)?;
                if exec.attached() {
                    return Err(streaming::needs_own_connection("exec with streams"));
                }
                containers.exec(&exec, None).map(|pid| json!({"pid": pid}))
            }
            CallName::Execs => Ok(json!({"execs": containers.execs(&id("execs")?)?})),
            CallName::Resize => containers.resize(parse("resize", body)?).map(done),
            CallName::Pause => containers.pause(&parse("pause", body)?).map(done),
            CallName::Lease => containers.lease(&parse("lease", body)?).map(done),
            CallName::BootTime => Ok(json!({"nowMs": boot_timer::now_ms()})),
            CallName::Resume => containers.resume(&id("resume")?).map(done),
            CallName::Update => containers.update(&parse("update", body)?).map(done),
            CallName::Stats => Ok(json!(containers.stats(&id("stats")?)?)),
            CallName::Attach => Err(streaming::needs_own_connection("attach")),
            CallName::Network => containers.net().network(&parse("network", body)?),
            CallName::NetworkDump => containers.net().network_dump(),
            CallName::NetworkFeatures => Ok(containers.net().network_features()),
            CallName::FirewallChanges => containers.net().firewall_changes(),
            CallName::FirewallState => containers.net().firewall_state(),
            CallName::NetworkProbe => containers
                .net()
                .network_probe(&parse("network-probe", body)?),
            CallName::HoldPut => containers.net().hold_put(parse("hold-put", body)?),
            CallName::HoldList => Ok(containers.net().hold_list()),
            CallName::ConnectionsCount => containers
                .net()
                .connections_count(&parse("connections-count", body)?),
            CallName::MeshPut => {
                let settings = parse("mesh-put", body)?;
                containers
                    .net()
                    .mesh("setting up the mesh", |mesh| mesh.put(&settings))
            }
            CallName::MeshRead => {
                let read = parse("mesh-read", body)?;
                containers
                    .net()
                    .mesh("reading the mesh", |mesh| mesh.read(&read))
            }
            CallName::MeshUpdate => {
                let update = parse("mesh-update", body)?;
                containers
                    .net()
                    .mesh("updating the mesh", |mesh| mesh.update(&update))
            }
            CallName::MeshRemove => containers.net().mesh("removing the mesh", Mesh::remove),
            CallName::Resolver => containers.net().resolver(&parse("resolver", body)?),
            CallName::Unpack => shoal_layers::unpack(&parse("unpack", body)?),
            CallName::Diff => Err(streaming::needs_own_connection("diff")),
            CallName::Export => Err(streaming::needs_own_connection("export")),
        }
    }
}

fn parse_request_id(body: &[u8]) -> Option<u64> {
    serde_json::from_slice::<Value>(body)
        .ok()?
        .get("id")?
        .as_u64()
}
