//! Benchmarks the OCI command line against crun and runc. Every round runs all three runtimes, so
//! that changes in host load affect them equally.

use crate::report::{Report, Samples, print_header, print_row};
use crate::timing::{self, Timing};
use crate::{Options, bundles};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause between two starts in the "100 ms apart" mode.
const PAUSE: Duration = Duration::from_millis(100);
/// The number of untimed warm-up rounds.
const WARM_ROUNDS: usize = 2;
const BUNDLES: [&str; 2] = ["base", "dockerlike"];

struct Runtime {
    name: &'static str,
    command: String,
    root: PathBuf,
    /// The error that excluded this runtime from further measurements.
    failure: Option<String>,
}

/// Runs the benchmark back to back ("hot") and with pauses, and adds the results to the report.
pub fn run(options: &Options, report: &mut Report) -> Result<(), String> {
    bundles::make(&options.dir)?;
    let roots = options.dir.join("roots");
    enter_private_mounts(&roots)?;
    let mut runtimes: Vec<Runtime> = ["shoal-core", "crun", "runc"]
        .iter()
        .map(|name| Runtime {
            name,
            command: if *name == "shoal-core" {
                options.core.display().to_string()
            } else {
                (*name).to_owned()
            },
            root: roots.join(name),
            failure: None,
        })
        .collect();
    for mode in ["hot", "100 ms apart"] {
        let mut table = Table::default();
        let mut runner = Runner {
            dir: &options.dir,
            with_pauses: mode != "hot",
            id_counter: 0,
        };
        for runtime in &mut runtimes {
            for bundle in ["sleep", "dockerlike-sleep"] {
                runner.attempt(runtime, |runner, runtime| {
                    runner.start_detached(runtime, bundle)
                });
            }
        }
        for round in 0..options.rounds + WARM_ROUNDS {
            for step in 0..runtimes.len() {
                // Rotate the order, so that each runtime runs first, second and last equally often.
                let index = (step + round) % runtimes.len();
                let samples = runner.round(&mut runtimes[index]);
                if round >= WARM_ROUNDS {
                    table.add(runtimes[index].name, samples);
                }
            }
        }
        for runtime in &runtimes {
            for bundle in ["sleep", "dockerlike-sleep"] {
                // Ignore errors: the container may have failed to start.
                drop(runtime.run(&["delete", "-f", &format!("bench-{bundle}")]));
            }
        }
        table.print(mode);
        table.compare(mode, report);
    }
    for runtime in &runtimes {
        if let Some(reason) = &runtime.failure {
            println!("skipped {}: {reason}", runtime.name);
        }
    }
    // SAFETY: the path is a C string; the tmpfs is private to this mount namespace.
    unsafe { libc::umount2(c_path(&roots).as_ptr(), libc::MNT_DETACH) };
    Ok(())
}

impl Runtime {
    fn run(&self, args: &[&str]) -> Result<Timing, String> {
        let root = self.root.display().to_string();
        let mut command_line = vec![self.command.as_str(), "--root", &root];
        command_line.extend(args);
        timing::command(&command_line)
    }
}

struct Runner<'a> {
    dir: &'a Path,
    with_pauses: bool,
    id_counter: usize,
}

impl Runner<'_> {
    /// Runs `action`, and excludes the runtime if it fails. A runtime that cannot run on this host
    /// must not prevent measuring the others.
    fn attempt<T>(
        &mut self,
        runtime: &mut Runtime,
        action: impl FnOnce(&mut Self, &Runtime) -> Result<T, String>,
    ) -> Option<T> {
        if runtime.failure.is_some() {
            return None;
        }
        match action(self, runtime) {
            Ok(value) => Some(value),
            Err(reason) => {
                runtime.failure = Some(reason);
                None
            }
        }
    }

    fn round(&mut self, runtime: &mut Runtime) -> Vec<(String, Timing)> {
        let mut samples = Vec::new();
        for bundle in BUNDLES {
            let timing = self.sample(runtime, |runner, runtime| runner.time_run(runtime, bundle));
            samples.extend(timing.map(|timing| (format!("run {bundle}"), timing)));
        }
        for bundle in BUNDLES {
            let timing = self.sample(runtime, |runner, runtime| {
                runner.time_create_start_delete(runtime, bundle)
            });
            samples.extend(timing.map(|timing| (format!("create+start+delete {bundle}"), timing)));
        }
        for (bundle, name) in [("sleep", "base"), ("dockerlike-sleep", "dockerlike")] {
            let timing = self.sample(runtime, |runner, runtime| {
                runner.pause();
                runtime.run(&["exec", &format!("bench-{bundle}"), "/bin/true"])
            });
            samples.extend(timing.map(|timing| (format!("exec {name}"), timing)));
        }
        samples
    }

    /// Takes one sample. In hot mode, an untimed run comes first, because the first process to
    /// enter a v1 cgroup after a pause waits about 10 ms for the kernel, regardless of the runtime.
    fn sample(
        &mut self,
        runtime: &mut Runtime,
        action: impl Fn(&mut Self, &Runtime) -> Result<Timing, String>,
    ) -> Option<Timing> {
        if !self.with_pauses {
            self.attempt(runtime, &action)?;
        }
        self.attempt(runtime, &action)
    }

    fn pause(&mut self) {
        if self.with_pauses {
            std::thread::sleep(PAUSE);
        }
    }

    fn id(&mut self) -> String {
        self.id_counter += 1;
        format!("bench-{}-{}", std::process::id(), self.id_counter)
    }

    fn bundle(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    fn time_run(&mut self, runtime: &Runtime, bundle: &str) -> Result<Timing, String> {
        let id = self.id();
        self.pause();
        runtime.run(&["run", "-b", &self.bundle(bundle), &id])
    }

    /// Times `create`, `start` and `delete` as three runtime invocations. The wait for the
    /// container to exit before `delete` is not counted.
    fn time_create_start_delete(
        &mut self,
        runtime: &Runtime,
        bundle: &str,
    ) -> Result<Timing, String> {
        let id = self.id();
        let pid_file = self.dir.join("pid").display().to_string();
        self.pause();
        let created = runtime.run(&[
            "create",
            "-b",
            &self.bundle(bundle),
            "--pid-file",
            &pid_file,
            &id,
        ])?;
        let started = runtime.run(&["start", &id])?;
        let pid = fs::read_to_string(&pid_file)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        let _status =
            timing::reap(pid.ok_or_else(|| format!("{}: no pid in {pid_file}", runtime.name))?);
        let deleted = runtime.run(&["delete", &id])?;
        Ok(created.and(started).and(deleted))
    }

    fn start_detached(&mut self, runtime: &Runtime, bundle: &str) -> Result<(), String> {
        let id = format!("bench-{bundle}");
        runtime
            .run(&["run", "-d", "-b", &self.bundle(bundle), &id])
            .map(drop)
    }
}

#[derive(Default)]
struct Table {
    rows: BTreeMap<(String, &'static str), Samples>,
    order: Vec<String>,
}

impl Table {
    fn add(&mut self, runtime: &'static str, samples: Vec<(String, Timing)>) {
        for (operation, timing) in samples {
            if !self.order.contains(&operation) {
                self.order.push(operation.clone());
            }
            self.rows
                .entry((operation, runtime))
                .or_default()
                .add(timing);
        }
    }

    fn print(&self, mode: &str) {
        print_header(&format!("command line, {mode}"));
        for operation in &self.order {
            for runtime in ["shoal-core", "crun", "runc"] {
                if let Some(samples) = self.rows.get(&(operation.clone(), runtime)) {
                    print_row(&format!("{operation:<24} {runtime}"), samples);
                }
            }
            let ratio = |peer| {
                self.ratio(operation, peer)
                    .map_or("-".to_owned(), |ratio| format!("{ratio:.2}"))
            };
            println!(
                "{operation:<24} ours/crun {} ours/runc {}",
                ratio("crun"),
                ratio("runc")
            );
        }
    }

    fn ratio(&self, operation: &str, peer: &'static str) -> Option<f64> {
        let median = |runtime| self.rows.get(&(operation.to_owned(), runtime))?.median_ms();
        Some(median("shoal-core")? / median(peer)?)
    }

    fn compare(&self, mode: &str, report: &mut Report) {
        for (operation, limit) in [
            ("run base", 0.7),
            ("run dockerlike", 0.35),
            ("create+start+delete base", 0.6),
            ("create+start+delete dockerlike", 0.35),
            ("exec base", 0.7),
            ("exec dockerlike", 0.35),
        ] {
            report.at_most(
                format!("{operation}, {mode}: ours/crun"),
                self.ratio(operation, "crun"),
                limit,
                "x",
            );
        }
    }
}

fn c_path(path: &Path) -> std::ffi::CString {
    std::ffi::CString::new(path.as_os_str().as_encoded_bytes())
        .expect("benchmark paths contain no NUL byte")
}

/// Enters a private mount namespace and mounts a tmpfs for the runtimes' state, as on /run. On a
/// hybrid host it also hides the cgroup2 mount, which crun 1.8 rejects next to cgroup v1.
fn enter_private_mounts(roots: &Path) -> Result<(), String> {
    let failed = |operation: &str| format!("{operation}: {}", std::io::Error::last_os_error());
    fs::create_dir_all(roots).map_err(|error| format!("{}: {error}", roots.display()))?;
    // SAFETY: the only pointers are static C strings and nulls; the process is single-threaded
    // here.
    unsafe {
        if libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) < 0 {
            return Err(failed("becoming a subreaper"));
        }
        if libc::unshare(libc::CLONE_NEWNS) < 0 {
            return Err(failed("creating a mount namespace"));
        }
        let private = libc::MS_REC | libc::MS_PRIVATE;
        let (none, root) = (std::ptr::null(), c"/".as_ptr());
        if libc::mount(none, root, none, private, none.cast()) < 0 {
            return Err(failed("making the mounts private"));
        }
    }
    let roots = c_path(roots);
    // SAFETY: all strings are NUL-terminated and outlive the call.
    let mounted = unsafe {
        libc::mount(
            c"tmpfs".as_ptr(),
            roots.as_ptr(),
            c"tmpfs".as_ptr(),
            0,
            c"mode=700".as_ptr().cast(),
        )
    };
    if mounted < 0 {
        return Err(failed("mounting a tmpfs for the runtimes' state"));
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo").map_err(|error| error.to_string())?;
    let v1 = mounts.lines().any(|line| line.contains(" - cgroup "));
    for line in mounts
        .lines()
        .filter(|line| v1 && line.contains(" - cgroup2 "))
    {
        let Some(mount_point) = line.split(' ').nth(4) else {
            continue;
        };
        // SAFETY: the path is NUL-terminated.
        if unsafe { libc::umount2(c_path(Path::new(mount_point)).as_ptr(), libc::MNT_DETACH) } < 0 {
            return Err(failed("hiding the cgroup2 mount from crun"));
        }
        println!(
            "note: {mount_point} is hidden during the command line benchmark (crun 1.8 rejects it next to cgroup v1)"
        );
    }
    Ok(())
}
