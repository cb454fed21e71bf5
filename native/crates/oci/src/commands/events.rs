//! `events`: statistics at an interval, and that memory ran out.

use super::print;
use crate::args::Parsed;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;
use serde::Serialize;
use shoal_protocol::Doing;
use shoal_runtime::cgroup::{Driver, OomWatch};
use shoal_runtime::sys::process;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Serialize)]
struct Event<'a, T> {
    #[serde(rename = "type")]
    kind: &'a str,
    id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<T>,
}

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let interval = match parsed.text("interval") {
        None => INTERVAL,
        Some(text) => duration(text)
            .filter(|interval| !interval.is_zero())
            .ok_or_else(|| {
                format!(
                    "invalid value {text:?} for --interval: it is a duration above 0 such as 5s"
                )
            })?,
    };
    let container = Container::find(context, &parsed.operands[0])?;
    let id = &container.record.id;
    let Ok(init) = container.living_init() else {
        return Err(format!("container with id {id} is not running").into());
    };
    let (driver, path) = container.group_to("measure")?;
    if parsed.on("stats") {
        return statistics(driver, path, &container);
    }
    let pinned = process::pidfd(init.pid).doing(format_args!("watching container {id:?}"))?;
    let mut memory = driver.oom_watch(path);
    let mut seen = driver.oom_kills(path);
    let mut next = Instant::now() + interval;
    loop {
        // Without a group's events the program's end is watched for twice.
        let exit = process::watch(&pinned, libc::POLLIN);
        let mut fds = [exit, memory.as_ref().map_or(exit, OomWatch::poll_entry)];
        let left = next.saturating_duration_since(Instant::now());
        process::poll_for(&mut fds, left).doing(format_args!("watching container {id:?}"))?;
        if memory.is_some() && fds[1].revents != 0 {
            memory = memory.filter(OomWatch::consume);
            let now = driver.oom_kills(path);
            // v1 also tells that the group is gone.
            if now > seen || container.record.living_init().is_some() {
                line(&Event::<()> {
                    kind: "oom",
                    id,
                    data: None,
                })?;
            }
            seen = now;
        }
        if fds[0].revents != 0 {
            return Ok(0);
        }
        if Instant::now() >= next {
            next += interval;
            if let Err(stop) = statistics(driver, path, &container) {
                context.log.warning(&stop.message);
            }
        }
    }
}

fn statistics(driver: &dyn Driver, path: &str, container: &Container) -> Result<u8, CliError> {
    let mut stats = driver.stats(path);
    if let Some(resctrl) = &container.record.resctrl {
        stats.intel_rdt = resctrl.stats();
    }
    line(&Event {
        kind: "stats",
        id: &container.record.id,
        data: Some(stats),
    })
}

fn line<T: Serialize>(event: &Event<'_, T>) -> Result<u8, CliError> {
    let text = serde_json::to_string(event).expect("an event is plain data");
    print(&format!("{text}\n"))
}

/// `5s`, `200ms`, `1m30s`, as Go writes durations.
fn duration(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut whole = Duration::ZERO;
    while !rest.is_empty() {
        let digits = rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?;
        let (number, after) = rest.split_at(digits);
        let letters = after
            .find(|letter: char| letter.is_ascii_digit() || letter == '.')
            .unwrap_or(after.len());
        let (unit, after) = after.split_at(letters);
        let seconds = match unit {
            "ns" => 1e-9,
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        let part = Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()?;
        whole = whole.checked_add(part)?;
        rest = after;
    }
    (!text.is_empty()).then_some(whole)
}

#[cfg(test)]
mod tests;
