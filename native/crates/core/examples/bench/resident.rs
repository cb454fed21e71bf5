//! Benchmarks the resident core over its socket: start latency, container lifecycles per second,
//! and memory usage.

use crate::report::{Report, Samples, print_header, print_row};
use crate::timing::{self, micros};
use crate::{Options, bundles, memory, steps};
use serde_json::{Value, json};
use shoal_protocol::{read_frame, write_frame};
use std::collections::HashMap;
use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The pause between two isolated starts.
const PAUSE: Duration = Duration::from_millis(100);
/// The number of untimed lifecycles that let the core start its threads.
const WARMUP_LIFECYCLES: usize = 12;
/// The number of consecutive lifecycles in one block.
const BLOCK_LIFECYCLES: usize = 8;
/// The number of concurrent containers in the throughput benchmark. It keeps two CPUs busy without
/// long queues.
const IN_FLIGHT: usize = 8;
/// The number of lifecycles in the throughput benchmark.
const RATE_LIFECYCLES: usize = 600;
const IDLE_CONTAINERS: usize = 50;
/// A tmpfs that exists on every Linux host.
const TMPFS_DIR: &str = "/dev/shm";
const BURSTS: usize = 20;

/// The 2.2 ms latency target as a multiple of the kernel baseline (see `steps`). On the host where
/// the targets were set, the baseline took 1.56 ms and the exec about 0.1 ms. Unlike a duration,
/// the ratio is comparable across hosts.
const BASELINE_RATIO_MAX: f64 = 1.3;

/// Runs the benchmarks that `--only` selects.
pub fn run(options: &Options, report: &mut Report) -> Result<(), String> {
    let mut core = Core::start(options)?;
    if options.is_selected("resident") {
        for with_pauses in [false, true] {
            latencies(options, report, &mut core, with_pauses)?;
        }
    }
    if options.is_selected("rate") {
        rates(report, &mut core)?;
    }
    if options.is_selected("memory") {
        idle_memory(report, &mut core)?;
    }
    Ok(())
}

fn latencies(
    options: &Options,
    report: &mut Report,
    core: &mut Core,
    with_pauses: bool,
) -> Result<(), String> {
    let mode = if with_pauses { "100 ms apart" } else { "hot" };
    print_header(&format!(
        "resident core, {mode}: time from the request until the container process is running"
    ));
    let program = bundles::rootfs(&options.dir).join("bin/busybox");
    let program = program.to_string_lossy().into_owned();
    // Running the same executable without a container shows how fast the host is during this run.
    let (mut uncontained, mut baseline) = (Samples::default(), Samples::default());
    let mut lifecycles: [LifecycleSamples; 2] = Default::default();
    // Alternate the variants in blocks, so that changes in host load affect them equally.
    let mut done = 0;
    while done < options.rounds {
        let block = BLOCK_LIFECYCLES.min(options.rounds - done);
        if done == 0 {
            for _ in 0..WARMUP_LIFECYCLES {
                core.run_lifecycle(StartMode::CreateThenStart)?;
            }
        }
        for (start_mode, lifecycle) in [StartMode::Run, StartMode::CreateThenStart]
            .into_iter()
            .zip(&mut lifecycles)
        {
            // Pause, so that removals of earlier containers do not slow the next ones.
            std::thread::sleep(PAUSE);
            for _ in 0..block {
                if with_pauses {
                    std::thread::sleep(PAUSE);
                }
                lifecycle.add(&core.run_lifecycle(start_mode)?);
            }
        }
        for _ in 0..block {
            uncontained.add(timing::command(&[&program, "true"])?);
        }
        let root = bundles::rootfs(&options.dir);
        if !with_pauses {
            // Warm up: after a pause, the first process to enter v1 cgroups waits for the kernel,
            // but those that follow immediately do not.
            steps::start(&options.dir, &root)?;
        }
        for _ in 0..block {
            if with_pauses {
                std::thread::sleep(PAUSE);
            }
            baseline.add_wall(steps::start(&options.dir, &root)?);
        }
        done += block;
    }
    print_row("the process without a container", &uncontained);
    print_row("kernel baseline", &baseline);
    let [single_request, two_requests] = &lifecycles;
    for (part, samples) in [
        ("run (request to exec)", &single_request.create_and_start),
        ("create, then start", &two_requests.create_and_start),
        ("  create", &two_requests.create),
        ("  start", &two_requests.start),
        ("exec to exit event", &two_requests.exit),
        ("delete", &two_requests.delete),
    ] {
        print_row(part, samples);
    }
    // Isolated starts are printed but have no target.
    if !with_pauses {
        report.at_most(
            format!("request to exec, {mode}"),
            single_request.create_and_start.median_ms(),
            2.2,
            "ms",
        );
        report.at_most(
            "  the same, as a multiple of the kernel baseline",
            single_request.create_and_start.ratio_to(&baseline),
            BASELINE_RATIO_MAX,
            "x",
        );
    }
    Ok(())
}

fn rates(report: &mut Report, core: &mut Core) -> Result<(), String> {
    let (steady, burst) = (rate(core)?, burst(core)?);
    println!(
        "\n{steady:.0} lifecycles per second (create, start, exit, delete) with {IN_FLIGHT} in flight; {burst:.0} per second from create to exit in bursts of {IN_FLIGHT}"
    );
    report.at_least(
        format!("lifecycles per second, {IN_FLIGHT} in flight"),
        Some(steady),
        280.0,
        "/s",
    );
    Ok(())
}

/// The requests that are used to start a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartMode {
    /// A single `run` request.
    Run,
    /// `create` followed by `start`, which allows networks to be attached in between.
    CreateThenStart,
}

/// The samples for each phase of the container lifecycle.
#[derive(Default)]
struct LifecycleSamples {
    create: Samples,
    start: Samples,
    create_and_start: Samples,
    exit: Samples,
    delete: Samples,
}

struct LifecycleTiming {
    create: f64,
    start: f64,
    exit: f64,
    delete: f64,
}

impl LifecycleSamples {
    fn add(&mut self, timing: &LifecycleTiming) {
        self.create.add_wall(timing.create);
        self.start.add_wall(timing.start);
        self.create_and_start.add_wall(timing.create + timing.start);
        self.exit.add_wall(timing.exit);
        self.delete.add_wall(timing.delete);
    }
}

/// Measures lifecycles per second with `IN_FLIGHT` concurrent containers over one connection.
fn rate(core: &mut Core) -> Result<f64, String> {
    for _ in 0..WARMUP_LIFECYCLES {
        core.run_lifecycle(StartMode::CreateThenStart)?;
    }
    let began = Instant::now();
    let (mut submitted, mut done) = (0, 0);
    let mut pending: HashMap<u64, (String, &str)> = HashMap::new();
    while done < RATE_LIFECYCLES {
        while submitted < RATE_LIFECYCLES && submitted - done < IN_FLIGHT {
            let id = core.next_id();
            let request = core.create(&id, &["/bin/true"]);
            pending.insert(core.client.send(request)?, (id, "create"));
            submitted += 1;
        }
        let frame = core.client.receive()?;
        if frame["event"] == "exit" {
            let id = frame["containerId"].as_str().unwrap_or_default().to_owned();
            let request = json!({"call": "delete", "containerId": id, "force": false});
            pending.insert(core.client.send(request)?, (id, "delete"));
            continue;
        }
        let Some((id, call)) = frame["id"].as_u64().and_then(|id| pending.remove(&id)) else {
            continue;
        };
        if frame["ok"] != true {
            return Err(format!("{call} of {id}: {frame}"));
        }
        match call {
            "create" => {
                let request = json!({"call": "start", "containerId": id});
                pending.insert(core.client.send(request)?, (id, "start"));
            }
            "delete" => done += 1,
            _ => {}
        }
    }
    Ok(RATE_LIFECYCLES as f64 / began.elapsed().as_secs_f64())
}

/// Measures containers per second, from `create` to the exit event, in batches of `IN_FLIGHT` with
/// pauses in between. This resembles the load from a scheduler.
fn burst(core: &mut Core) -> Result<f64, String> {
    let mut spent = Duration::ZERO;
    for _ in 0..BURSTS {
        std::thread::sleep(PAUSE);
        let ids: Vec<String> = (0..IN_FLIGHT).map(|_| core.next_id()).collect();
        let requests: Vec<Value> = ids
            .iter()
            .map(|id| core.create(id, &["/bin/true"]))
            .collect();
        let began = Instant::now();
        let mut pending = HashMap::new();
        for (id, request) in ids.iter().zip(requests) {
            pending.insert(core.client.send(request)?, (id.clone(), "create"));
        }
        while !pending.is_empty() {
            let frame = core.client.receive()?;
            let Some((id, call)) = frame["id"].as_u64().and_then(|id| pending.remove(&id)) else {
                core.client.events.push(frame);
                continue;
            };
            if frame["ok"] != true {
                return Err(format!("{call} of {id}: {frame}"));
            }
            if call == "create" {
                let request = json!({"call": "start", "containerId": id});
                pending.insert(core.client.send(request)?, (id, "start"));
            }
        }
        for id in &ids {
            core.client.exit(id)?;
        }
        spent += began.elapsed();
        for id in &ids {
            core.client
                .ok(json!({"call": "delete", "containerId": id, "force": false}))?;
        }
    }
    Ok((BURSTS * IN_FLIGHT) as f64 / spent.as_secs_f64())
}

fn idle_memory(report: &mut Report, core: &mut Core) -> Result<(), String> {
    let ids: Vec<String> = (0..IDLE_CONTAINERS).map(|_| core.next_id()).collect();
    for id in &ids {
        let request = core.create(id, &["/bin/sleep", "1d"]);
        core.client.ok(request)?;
        core.client
            .ok(json!({"call": "start", "containerId": id}))?;
    }
    // Wait for the most recently started containers to become idle.
    std::thread::sleep(PAUSE);
    let monitors: Vec<i32> = ids.iter().filter_map(|id| core.monitor(id)).collect();
    let mut pss: Vec<u64> = monitors
        .iter()
        .filter_map(|pid| memory::pss_kb(*pid))
        .collect();
    pss.sort_unstable();
    let core_pid = i32::try_from(core.child.id()).unwrap_or(0);
    let rss = memory::rss_kb(core_pid);
    let mean = pss.iter().sum::<u64>() as f64 / pss.len().max(1) as f64;
    println!(
        "\n{IDLE_CONTAINERS} idle containers: monitor PSS mean {mean:.0} kB, largest {} kB ({} monitors); core RSS {} kB, PSS {} kB",
        pss.last().copied().unwrap_or(0),
        pss.len(),
        rss.unwrap_or(0),
        memory::pss_kb(core_pid).unwrap_or(0)
    );
    report.at_most(
        "monitor PSS per container, mean of 50",
        (pss.len() == IDLE_CONTAINERS).then_some(mean / 1000.0),
        0.2,
        "MB",
    );
    report.at_most(
        "core RSS with 50 containers",
        rss.map(|rss| rss as f64 / 1000.0),
        6.0,
        "MB",
    );
    for id in &ids {
        core.client
            .ok(json!({"call": "delete", "containerId": id, "force": true}))?;
    }
    Ok(())
}

/// A core process started for the benchmark. Dropping it stops the core and removes its containers
/// and mounts.
struct Core {
    child: Child,
    dir: PathBuf,
    state_dir: PathBuf,
    rootfs: PathBuf,
    parent: String,
    client: Client,
    id_counter: usize,
}

impl Core {
    fn start(options: &Options) -> Result<Self, String> {
        let dir = options.dir.join("resident");
        fs::create_dir_all(dir.join("containers")).map_err(|error| error.to_string())?;
        let parent = format!("/shoal-bench-{}", std::process::id());
        // On most hosts, shoald keeps the core's state on a tmpfs (/run) and the container
        // directories on disk. The core pins namespaces next to its state directory.
        let state_dir = Path::new(TMPFS_DIR)
            .join(format!("shoal-bench-{}", std::process::id()))
            .join("core");
        let socket = dir.join("core.sock");
        let mut child = Command::new(&options.core)
            .args(["serve", "--cgroup-parent", &parent])
            .arg("--root")
            .arg(&state_dir)
            .arg("--socket")
            .arg(&socket)
            .stdin(Stdio::null())
            .spawn()
            .map_err(|error| format!("{}: {error}", options.core.display()))?;
        let deadline = Instant::now() + Duration::from_secs(20);
        let stream = loop {
            if let Ok(stream) = UnixStream::connect(&socket) {
                break stream;
            }
            if Instant::now() > deadline || child.try_wait().is_ok_and(|ended| ended.is_some()) {
                return Err("the core is not listening on its socket".into());
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        let mut client = Client {
            stream,
            next: 0,
            events: Vec::new(),
        };
        client.ok(json!({"call": "hello", "version": shoal_protocol::VERSION}))?;
        Ok(Self {
            child,
            dir,
            state_dir,
            rootfs: bundles::rootfs(&options.dir),
            parent,
            client,
            id_counter: 0,
        })
    }

    fn next_id(&mut self) -> String {
        self.id_counter += 1;
        format!("bench{}", self.id_counter)
    }

    fn run_lifecycle(&mut self, start_mode: StartMode) -> Result<LifecycleTiming, String> {
        let id = self.next_id();
        let mut request = self.create(&id, &["/bin/true"]);
        let single_request = start_mode == StartMode::Run;
        if single_request {
            request["call"] = json!("run");
        }
        let began = Instant::now();
        self.client.ok(request)?;
        let created = Instant::now();
        if !single_request {
            self.client
                .ok(json!({"call": "start", "containerId": id}))?;
        }
        let started = Instant::now();
        self.client.exit(&id)?;
        let ended = Instant::now();
        self.client
            .ok(json!({"call": "delete", "containerId": id, "force": false}))?;
        Ok(LifecycleTiming {
            create: micros(created - began),
            start: micros(started - created),
            exit: micros(ended - started),
            delete: micros(ended.elapsed()),
        })
    }

    fn monitor(&self, id: &str) -> Option<i32> {
        let text = fs::read(self.state_dir.join(id).join("state.json")).ok()?;
        let state: Value = serde_json::from_slice(&text).ok()?;
        i32::try_from(state["monitorPid"].as_i64()?).ok()
    }

    /// Builds the `create` request that shoald sends for a service without options: Docker's
    /// default capabilities, mounts, masked paths and log.
    fn create(&self, id: &str, args: &[&str]) -> Value {
        let safe = ["nosuid", "noexec", "nodev"];
        let mount = |mount_point: &str, kind: &str, source: &str, options: &[&str]| json!({"destination": mount_point, "type": kind, "source": source, "options": options});
        let containers = self.dir.join("containers");
        json!({
            "call": "create",
            "containerId": id,
            "spec": {
                "ociVersion": "1.2.0",
                "process": {
                    "terminal": false,
                    "user": {"uid": 0, "gid": 0, "additionalGids": []},
                    "args": args,
                    "env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"],
                    "cwd": "/",
                    "capabilities": {"bounding": bundles::CAPS, "effective": bundles::CAPS, "permitted": bundles::CAPS, "inheritable": [], "ambient": []},
                    "rlimits": [],
                    "noNewPrivileges": false,
                    "oomScoreAdj": null
                },
                "root": {"path": "rootfs", "readonly": false},
                "hostname": "bench",
                "mounts": [
                    mount("/proc", "proc", "proc", &safe),
                    mount("/dev", "tmpfs", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
                    mount("/dev/pts", "devpts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
                    mount("/sys", "sysfs", "sysfs", &["nosuid", "noexec", "nodev", "ro"]),
                    mount("/sys/fs/cgroup", "cgroup", "cgroup", &["ro", "nosuid", "noexec", "nodev"]),
                    mount("/dev/mqueue", "mqueue", "mqueue", &safe),
                    mount("/dev/shm", "tmpfs", "shm", &["nosuid", "noexec", "nodev", "mode=1777", "size=67108864"])
                ],
                "annotations": {},
                "linux": {
                    "namespaces": (["mount", "network", "uts", "pid", "ipc", "cgroup"].map(|kind| json!({"type": kind, "path": null}))),
                    "resources": {"memory": {"limit": 268_435_456, "reservation": null, "swap": 536_870_912}, "cpu": null, "pids": {"limit": 100}},
                    "cgroupsPath": format!("{}/{id}", self.parent),
                    "maskedPaths": ["/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi", "/sys/firmware", "/sys/devices/virtual/powercap"],
                    "readonlyPaths": ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"],
                    "sysctl": {}
                }
            },
            "rootfs": {"layers": [self.rootfs], "directory": containers.join(id)},
            "log": {"path": containers.join(format!("{id}.log")), "maxSizeBytes": null, "maxFiles": 1}
        })
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        let listed = self.client.ok(json!({"call": "list"})).unwrap_or_default();
        for container in listed["containers"].as_array().cloned().unwrap_or_default() {
            // Ignore errors: a container that cannot be deleted remains visible as a leftover.
            drop(self.client.ok(
                json!({"call": "delete", "containerId": container["containerId"], "force": true}),
            ));
        }
        // The core may exit before it has sent the response.
        drop(self.client.ok(json!({"call": "shutdown"})));
        drop(self.child.wait());
        let tmpfs_dir = self.state_dir.parent().unwrap_or(&self.state_dir);
        for line in fs::read_to_string("/proc/self/mountinfo")
            .unwrap_or_default()
            .lines()
        {
            let mount_point = line.split(' ').nth(4).unwrap_or_default();
            if Path::new(mount_point).starts_with(&self.dir)
                || Path::new(mount_point).starts_with(tmpfs_dir)
            {
                let path = std::ffi::CString::new(mount_point).expect("no NUL in mountinfo");
                // SAFETY: the path is NUL-terminated; the mount is under the benchmark's
                // directories.
                unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) };
            }
        }
        drop(fs::remove_dir_all(tmpfs_dir));
    }
}

/// A connection to the core. It buffers exit events until the caller waits for them.
struct Client {
    stream: UnixStream,
    next: u64,
    events: Vec<Value>,
}

impl Client {
    fn send(&mut self, mut request: Value) -> Result<u64, String> {
        self.next += 1;
        request["id"] = json!(self.next);
        write_frame(&mut self.stream, request.to_string().as_bytes())
            .map_err(|error| error.to_string())?;
        Ok(self.next)
    }

    fn receive(&mut self) -> Result<Value, String> {
        let body = read_frame(&mut self.stream).map_err(|error| error.to_string())?;
        serde_json::from_slice(&body.ok_or("the core closed the connection")?)
            .map_err(|error| error.to_string())
    }

    fn ok(&mut self, request: Value) -> Result<Value, String> {
        let call = request["call"].clone();
        let id = self.send(request)?;
        loop {
            let frame = self.receive()?;
            if frame["id"] != id {
                self.events.push(frame);
            } else if frame["ok"] == true {
                return Ok(frame["value"].clone());
            } else {
                return Err(format!("{call}: {frame}"));
            }
        }
    }

    fn exit(&mut self, id: &str) -> Result<Value, String> {
        let is_exit_event = |frame: &Value| frame["event"] == "exit" && frame["containerId"] == id;
        if let Some(index) = self.events.iter().position(is_exit_event) {
            return Ok(self.events.swap_remove(index));
        }
        loop {
            let frame = self.receive()?;
            if is_exit_event(&frame) {
                return Ok(frame);
            }
            self.events.push(frame);
        }
    }
}
