//! Benchmarks layer unpacking. `script/bench layers` builds and runs this program, and the
//! documentation quotes its output.
//!
//! It builds a large layer from the host's /usr, and unpacks it alternately with Shoal and with
//! `tar -xzf` plus `sha256sum`. It then unpacks eight smaller layers, sequentially and in parallel.
//! On disk, both tools sync the file system after each unpack.
//!
//! Trees on disk are kept until the end. Whenever ext4 without a journal creates a file, it checks
//! every recently deleted inode (`recently_deleted`, fs/ext4/ialloc.c), so earlier removals would
//! dominate the results.

use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

const USAGE: &str = "usage: layers_bench [--rounds 5] [--only disk,tmpfs,parallel] [--dir /var/tmp] [--keep DIR] [--pack-only true] [--remove true]
  --rounds  number of unpacks per tool
  --only    comma-separated list of the benchmarks to run
  --dir     directory on the disk under test; a temporary subdirectory is created in it
  --keep    directory in which to store the generated layers for reuse
  --pack-only  generate the layers and exit
  --remove  remove each tree on disk after its run, as when a node replaces images";

/// Most files in the layer are at most this size. Larger files fill the remaining bytes.
const SMALL_BYTES_MAX: u64 = 128 * 1024;
const LARGE_BYTES_MAX: u64 = 8 << 20;
/// The file count and uncompressed content size of the large layer.
const FILES: usize = 40_000;
const BYTES: u64 = 480_000_000;
const PARALLEL_LAYERS: usize = 8;
/// The target: Shoal's time as a fraction of tar's.
const RATIO_MAX: f64 = 0.5;

/// An archive to unpack, with its expected digests and size.
struct Layer {
    archive: PathBuf,
    digest: String,
    diff_id: String,
    bytes: u64,
}

struct Options {
    rounds: usize,
    only: Vec<String>,
    dir: PathBuf,
    keep: Option<PathBuf>,
    pack_only: bool,
    remove: bool,
}

/// A scratch directory that is unmounted, if necessary, and removed on drop.
struct ScratchDir {
    path: PathBuf,
    mounted: bool,
    /// Whether each unpacked tree is removed after its run.
    removes_trees: bool,
}

impl ScratchDir {
    /// Removes an unpacked tree if `removes_trees` is set. A tmpfs needs the memory back, but on
    /// disk a removal would slow the next run.
    fn release_tree(&self, tree: &Path) -> Result<(), String> {
        if !self.removes_trees {
            return Ok(());
        }
        fs::remove_dir_all(tree).map_err(|error| format!("removing {}: {error}", tree.display()))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        if self.mounted {
            drop(Command::new("umount").arg(&self.path).status());
        }
        drop(fs::remove_dir_all(&self.path));
    }
}

fn main() -> ExitCode {
    let options = match parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(message) => {
            eprintln!("layers_bench: {message}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    match run(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("layers_bench: {message}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut tokens: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut options = Options {
        rounds: 5,
        only: Vec::new(),
        dir: "/var/tmp".into(),
        keep: None,
        pack_only: false,
        remove: false,
    };
    while let Some(option) = tokens.next() {
        let value = tokens
            .next()
            .ok_or_else(|| format!("option {option} needs a value"))?;
        match option.as_str() {
            "--rounds" => {
                options.rounds = value
                    .parse()
                    .ok()
                    .filter(|rounds| *rounds > 0)
                    .ok_or_else(|| format!("--rounds {value:?} is not a positive integer"))?;
            }
            "--only" => options.only = value.split(',').map(str::to_owned).collect(),
            "--dir" => options.dir = value.into(),
            "--keep" => options.keep = Some(value.into()),
            "--remove" => options.remove = value == "true",
            "--pack-only" => options.pack_only = value == "true",
            _ => return Err(format!("unknown option {option:?}")),
        }
    }
    Ok(options)
}

fn run(options: &Options) -> Result<(), String> {
    let is_selected =
        |part: &str| options.only.is_empty() || options.only.iter().any(|name| name == part);
    let disk = create_scratch_dir(&options.dir, false, options.remove)?;
    let memory = create_scratch_dir(&options.dir, true, true)?;
    let archives = options.keep.clone().unwrap_or_else(|| disk.path.clone());
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    println!("load average {}", load.trim());
    println!(
        "both tools read the same archive from the page cache after a sync; on disk, each run uses a new directory, {}",
        if options.remove {
            "removed after the run"
        } else {
            "kept until the end"
        }
    );
    let files = select_files(Path::new("/usr"))?;
    if is_selected("disk") || is_selected("tmpfs") {
        let archive = archives.join("large.tgz");
        if !archive.exists() {
            pack(&files, &archive)?;
        }
        let layer = describe_layer(archive)?;
        println!(
            "one layer of {} files, {} MB as a tar, {} MB as gzip",
            FILES,
            layer.bytes / 1_000_000,
            size(&layer.archive)? / 1_000_000
        );
        for (name, scratch) in [("disk", &disk), ("tmpfs", &memory)] {
            if is_selected(name) && !options.pack_only {
                bench_single_layer(name, &layer, scratch, options.rounds)?;
            }
        }
    }
    if is_selected("parallel") {
        let layers = (0..PARALLEL_LAYERS)
            .map(|index| {
                let part: Vec<PathBuf> = files
                    .iter()
                    .skip(index)
                    .step_by(PARALLEL_LAYERS)
                    .cloned()
                    .collect();
                let archive = archives.join(format!("{index}.tgz"));
                if !archive.exists() {
                    pack(&part, &archive)?;
                }
                describe_layer(archive)
            })
            .collect::<Result<Vec<_>, _>>()?;
        for (name, scratch) in [("disk", &disk), ("tmpfs", &memory)] {
            if options.pack_only {
                break;
            }
            bench_parallel(name, &layers, scratch, options.rounds)?;
        }
    }
    Ok(())
}

fn create_scratch_dir(
    dir: &Path,
    mounted: bool,
    removes_trees: bool,
) -> Result<ScratchDir, String> {
    let kind = if mounted { "tmpfs" } else { "disk" };
    let path = dir.join(format!("shoal-layers-bench-{}-{kind}", std::process::id()));
    fs::create_dir_all(&path).map_err(|error| format!("creating {}: {error}", path.display()))?;
    let mut scratch = ScratchDir {
        path,
        mounted: false,
        removes_trees,
    };
    if !mounted {
        // Put each tree in its own block groups, away from recently deleted inodes. This fails
        // harmlessly on file systems other than ext4.
        drop(
            Command::new("chattr")
                .arg("+T")
                .arg(&scratch.path)
                .stderr(Stdio::null())
                .status(),
        );
    }
    if mounted {
        run_checked(
            Command::new("mount")
                .args(["-t", "tmpfs", "-o", "mode=700", "tmpfs"])
                .arg(&scratch.path),
        )?;
        scratch.mounted = true;
    }
    Ok(scratch)
}

/// Deterministically selects the entries of the layer: every nth small file, and large files until
/// the target size is reached.
fn select_files(root: &Path) -> Result<Vec<PathBuf>, String> {
    let (mut small, mut large, mut dirs_and_links) = (Vec::new(), Vec::new(), Vec::new());
    let mut pending_dirs = vec![root.to_owned()];
    while let Some(directory) = pending_dirs.pop() {
        let failed = |error: std::io::Error| format!("reading {}: {error}", directory.display());
        let mut names: Vec<PathBuf> = fs::read_dir(&directory)
            .map_err(failed)?
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<Result<_, _>>()
            .map_err(failed)?;
        names.sort();
        dirs_and_links.push(directory);
        for path in names {
            let Ok(metadata) = fs::symlink_metadata(&path) else {
                continue;
            };
            if metadata.is_dir() {
                pending_dirs.push(path);
            } else if metadata.is_symlink() {
                dirs_and_links.push(path);
            } else if metadata.is_file() && metadata.size() <= SMALL_BYTES_MAX {
                small.push((path, metadata.size()));
            } else if metadata.is_file() && metadata.size() <= LARGE_BYTES_MAX {
                large.push((path, metadata.size()));
            }
        }
    }
    let step = (small.len() / FILES).max(1);
    let mut chosen: Vec<(PathBuf, u64)> = small.into_iter().step_by(step).take(FILES).collect();
    let mut bytes: u64 = chosen.iter().map(|(_, size)| size).sum();
    let step = (large.len() / 200).max(1);
    for (path, size) in (0..step).flat_map(|index| large.iter().skip(index).step_by(step)) {
        if bytes + size <= BYTES {
            bytes += size;
            chosen.push((path.clone(), *size));
        }
    }
    let mut all: Vec<PathBuf> = chosen.into_iter().map(|(path, _)| path).collect();
    // Add the symlinks and the parent directories. Sorting puts each directory before its contents.
    let used: std::collections::HashSet<PathBuf> = all
        .iter()
        .flat_map(|path| {
            path.ancestors()
                .skip(1)
                .map(Path::to_owned)
                .collect::<Vec<_>>()
        })
        .collect();
    all.extend(
        dirs_and_links
            .into_iter()
            .filter(|path| used.contains(path) || path.is_symlink()),
    );
    all.sort();
    Ok(all)
}

/// Creates a `gzip -6` layer of exactly these paths, without recursing into directories.
fn pack(files: &[PathBuf], archive: &Path) -> Result<(), String> {
    let mut tar = Command::new("bash")
        .args(["-c", "set -o pipefail; tar -C / --create --no-recursion --null --files-from=- --file=- | gzip -6 >\"$1\"", "bash"])
        .arg(archive)
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| format!("running tar: {error}"))?;
    let mut input = tar.stdin.take().ok_or("tar has no input")?;
    for file in files {
        let bytes = file.as_os_str().as_bytes();
        let relative = bytes.strip_prefix(b"/").unwrap_or(bytes);
        input
            .write_all(&[relative, b"\0"].concat())
            .map_err(|error| format!("writing the list of files: {error}"))?;
    }
    drop(input);
    let status = tar
        .wait()
        .map_err(|error| format!("waiting for tar: {error}"))?;
    if status.success() {
        return Ok(());
    }
    Err(format!("packing {}: {status}", archive.display()))
}

/// Computes the expected digests with the host's tools, and reads the uncompressed size from the
/// gzip trailer.
fn describe_layer(archive: PathBuf) -> Result<Layer, String> {
    let output = Command::new("bash")
        .args([
            "-c",
            "set -o pipefail; sha256sum <\"$1\"; gzip -dc <\"$1\" | sha256sum; tail -c 4 <\"$1\" | od -An -tu4",
            "bash",
        ])
        .arg(&archive)
        .output()
        .map_err(|error| format!("running sha256sum: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut tokens = text
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    let (Some(digest), Some(diff_id), Some(bytes)) = (tokens.next(), tokens.next(), tokens.next())
    else {
        return Err(format!("measuring {}: {text:?}", archive.display()));
    };
    Ok(Layer {
        digest: format!("sha256:{digest}"),
        diff_id: format!("sha256:{diff_id}"),
        bytes: bytes
            .parse()
            .map_err(|_| format!("gzip's length is {bytes:?}"))?,
        archive,
    })
}

fn bench_single_layer(
    name: &str,
    layer: &Layer,
    scratch: &ScratchDir,
    rounds: usize,
) -> Result<(), String> {
    let (mut shoal_times, mut tar_times, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
    let (mut shoal_cpu, mut tar_cpu) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let run_once = |is_shoal: bool| -> Result<Timing, String> {
            let destination = scratch.path.join(format!(
                "{}-{round}",
                if is_shoal { "shoal" } else { "tar" }
            ));
            sync();
            let seconds = if is_shoal {
                timed(|| unpack(layer, &destination))?
            } else {
                fs::create_dir(&destination)
                    .map_err(|error| format!("creating {}: {error}", destination.display()))?;
                timed(|| tar_and_sum(layer, &destination))?
            };
            if round == 0 {
                let count = count(&destination)?;
                println!(
                    "  {} wrote {count} entries",
                    if is_shoal { "shoal" } else { "tar" }
                );
            }
            scratch.release_tree(&destination)?;
            Ok(seconds)
        };
        let (first, second) = (run_once(round % 2 == 0)?, run_once(round % 2 != 0)?);
        let (shoal, tar) = if round % 2 == 0 {
            (first, second)
        } else {
            (second, first)
        };
        shoal_times.push(shoal.wall);
        tar_times.push(tar.wall);
        ratios.push(shoal.wall / tar.wall);
        shoal_cpu.push(shoal.cpu);
        tar_cpu.push(tar.cpu);
    }
    println!(
        "  CPU time: shoal {:.2} s, tar pipeline {:.2} s",
        median(&mut shoal_cpu),
        median(&mut tar_cpu)
    );
    let ratio = median(&mut ratios);
    println!(
        "| {name}: one layer | {:.2} s | {:.2} s | {ratio:.2} | at most {RATIO_MAX} | {} |",
        median(&mut shoal_times),
        median(&mut tar_times),
        if ratio <= RATIO_MAX { "met" } else { "not met" }
    );
    Ok(())
}

fn bench_parallel(
    name: &str,
    layers: &[Layer],
    scratch: &ScratchDir,
    rounds: usize,
) -> Result<(), String> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let (mut parallel_times, mut sequential_times, mut ratios) =
        (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        let run_once = |threads: usize, run_index: usize| -> Result<Timing, String> {
            let tree = scratch.path.join(format!("trees-{round}-{run_index}"));
            fs::create_dir(&tree)
                .map_err(|error| format!("creating {}: {error}", tree.display()))?;
            sync();
            let next = std::sync::atomic::AtomicUsize::new(0);
            let seconds = timed(|| {
                std::thread::scope(|scope| {
                    let workers: Vec<_> = (0..threads)
                        .map(|_| {
                            scope.spawn(|| {
                                loop {
                                    let index =
                                        next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                                    let Some(layer) = layers.get(index) else {
                                        return Ok(());
                                    };
                                    unpack(layer, &tree.join(index.to_string()))?;
                                }
                            })
                        })
                        .collect();
                    workers.into_iter().try_for_each(|worker| {
                        worker.join().map_err(|_| "a thread panicked".to_owned())?
                    })
                })
            })?;
            scratch.release_tree(&tree)?;
            Ok(seconds)
        };
        let counts = if round % 2 == 0 {
            [threads, 1]
        } else {
            [1, threads]
        };
        let (first, second) = (run_once(counts[0], 0)?, run_once(counts[1], 1)?);
        let (parallel, sequential) = if round % 2 == 0 {
            (first, second)
        } else {
            (second, first)
        };
        parallel_times.push(parallel.wall);
        sequential_times.push(sequential.wall);
        ratios.push(parallel.wall / sequential.wall);
    }
    let ratio = median(&mut ratios);
    println!(
        "| {name}: {} layers of {} MB, {threads} in parallel vs. sequential | {:.2} s | {:.2} s | {ratio:.2} | below 1 | {} |",
        layers.len(),
        layers.iter().map(|layer| layer.bytes).sum::<u64>() / layers.len() as u64 / 1_000_000,
        median(&mut parallel_times),
        median(&mut sequential_times),
        if ratio < 1.0 { "met" } else { "not met" }
    );
    Ok(())
}

fn unpack(layer: &Layer, destination: &Path) -> Result<(), String> {
    let result: Value = shoal_layers::unpack(&json!({
        "archive": layer.archive,
        "digest": layer.digest,
        "diffId": layer.diff_id,
        "destination": destination,
    }))
    .map_err(|failure| failure.to_string())?;
    if result["bytes"] == layer.bytes {
        return Ok(());
    }
    Err(format!("unexpected unpack result: {result}"))
}

/// Unpacks with `tar -xzf` while `sha256sum` reads the same input, then syncs the file system as
/// Shoal does.
fn tar_and_sum(layer: &Layer, destination: &Path) -> Result<(), String> {
    let output = Command::new("bash")
        .args([
            "-c",
            "set -o pipefail; { tee /dev/fd/3 <\"$1\" | tar -xzf - -C \"$2\"; } 3>&1 | sha256sum && sync -f \"$2\"",
            "bash",
        ])
        .arg(&layer.archive)
        .arg(destination)
        .output()
        .map_err(|error| format!("running tar: {error}"))?;
    let sum = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success()
        && layer.digest.strip_prefix("sha256:") == sum.split_whitespace().next()
    {
        return Ok(());
    }
    Err(format!(
        "tar: {}: {sum} {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    ))
}

/// The wall time and the CPU time, including that of reaped child processes.
#[derive(Clone, Copy)]
struct Timing {
    wall: f64,
    cpu: f64,
}

fn timed(work: impl FnOnce() -> Result<(), String>) -> Result<Timing, String> {
    let (began, before) = (Instant::now(), cpu());
    work()?;
    Ok(Timing {
        wall: began.elapsed().as_secs_f64(),
        cpu: cpu() - before,
    })
}

fn cpu() -> f64 {
    [libc::RUSAGE_SELF, libc::RUSAGE_CHILDREN]
        .into_iter()
        .map(|scope| {
            // SAFETY: rusage is plain data.
            let mut used: libc::rusage = unsafe { std::mem::zeroed() };
            // SAFETY: the struct is writable and outlives the call.
            unsafe { libc::getrusage(scope, &raw mut used) };
            let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
            seconds(used.ru_utime) + seconds(used.ru_stime)
        })
        .sum()
}

fn count(directory: &Path) -> Result<usize, String> {
    let output = Command::new("find")
        .arg(directory)
        .args(["-printf", "x"])
        .output()
        .map_err(|error| format!("running find: {error}"))?;
    Ok(output.stdout.len())
}

fn size(path: &Path) -> Result<u64, String> {
    File::open(path)
        .and_then(|file| file.metadata())
        .map(|metadata| metadata.len())
        .map_err(|error| format!("reading {}: {error}", path.display()))
}

fn run_checked(command: &mut Command) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{command:?}: {status}")),
        Err(error) => Err(format!("{command:?}: {error}")),
    }
}

/// Flushes pending writes, so that earlier runs do not affect the next one.
fn sync() {
    drop(Command::new("sync").status());
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
