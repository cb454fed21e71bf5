//! Benchmarks the container core. `script/bench runtime` builds and runs this program, and the
//! documentation quotes its output.
//!
//! It has two parts: the OCI command line, interleaved with crun and runc, and the resident core,
//! called over its socket. It is written in Rust because the timing jitter of Node.js would exceed
//! the measured durations.

mod bundles;
mod cli;
mod machine;
mod memory;
mod report;
mod resident;
mod steps;
mod timing;

use report::Report;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const USAGE: &str =
    "usage: bench --core PATH [--rounds 30] [--only cli,resident,rate,memory] [--dir DIR]
  --rounds  timed repetitions of each command (hot and 100 ms apart)
  --only    comma-separated list of the benchmarks to run
  --dir     parent of the temporary directory for bundles, layers and core state";

/// The command line options.
pub struct Options {
    pub core: PathBuf,
    pub rounds: usize,
    pub only: Vec<String>,
    pub dir: PathBuf,
}

impl Options {
    fn is_selected(&self, part: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == part)
    }
}

fn main() -> ExitCode {
    let options = match parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(message) => {
            eprintln!("bench: {message}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    match run(&options) {
        Ok(report) => {
            report.print_targets();
            ExitCode::SUCCESS
        }
        Err(message) => {
            eprintln!("bench: {message}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut args: impl Iterator<Item = String>) -> Result<Options, String> {
    let (mut core, mut rounds, mut only, mut dir) =
        (None, 30, Vec::new(), PathBuf::from("/var/tmp"));
    while let Some(option) = args.next() {
        let value = args
            .next()
            .ok_or_else(|| format!("option {option} needs a value"))?;
        match option.as_str() {
            "--core" => core = Some(PathBuf::from(value)),
            "--rounds" => {
                rounds = value
                    .parse()
                    .ok()
                    .filter(|rounds| *rounds > 0)
                    .ok_or_else(|| format!("--rounds {value:?} is not a positive integer"))?;
            }
            "--only" => only = value.split(',').map(str::to_owned).collect(),
            "--dir" => dir = PathBuf::from(value),
            _ => return Err(format!("unknown option {option:?}")),
        }
    }
    Ok(Options {
        core: core.ok_or("--core is missing")?,
        rounds,
        only,
        dir: dir.join(format!("shoal-bench-{}", std::process::id())),
    })
}

fn run(options: &Options) -> Result<Report, String> {
    std::fs::create_dir_all(&options.dir)
        .map_err(|error| format!("{}: {error}", options.dir.display()))?;
    let _guard = DirGuard(&options.dir);
    let mut report = Report::default();
    machine::print(&options.core);
    bundles::make_rootfs(&options.dir)?;
    if ["resident", "rate", "memory"]
        .iter()
        .any(|part| options.is_selected(part))
    {
        resident::run(options, &mut report)?;
    }
    if options.is_selected("cli") {
        // This part runs last, because it changes the mount namespace of this process.
        cli::run(options, &mut report)?;
    }
    Ok(report)
}

/// Removes the benchmark directory when dropped, even if a benchmark fails.
struct DirGuard<'a>(&'a Path);

impl Drop for DirGuard<'_> {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(self.0) {
            eprintln!("bench: cannot remove {}: {error}", self.0.display());
        }
    }
}
