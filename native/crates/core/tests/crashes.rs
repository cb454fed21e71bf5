//! Kills the core, the zygote and monitors at fixed and random moments. Checks that no container is
//! lost, that exit codes are correct, and that nothing leaks.

mod support;

use serde_json::{Value, json};
use shoal_runtime::sys::socket;
use std::fs;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;
use support::{Client, Core, requires_root, rounds, until};

fn kill(pid: i32) {
    // SAFETY: kill takes no pointers; the PID belongs to a process that this test started.
    let killed = unsafe { libc::kill(pid, libc::SIGKILL) };
    assert_eq!(killed, 0, "killing {pid}");
}

#[test]
fn a_restarted_core_recovers_containers_and_exit_codes() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    let gates = core.dir.join("gates");
    fs::create_dir(&gates).expect("dir");
    for (id, script) in [
        (
            "runs",
            "echo before; while [ ! -e /gates/runs ]; do sleep 0.01; done; echo after; exit 5",
        ),
        (
            "ends",
            "while [ ! -e /gates/ends ]; do sleep 0.01; done; exit 6",
        ),
    ] {
        let mut create = core.create(id, &["sh", "-c", script]);
        let gate = json!({"destination": "/gates", "type": "bind", "source": gates, "options": ["rbind", "ro"]});
        create["spec"]["mounts"]
            .as_array_mut()
            .expect("mounts")
            .push(gate);
        client.ok(create);
        client.by_id("start", id);
    }
    client.ok(core.create("parked", &["sh", "-c", "exit 4"]));
    client.ok(core.create("early", &["sh", "-c", "exit 3"]));
    client.by_id("start", "early");
    assert_eq!(client.exit("early")["exitCode"], 3);
    let pid = client.by_id("state", "runs")["pid"].clone();
    let started = client.by_id("state", "runs")["startedAtMs"].clone();
    core.kill();
    // One container exits while the core is down.
    fs::write(gates.join("ends"), "").expect("go");
    let record = core.dir.join("core/ends/exit.json");
    until("an exit record without a core", || record.exists());
    core.restart();
    let mut client = core.client();
    // Pending exit events are sent again to every client that sends `hello`.
    assert_eq!(client.exit("ends")["exitCode"], 6);
    assert_eq!(client.exit("early")["exitCode"], 3);
    let state = client.by_id("state", "runs");
    assert_eq!(
        (&state["status"], &state["pid"], &state["startedAtMs"]),
        (&json!("running"), &pid, &started)
    );
    assert_eq!(client.by_id("state", "parked")["status"], "created");
    assert_eq!(
        client.fails(core.create("runs", &["true"]))["code"],
        "already-exists"
    );
    fs::write(gates.join("runs"), "").expect("go");
    assert_eq!(client.exit("runs")["exitCode"], 5);
    assert_eq!(core.log_text("runs"), "before\nafter\n");
    client.by_id("start", "parked");
    assert_eq!(client.exit("parked")["exitCode"], 4);
    for id in ["runs", "ends", "parked", "early"] {
        client.delete(id);
    }
    core.expect_clean();
}

#[test]
fn the_next_core_learns_of_a_start_in_flight_when_the_core_was_killed() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    client.ok(core.create("slow", &["sleep", "100"]));
    let (_, init) = read_pids(&core, "slow").expect("records");
    let signal = |signal| {
        // SAFETY: kill takes no pointers; the process belongs to this test's container.
        assert_eq!(unsafe { libc::kill(init, signal) }, 0, "signalling init");
    };
    signal(libc::SIGSTOP);
    core.kill();
    // Act as a dying core whose last command reaches the monitor before the next core connects.
    let records = fs::File::open(core.dir.join("core/slow")).expect("records");
    let monitor = socket::connect(records.as_fd(), "mon.sock").expect("a monitor");
    socket::send(monitor.as_fd(), br#"{"command":"start"}"#).expect("sent");
    drop((monitor, records));
    core.restart();
    let mut client = core.client();
    assert_eq!(client.by_id("state", "slow")["status"], "created");
    signal(libc::SIGCONT);
    until("the container to be reported as running", || {
        client.by_id("state", "slow")["status"] == "running"
    });
    assert!(client.by_id("state", "slow")["startedAtMs"].is_u64());
    client.ok(json!({"call": "delete", "containerId": "slow", "force": true}));
    core.expect_clean();
}

#[test]
fn a_killed_zygote_is_replaced() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut client = core.client();
    client.ok(core.create("old", &["sh", "-c", "sleep 0.2; exit 2"]));
    client.by_id("start", "old");
    kill(core.zygote().expect("a zygote"));
    assert_eq!(
        client.run(core.create("new", &["sh", "-c", "exit 8"]))["exitCode"],
        8
    );
    assert_eq!(client.exit("old")["exitCode"], 2);
    for id in ["old", "new"] {
        client.delete(id);
    }
    core.expect_clean();
}

#[test]
fn killing_the_monitor_kills_the_container_with_an_unknown_exit_code() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    for id in ["a", "b"] {
        client.ok(core.create(id, &["sh", "-c", "sleep 100 & sleep 100"]));
        client.by_id("start", id);
    }
    let pid = client.by_id("state", "a")["pid"].clone();
    kill(monitor_pid(&core, "a"));
    let exit = client.exit("a");
    assert_eq!(
        (&exit["exitCode"], &exit["exitCodeKnown"]),
        (&json!(137), &json!(false))
    );
    // The process is gone, or is a zombie that the host's PID 1 has not reaped yet.
    let alive =
        fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    assert!(!alive, "init {pid} outlives its monitor");
    // Repeat this while the core is down.
    let monitor = monitor_pid(&core, "b");
    core.kill();
    kill(monitor);
    core.restart();
    let mut client = core.client();
    assert_eq!(client.exit("b")["exitCodeKnown"], false);
    assert_eq!(client.exit("a")["exitCodeKnown"], false);
    for id in ["a", "b"] {
        client.delete(id);
    }
    core.expect_clean();
}

/// A small random number generator with a fixed seed, so that a failing round can be reproduced.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}

/// The process that a round kills.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Client,
    Core,
    Zygote,
    CoreAndZygote,
    OneMonitor,
    AllMonitors,
    CoreAndMonitors,
    Everything,
}

const VICTIMS: [Victim; 8] = [
    Victim::Client,
    Victim::Core,
    Victim::Zygote,
    Victim::CoreAndZygote,
    Victim::OneMonitor,
    Victim::AllMonitors,
    Victim::CoreAndMonitors,
    Victim::Everything,
];

impl Victim {
    fn kills_core(self) -> bool {
        matches!(
            self,
            Self::Core | Self::CoreAndZygote | Self::CoreAndMonitors | Self::Everything
        )
    }

    /// Returns the current PIDs of the selected processes, excluding the core.
    fn others(self, core: &Core, random: &mut Random) -> Vec<i32> {
        let mut pick_one = |mut all: Vec<i32>| {
            let at = random.below(all.len().max(1) as u64);
            let at = usize::try_from(at).expect("small");
            if all.is_empty() {
                all
            } else {
                vec![all.swap_remove(at)]
            }
        };
        match self {
            Self::Client | Self::Core => Vec::new(),
            Self::Zygote | Self::CoreAndZygote => core.zygote().into_iter().collect(),
            // These include an init that is still waiting for the start.
            Self::OneMonitor => pick_one(core.monitors()),
            Self::AllMonitors | Self::CoreAndMonitors => core.monitors(),
            Self::Everything => {
                let mut all = core.monitors();
                all.extend(core.zygote());
                all
            }
        }
    }
}

/// How far a container progresses before the kill. The last step is requested without waiting for
/// the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    CreateAsked,
    Created,
    StartAsked,
    Started,
    DeleteAsked,
    /// Created and started by a single call.
    RunRequested,
}

const STEPS: [Step; 6] = [
    Step::CreateAsked,
    Step::Created,
    Step::StartAsked,
    Step::Started,
    Step::DeleteAsked,
    Step::RunRequested,
];

struct Subject {
    id: String,
    step: Step,
    /// The expected exit code, or `None` if the process runs until it is killed.
    code: Option<u64>,
}

impl Subject {
    fn random(round: u64, number: u64, random: &mut Random) -> Self {
        let step = STEPS[usize::try_from(random.below(STEPS.len() as u64)).expect("small")];
        let code = (random.below(4) > 0).then(|| random.below(100));
        Self {
            id: format!("r{round}-{number}"),
            step,
            code,
        }
    }

    fn create(&self, core: &Core) -> Value {
        let script = match self.code {
            // Create files for the cleanup to remove.
            Some(code) => format!(
                "echo {RAN}; cd /tmp; touch $(seq {}); exit {code}",
                code * 3
            ),
            None => format!("echo {RAN}; sleep 100 & sleep 100"),
        };
        core.create(&self.id, &["sh", "-c", &script])
    }

    /// Advances the container to its target step.
    fn drive(&self, core: &Core, client: &mut Client) {
        let mut create = self.create(core);
        if matches!(self.step, Step::CreateAsked | Step::RunRequested) {
            if self.step == Step::RunRequested {
                create["call"] = json!("run");
            }
            client.send(create).expect("sent");
            return;
        }
        client.ok(create);
        match self.step {
            Step::CreateAsked | Step::RunRequested | Step::Created => {}
            Step::StartAsked => drop(client.send(json!({"call": "start", "containerId": self.id}))),
            Step::Started => drop(client.by_id("start", &self.id)),
            Step::DeleteAsked => {
                client.by_id("start", &self.id);
                drop(client.send(json!({"call": "delete", "containerId": self.id, "force": true})));
            }
        }
    }

    /// Checks the container's state after the kill, then stops and deletes it. `killed` lists the
    /// PIDs that were killed.
    fn settle(&self, core: &Core, client: &mut Client, killed: &[i32], context: &str) {
        // An earlier call may still be creating or deleting the container. It is known to be gone
        // once its ID can be reused.
        let (mut gone, mut found) = (false, None);
        until(&format!("{context}: {} there or gone", self.id), || {
            let state = client.call(json!({"call": "state", "containerId": self.id}));
            if state["ok"] == true {
                if self.step == Step::DeleteAsked {
                    client.call(json!({"call": "delete", "containerId": self.id, "force": true}));
                }
                // If the monitor of a `run` was killed before the process started, the core deletes
                // the container.
                let undecided =
                    self.step == Step::RunRequested && state["value"]["status"] == "created";
                // Such a container may disappear at any moment, so read its state and PIDs only
                // once.
                found = read_pids(core, &self.id).map(|pids| (state["value"].clone(), pids));
                return self.step != Step::DeleteAsked && !undecided && found.is_some();
            }
            gone = client.call(self.create(core))["ok"] == true;
            gone
        });
        if gone {
            assert!(
                matches!(
                    self.step,
                    Step::CreateAsked | Step::DeleteAsked | Step::RunRequested
                ),
                "{context}: {} was lost",
                self.id
            );
            client.delete(&self.id);
            self.expect_run_once(core, context);
            return;
        }
        let (state, (monitor, init)) = found.expect("it was there");
        if state["status"] == "created" {
            // The monitor may still be handling an earlier start. Either way, the container starts.
            client.call(json!({"call": "start", "containerId": self.id}));
        }
        if self.code.is_none() {
            client.call(
                json!({"call": "kill", "containerId": self.id, "signal": "KILL", "all": false}),
            );
        }
        let exit = client.exit(&self.id);
        let was_killed = |pid: i32| killed.contains(&pid);
        if exit["exitCodeKnown"] == true {
            let is_expected = self.code.is_some_and(|code| exit["exitCode"] == code);
            let killed_by_test =
                exit["exitCode"] == 137 && (self.code.is_none() || was_killed(init));
            assert!(
                is_expected || killed_by_test,
                "{context}: {} ended with {exit}",
                self.id
            );
        } else {
            assert_eq!(exit["exitCode"], 137, "{context}: {exit}");
            assert!(
                was_killed(monitor),
                "{context}: {exit} is unknown though its monitor {monitor} was not killed"
            );
        }
        // A failed `run` deletes its own container, possibly concurrently.
        until(&format!("{context}: {} gone", self.id), || {
            let response =
                client.call(json!({"call": "delete", "containerId": self.id, "force": true}));
            let container_pids = self.step == Step::RunRequested && response["code"] == "not-found";
            assert!(
                response["ok"] == true || self.step == Step::RunRequested,
                "{context}: {response}"
            );
            response["ok"] == true || container_pids
        });
        self.expect_run_once(core, context);
    }

    /// Asserts that no retry ran the process twice. The log is kept, so a second run would append
    /// to it.
    fn expect_run_once(&self, core: &Core, context: &str) {
        let log = fs::read_to_string(core.log_path(&self.id)).unwrap_or_default();
        let times = log.matches(RAN).count();
        assert!(times <= 1, "{context}: {} ran {times} times", self.id);
    }
}

/// The first line that every test container prints.
const RAN: &str = "the program runs";

/// Returns the PIDs of a container's monitor and init, or `None` if its state files are gone.
fn read_pids(core: &Core, id: &str) -> Option<(i32, i32)> {
    let record = fs::read(core.dir.join("core").join(id).join("state.json")).ok()?;
    let state: Value = serde_json::from_slice(&record).expect("JSON");
    let pid = |key: &str| i32::try_from(state[key].as_i64().expect("a pid")).expect("a pid");
    Some((pid("monitorPid"), pid("pid")))
}

fn monitor_pid(core: &Core, id: &str) -> i32 {
    read_pids(core, id).expect("records").0
}

/// The crash matrix: `script/crashes` runs it for 1,000 rounds.
#[test]
fn random_kills_during_many_lifecycles_leak_nothing_and_lose_nothing() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let seed = rounds("SHOAL_CRASH_SEED", 0x5a0a1);
    let rounds = rounds("SHOAL_CRASH_ROUNDS", 60);
    eprintln!("again: SHOAL_CRASH_SEED={seed} SHOAL_CRASH_ROUNDS={rounds}");
    let mut random = Random(seed);
    let mut counts = [0u32; VICTIMS.len()];
    for round in 0..rounds {
        let mut client = core.client();
        let subjects: Vec<Subject> = (0..=random.below(3))
            .map(|number| Subject::random(round, number, &mut random))
            .collect();
        for subject in &subjects {
            subject.drive(&core, &mut client);
        }
        std::thread::sleep(Duration::from_micros(random.below(12_000)));
        let chosen = usize::try_from(random.below(VICTIMS.len() as u64)).expect("small");
        let victim = VICTIMS[chosen];
        counts[chosen] += 1;
        let killed = victim.others(&core, &mut random);
        for pid in &killed {
            // The process may already have exited.
            // SAFETY: kill takes no pointers; the process belongs to this test's core.
            unsafe { libc::kill(*pid, libc::SIGKILL) };
        }
        if victim.kills_core() {
            core.kill();
        }
        drop(client);
        if victim.kills_core() {
            core.restart();
        }
        let steps: Vec<Step> = subjects.iter().map(|subject| subject.step).collect();
        let context = format!("round {round} of seed {seed}, {victim:?}, {steps:?}");
        let mut client = core.client();
        for subject in &subjects {
            subject.settle(&core, &mut client, &killed, &context);
        }
        core.expect_clean();
        if round % 25 == 24 {
            client.ok(json!({"call": "shutdown"}));
            core.child.wait().expect("its end");
            assert_eq!(core.leftovers(), Vec::<String>::new(), "{context}");
            core.restart();
        }
    }
    eprintln!(
        "{rounds} rounds: {:?}",
        VICTIMS.iter().zip(counts).collect::<Vec<_>>()
    );
}

/// Older versions kept prewarmed sandboxes in directories next to those of containers.
#[test]
fn a_prewarmed_sandbox_of_an_older_version_is_removed_at_startup() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    core.kill();
    let name = ".parked-00000000000000aa";
    let (records, root) = (
        core.dir.join("core").join(name),
        core.dir.join("containers").join(name),
    );
    fs::create_dir_all(&records).expect("records");
    fs::create_dir_all(root.join("upper")).expect("a root");
    let group = format!("/{}/{name}", core.name);
    let hierarchies = ["pids", ""].map(|hierarchy| Path::new("/sys/fs/cgroup").join(hierarchy));
    let procs = hierarchies
        .iter()
        .find(|of| of.join("cgroup.procs").exists());
    let in_group = procs.expect("control groups").join(&group[1..]);
    fs::create_dir_all(&in_group).expect("a group");
    let mut init = std::process::Command::new("sleep")
        .arg("100")
        .spawn()
        .expect("a process");
    fs::write(in_group.join("cgroup.procs"), init.id().to_string()).expect("in the group");
    let record = json!({"template": {}, "cgroup": group, "root": {"layers": [], "directory": root}, "usual": {"bounding": 0, "program": "", "env": []}});
    fs::write(records.join("parked.json"), record.to_string()).expect("its record");
    fs::write(records.join("create.json"), "").expect("no creation yet");
    let reaped = std::thread::spawn(move || init.wait());
    core.restart();
    assert!(!reaped.join().expect("a wait").expect("its end").success());
    core.expect_clean();
}

#[test]
fn after_a_reboot_containers_are_exited_and_reused_pids_are_ignored() {
    if !requires_root() {
        return;
    }
    let mut core = Core::start();
    let mut client = core.client();
    client.ok(core.create("old", &["sleep", "100"]));
    client.by_id("start", "old");
    // A reboot kills all processes, and their PIDs are reused.
    let monitor = monitor_pid(&core, "old");
    core.kill();
    kill(monitor);
    let record = core.dir.join("core/old/state.json");
    let mut state: Value =
        serde_json::from_slice(&fs::read(&record).expect("state")).expect("JSON");
    let gone = i32::try_from(state["pid"].as_i64().expect("pid")).expect("pid");
    // Init dies with its monitor only before the exec, so kill it explicitly.
    // SAFETY: kill takes no pointers; the process belongs to this test's container.
    unsafe { libc::kill(gone, libc::SIGKILL) };
    let mut unrelated = std::process::Command::new("sleep")
        .arg("100")
        .spawn()
        .expect("a process");
    let stat = fs::read_to_string(format!("/proc/{}/stat", unrelated.id())).expect("stat");
    let start: u64 = stat
        .rsplit_once(") ")
        .expect("stat")
        .1
        .split(' ')
        .nth(19)
        .expect("field 22")
        .parse()
        .expect("ticks");
    state["pid"] = json!(unrelated.id());
    state["pidStartTime"] = json!(start);
    state["bootId"] = json!("00000000-0000-0000-0000-000000000000");
    fs::write(&record, state.to_string()).expect("state");
    core.restart();
    let mut client = core.client();
    let exit = client.exit("old");
    let alive = unrelated.try_wait().expect("looked").is_none();
    unrelated.kill().expect("its end");
    unrelated.wait().expect("its end");
    assert!(alive, "the process that has the pid now was killed");
    assert_eq!(
        (&exit["exitCode"], &exit["exitCodeKnown"]),
        (&json!(137), &json!(false))
    );
    assert_eq!(client.by_id("state", "old")["status"], "stopped");
    client.delete("old");
    core.expect_clean();
}

#[test]
fn creations_are_atomic_when_the_zygote_and_monitors_are_killed() {
    if !requires_root() {
        return;
    }
    let core = Core::start();
    let mut random = Random(77);
    let mut client = core.client();
    for round in 0..8 {
        let ids: Vec<String> = (0..12).map(|number| format!("m{round}-{number}")).collect();
        for id in &ids {
            client
                .send(core.create(id, &["sh", "-c", "exit 1"]))
                .expect("sent");
        }
        std::thread::sleep(Duration::from_micros(random.below(15_000)));
        if let Some(zygote) = core.zygote() {
            kill(zygote);
        }
        for _ in &ids {
            let reply = loop {
                let frame = client.receive().expect("a reply");
                if frame.get("event").is_none() {
                    break frame;
                }
            };
            assert_eq!(reply["ok"], true, "round {round}: {reply}");
        }
        for id in &ids {
            client.by_id("start", id);
            assert_eq!(client.exit(id)["exitCode"], 1);
            client.delete(id);
        }
    }
    core.expect_clean();
}
