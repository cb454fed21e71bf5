//! The `update` command: changes the resource limits of an existing container.

use crate::args::ParsedArgs;
use crate::bundle;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;
use shoal_protocol::describe;
use shoal_protocol::oci::{self, BlockIo, Cpu, Memory, Pids, Resources, Status};
use shoal_runtime::systemd;
use std::io::Read;
use std::path::Path;

/// Flags for limits that the kernel no longer enforces.
const IGNORED: [&str; 2] = ["kernel-memory", "kernel-memory-tcp"];
/// Flags that set the schemata of the container's resctrl class.
const SCHEMAS: [&str; 2] = ["l3-cache-schema", "mem-bw-schema"];

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let schemas: Vec<String> = SCHEMAS
        .iter()
        .filter_map(|flag| parsed.non_empty(flag))
        .map(str::to_owned)
        .collect();
    let mut resources = match parsed.non_empty("resources") {
        Some(path) => read(path)?,
        None => from_flags(parsed)?,
    };
    let memory = resources.memory.get_or_insert_default();
    if IGNORED.iter().any(|flag| parsed.text(flag).is_some())
        || memory.kernel.is_some()
        || memory.kernel_tcp.is_some()
    {
        context
            .log
            .warning("Kernel memory settings are ignored and will be removed");
        (memory.kernel, memory.kernel_tcp) = (None, None);
    }
    // Device rules are fixed at creation. This command only changes limits.
    resources.devices.clear();
    let container = Container::find_locked(context, &parsed.operands[0])?;
    if container.status() == Status::Stopped {
        return Err("container not running".into());
    }
    let resctrl = container.record.resctrl.as_ref();
    if !schemas.is_empty() && resctrl.is_none() {
        return Err("--l3-cache-schema, --mem-bw-schema: updating a non-existent Intel RDT configuration is not supported; create the container with linux.intelRdt".into());
    }
    let (driver, path) = container.require_cgroup("limit")?;
    if let Some(scope) = container.scope() {
        // Update systemd first, because it rounds some values. The driver then writes the exact
        // ones.
        scope.set(&systemd::limits(
            &container.record.groups,
            path,
            &resources,
        )?)?;
    }
    driver.update(path, &resources)?;
    if let Some(resctrl) = resctrl {
        resctrl.set(&schemas)?;
    }
    Ok(0)
}

fn read(path: &str) -> Result<Resources, CliError> {
    let bytes = if path == "-" {
        let mut bytes = Vec::new();
        std::io::stdin()
            .take(bundle::CONFIG_BYTES_MAX)
            .read_to_end(&mut bytes)
            .map_err(|error| {
                format!(
                    "reading --resources from standard input: {}",
                    describe(&error)
                )
            })?;
        bytes
    } else {
        bundle::read(Path::new(path))?
    };
    Ok(oci::parse("resources", &bytes)?)
}

fn from_flags(parsed: &ParsedArgs) -> Result<Resources, CliError> {
    let text = |flag: &str| parsed.non_empty(flag).map(str::to_owned);
    let bytes = |flag: &str| {
        let invalid_size =
            |value| format!("invalid value for --{flag}: {value:?} is not a size such as 512m");
        let read = |value| parse_size(value).ok_or_else(|| invalid_size(value));
        parsed.non_empty(flag).map(read).transpose()
    };
    let mut cpu = Cpu {
        shares: parsed.number("cpu-share")?,
        quota: parsed.number("cpu-quota")?,
        burst: parsed.number("cpu-burst")?,
        period: parsed.number("cpu-period")?,
        realtime_runtime: parsed.number("cpu-rt-runtime")?,
        realtime_period: parsed.number("cpu-rt-period")?,
        cpus: text("cpuset-cpus"),
        mems: text("cpuset-mems"),
        idle: parsed.number("cpu-idle")?,
    };
    if cpu.idle.is_some() && cpu.shares.is_none() {
        // An idle cgroup has no CPU weight.
        cpu.shares = Some(0);
    }
    let memory = Memory {
        limit: bytes("memory")?,
        reservation: bytes("memory-reservation")?,
        swap: bytes("memory-swap")?,
        ..Memory::default()
    };
    let weight: Option<u16> = parsed.number("blkio-weight")?;
    Ok(Resources {
        cpu: Some(cpu),
        memory: Some(memory),
        pids: parsed
            .number("pids-limit")?
            .map(|limit| Pids { limit: Some(limit) }),
        block_io: weight.filter(|weight| *weight > 0).map(|weight| BlockIo {
            weight: Some(weight),
            ..BlockIo::default()
        }),
        ..Resources::default()
    })
}

/// Parses a size such as `512m`, `1.5GiB`, `100` or `-1`. As in Docker, units are powers of 1024.
fn parse_size(text: &str) -> Option<i64> {
    if text == "-1" {
        return Some(-1);
    }
    let digits = text
        .find(|character: char| !character.is_ascii_digit() && character != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let unit = unit.strip_prefix(' ').unwrap_or(unit).to_ascii_lowercase();
    let unit = unit.strip_suffix('b').unwrap_or(&unit);
    let mut powers = (0..).zip(["", "k", "m", "g", "t", "p"]);
    let (power, _) = powers.find(|(_, name)| *name == unit.trim_end_matches('i'))?;
    let factor = 1024i64.pow(power);
    if let Ok(integer) = number.parse::<i64>() {
        return integer.checked_mul(factor);
    }
    /// The limit (2^53) above which an f64 cannot represent every integer.
    const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
    let bytes = number.parse::<f64>().ok()? * factor as f64;
    (bytes <= EXACT_MAX).then_some(bytes as i64)
}

#[cfg(test)]
mod tests;
