//! The `events` command: prints periodic statistics and out-of-memory events.

use super::print;
use crate::args::ParsedArgs;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;
use serde::Serialize;
use shoal_protocol::WithContext;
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

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let interval = match parsed.text("interval") {
        None => INTERVAL,
        Some(text) => parse_duration(text)
            .filter(|interval| !interval.is_zero())
            .ok_or_else(|| {
                format!(
                    "invalid value {text:?} for --interval: expected a positive duration such as 5s"
                )
            })?,
    };
    let container = Container::find(context, &parsed.operands[0])?;
    let id = &container.record.id;
    let Ok(init) = container.running_init() else {
        return Err(format!("container with id {id} is not running").into());
    };
    let (driver, path) = container.require_cgroup("read statistics from")?;
    if parsed.is_enabled("stats") {
        return print_stats(driver, path, &container);
    }
    let pidfd_of_init =
        process::pidfd(init.pid).context(format_args!("watching container {id:?}"))?;
    let mut oom_watcher = driver.oom_watch(path);
    let mut last_oom_kills = driver.oom_kills(path);
    let mut next_stats_time = Instant::now() + interval;
    loop {
        // If there is no OOM watch, both poll entries watch for the exit of init.
        let exit = process::watch(&pidfd_of_init, libc::POLLIN);
        let mut fds = [
            exit,
            oom_watcher.as_ref().map_or(exit, OomWatch::poll_entry),
        ];
        let timeout = next_stats_time.saturating_duration_since(Instant::now());
        process::poll_for(&mut fds, timeout).context(format_args!("watching container {id:?}"))?;
        if oom_watcher.is_some() && fds[1].revents != 0 {
            oom_watcher = oom_watcher.filter(OomWatch::consume);
            let kills = driver.oom_kills(path);
            // cgroup v1 also sends a notification when the cgroup is removed, which is not an OOM
            // event.
            if kills > last_oom_kills || container.record.running_init().is_some() {
                print_event(&Event::<()> {
                    kind: "oom",
                    id,
                    data: None,
                })?;
            }
            last_oom_kills = kills;
        }
        if fds[0].revents != 0 {
            return Ok(0);
        }
        if Instant::now() >= next_stats_time {
            next_stats_time += interval;
            if let Err(err) = print_stats(driver, path, &container) {
                context.log.warning(&err.message);
            }
        }
    }
}

fn print_stats(driver: &dyn Driver, path: &str, container: &Container) -> Result<u8, CliError> {
    let mut stats = driver.stats(path);
    if let Some(resctrl) = &container.record.resctrl {
        stats.intel_rdt = resctrl.stats();
    }
    print_event(&Event {
        kind: "stats",
        id: &container.record.id,
        data: Some(stats),
    })
}

fn print_event<T: Serialize>(event: &Event<'_, T>) -> Result<u8, CliError> {
    let text = serde_json::to_string(event).expect("an event is plain data");
    print(&format!("{text}\n"))
}

/// Parses a Go-style duration such as `5s`, `200ms` or `1m30s`.
fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let digits =
            rest.find(|character: char| !character.is_ascii_digit() && character != '.')?;
        let (number, after) = rest.split_at(digits);
        let letters = after
            .find(|character: char| character.is_ascii_digit() || character == '.')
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
        total = total.checked_add(part)?;
        rest = after;
    }
    (!text.is_empty()).then_some(total)
}

#[cfg(test)]
mod tests;
