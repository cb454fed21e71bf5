//! Schedules a container's health checks and derives its health status, following Docker's rules.
//! The monitor runs the checks, so they continue while shoald or the core is down.

use super::Monitor;
use crate::process_limit::is_node_exhausted;
use crate::records::Message;
use crate::validate::health_command;
use shoal_protocol::Failure;
use shoal_protocol::calls::{HealthResult, HealthStatus, Healthcheck, Status};
use shoal_protocol::oci::Process;
use shoal_runtime::sys::process;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Docker's defaults, in milliseconds.
const INTERVAL_MS: u64 = 30_000;
const TIMEOUT_MS: u64 = 30_000;
const START_INTERVAL_MS: u64 = 5_000;
const RETRIES: u32 = 3;
/// The number of recent results to keep.
pub const RESULTS_MAX: usize = 5;
/// Exit code that is reported for a check that could not be finished.
const UNFINISHED_EXIT_CODE: i32 = -1;
const NOT_COUNTED: &str = "This failure is not counted, because the node has no free process IDs";

/// The health check of one container.
pub(super) struct Health {
    process: Process,
    interval: Duration,
    timeout: Duration,
    start_period: Duration,
    start_interval: Duration,
    retries: u32,
    /// When the container process started.
    started_at: Option<Instant>,
    status: HealthStatus,
    failing_streak: u32,
    results: VecDeque<HealthResult>,
    state: CheckState,
}

/// The scheduling state of the health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CheckState {
    /// Not started yet, or suspended while the container is paused.
    Off,
    Waiting {
        until: Instant,
    },
    /// A check is running and is killed at `until`. `timed_out` is set once it has been killed.
    InProgress {
        until: Instant,
        timed_out: bool,
    },
    /// A check was running when the container was paused. Its result is ignored.
    Canceled,
}

impl Health {
    /// Creates the health check for a container whose main process is `program`. Returns `None` if
    /// the check is disabled. Checks start when `begin` is called.
    pub(super) fn new(check: &Healthcheck, program: &Process) -> Result<Option<Self>, Failure> {
        let Some(args) = health_command(check)? else {
            return Ok(None);
        };
        let or_default = |configured: u64, default_ms: u64| {
            Duration::from_millis(if configured == 0 {
                default_ms
            } else {
                configured
            })
        };
        Ok(Some(Self {
            process: Process {
                terminal: false,
                console_size: None,
                args,
                ..program.clone()
            },
            interval: or_default(check.interval_ms, INTERVAL_MS),
            timeout: or_default(check.timeout_ms, TIMEOUT_MS),
            start_period: Duration::from_millis(check.start_period_ms),
            start_interval: or_default(check.start_interval_ms, START_INTERVAL_MS),
            retries: if check.retries == 0 {
                RETRIES
            } else {
                check.retries
            },
            started_at: None,
            status: HealthStatus::Starting,
            failing_streak: 0,
            results: VecDeque::new(),
            state: CheckState::Off,
        }))
    }

    /// Schedules the first check. Called when the container process starts.
    pub(super) fn begin(&mut self, now: Instant) {
        self.started_at = Some(now);
        self.schedule_next(now);
    }

    /// Suspends checks while the container is paused.
    pub(super) fn suspend(&mut self) {
        self.state = match self.state {
            CheckState::InProgress { .. } | CheckState::Canceled => CheckState::Canceled,
            CheckState::Off | CheckState::Waiting { .. } => CheckState::Off,
        };
    }

    /// Resumes checks after the container is unpaused.
    pub(super) fn resume(&mut self, now: Instant) {
        if self.state == CheckState::Off {
            self.schedule_next(now);
        }
    }

    /// Returns when the next check is due, or when the running check times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.state {
            CheckState::Waiting { until }
            | CheckState::InProgress {
                until,
                timed_out: false,
            } => Some(until),
            CheckState::Off
            | CheckState::Canceled
            | CheckState::InProgress {
                timed_out: true, ..
            } => None,
        }
    }

    fn schedule_next(&mut self, now: Instant) {
        self.state = CheckState::Waiting {
            until: now + self.next_delay(now),
        };
    }

    /// Returns the delay before the next check. While the container is starting, this is the start
    /// interval, capped at the end of the start period.
    fn next_delay(&self, now: Instant) -> Duration {
        let elapsed = self
            .started_at
            .map_or(Duration::ZERO, |started_at| now - started_at);
        let remaining = self.start_period.saturating_sub(elapsed);
        if remaining.is_zero() || self.status != HealthStatus::Starting {
            return self.interval;
        }
        self.start_interval.min(remaining)
    }

    /// Records a result and updates the status. `container_age` is how long the container had been
    /// running when the check started.
    fn record(&mut self, result: HealthResult, container_age: Duration) {
        let healthy = result.exit_code == 0;
        self.log(result);
        if healthy {
            (self.failing_streak, self.status) = (0, HealthStatus::Healthy);
            return;
        }
        // Failures during the start period do not count while the container is still starting.
        if self.status == HealthStatus::Starting && container_age < self.start_period {
            return;
        }
        self.failing_streak = self.failing_streak.saturating_add(1);
        if self.failing_streak >= self.retries {
            self.status = HealthStatus::Unhealthy;
        }
    }

    fn log(&mut self, result: HealthResult) {
        if self.results.len() >= RESULTS_MAX {
            self.results.pop_front();
        }
        self.results.push_back(result);
    }

    fn message(&self, result: Option<&HealthResult>) -> Message {
        Message::Health {
            status: self.status,
            failing_streak: self.failing_streak,
            result: result.cloned(),
        }
    }

    /// Returns the messages that bring a new subscriber up to date.
    pub(super) fn messages(&self) -> Vec<Message> {
        if self.results.is_empty() {
            return vec![self.message(None)];
        }
        let results = self.results.iter();
        results.map(|result| self.message(Some(result))).collect()
    }
}

impl Monitor {
    /// Starts a check that is due, or kills one that has timed out.
    pub(super) fn check_health(&mut self) {
        let now = Instant::now();
        let Some(health) = &mut self.health else {
            return;
        };
        match health.state {
            CheckState::Waiting { until } if now >= until => {
                health.state = CheckState::InProgress {
                    until: now + health.timeout,
                    timed_out: false,
                };
                let process = health.process.clone();
                let started_at_ms = process::now_ms();
                if let Err(failure) = self.begin_probe(&process) {
                    self.handle_probe_exit(started_at_ms, Err(failure));
                }
            }
            CheckState::InProgress {
                until,
                timed_out: false,
            } if now >= until => {
                health.state = CheckState::InProgress {
                    until,
                    timed_out: true,
                };
                self.kill_probe();
            }
            _ => {}
        }
    }

    /// Records the result of a check: its exit code and output, or the error that prevented it from
    /// starting.
    pub(super) fn handle_probe_exit(
        &mut self,
        started_at_ms: u64,
        result: Result<(i32, String), Failure>,
    ) {
        let now = Instant::now();
        let Some(health) = &mut self.health else {
            return;
        };
        let previous_state = std::mem::replace(&mut health.state, CheckState::Off);
        if self.status == Status::Running {
            health.schedule_next(now);
        }
        if previous_state == CheckState::Canceled {
            return;
        }
        let (exit_code, output) = match result {
            Ok((_, output))
                if matches!(
                    previous_state,
                    CheckState::InProgress {
                        timed_out: true,
                        ..
                    }
                ) =>
            {
                let limit = format_go_duration(health.timeout);
                let text = if output.is_empty() {
                    format!("Health check exceeded timeout ({limit})")
                } else {
                    format!("Health check exceeded timeout ({limit}): {output}")
                };
                (UNFINISHED_EXIT_CODE, text)
            }
            Ok(outcome) => outcome,
            Err(failure) => (UNFINISHED_EXIT_CODE, failure.to_string()),
        };
        let ended_at_ms = process::now_ms();
        let result = HealthResult {
            started_at_ms,
            ended_at_ms,
            exit_code,
            output,
        };
        let check_duration = Duration::from_millis(ended_at_ms.saturating_sub(started_at_ms));
        let container_age = health.started_at.map_or(Duration::ZERO, |started_at| {
            (now - started_at).saturating_sub(check_duration)
        });
        // A check that lacks a process ID says nothing about the container, and no replacement could
        // start on this node.
        if exit_code != 0 && is_node_exhausted(&self.container.cgroup) {
            let output = format!("{NOT_COUNTED}: {}", result.output);
            health.log(HealthResult { output, ..result });
        } else {
            health.record(result, container_age);
        }
        let message = health.message(health.results.back());
        self.broadcast(&message);
    }
}

/// Formats a duration as Go does, for example `1m30s` or `500ms`.
fn format_go_duration(duration: Duration) -> String {
    let ms = duration.as_millis();
    if ms < 1000 {
        return format!("{ms}ms");
    }
    let (hours, minutes, rest) = (ms / 3_600_000, ms / 60_000 % 60, ms % 60_000);
    let mut seconds = format!("{}", rest / 1000);
    if rest % 1000 != 0 {
        let digits = format!(".{:03}", rest % 1000);
        seconds.push_str(digits.trim_end_matches('0'));
    }
    match (hours, minutes) {
        (0, 0) => format!("{seconds}s"),
        (0, _) => format!("{minutes}m{seconds}s"),
        _ => format!("{hours}h{minutes}m{seconds}s"),
    }
}
