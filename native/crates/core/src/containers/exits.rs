//! Handles messages from monitors and detects container exits. An exit is learned from a message or
//! from the exit record. If the monitor has died, the core kills the container itself.

use super::{Containers, KILL_TIMEOUT_MS, log_failure};
use crate::monitor::HEALTH_RESULTS_MAX;
use crate::records::{ExitRecord, Message};
use crate::store;
use crate::watcher::{MonitorEvent, Token};
use shoal_protocol::WithContext;
use shoal_protocol::calls::{Event, Exit, Health, HealthResult, HealthStatus, Status};
use shoal_runtime::sys::process;
use shoal_runtime::{cgroup, proc};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Exit code that is reported when the monitor was killed.
const UNKNOWN_EXIT_CODE: i32 = 137;

impl Containers {
    /// Handles a message from a monitor, or the closing of its connection.
    pub fn handle_monitor_event(self: &Arc<Self>, token: Token, event: MonitorEvent) {
        let id = self
            .lock()
            .iter()
            .find(|(_, entry)| entry.token == token)
            .map(|(id, _)| id.clone());
        let Some(id) = id else { return };
        match event {
            Some(Message::Exit { record, unwritten }) => {
                log_failure(unwritten.map_or(Ok(()), Err));
                self.exited(&id, token, record);
            }
            Some(Message::Oom) => self.events.send(&Event::Oom { container_id: id }),
            Some(Message::PauseExpired) => {
                self.events.send(&Event::PauseExpired { container_id: id })
            }
            Some(Message::Rotated) => self.compress_log(&id),
            Some(Message::Changed { status }) => {
                let mut table = self.lock();
                // The exit may already have been recorded.
                let entry = table.get_mut(&id).filter(|entry| entry.exit.is_none());
                if let Some(entry) = entry {
                    entry.status = status;
                }
            }
            // The container was starting when the previous core died.
            Some(Message::Started { started_at_ms }) => self.record_start(&id, started_at_ms),
            Some(Message::ExecExit { exec_id, exit }) => self.events.send(&Event::ExecExit {
                container_id: id,
                exec_id,
                exit,
            }),
            Some(Message::Health {
                status,
                failing_streak,
                result,
            }) => self.record_health(id, status, failing_streak, result),
            Some(_) => {}
            None => self.handle_monitor_disconnect(&id, token),
        }
    }

    /// Records a health check result, and sends an event if the status has changed.
    fn record_health(
        &self,
        id: String,
        status: HealthStatus,
        failing_streak: u32,
        result: Option<HealthResult>,
    ) {
        let mut table = self.lock();
        let Some(entry) = table.get_mut(&id) else {
            return;
        };
        let previous_health = entry.health.take();
        let previous_status = previous_health.as_ref().map(|health| health.status);
        let mut results = previous_health.map_or_else(Vec::new, |health| health.results);
        results.extend(result);
        results.drain(..results.len().saturating_sub(HEALTH_RESULTS_MAX));
        entry.health = Some(Health {
            status,
            failing_streak,
            results,
        });
        drop(table);
        // After the core adopts a container, the first report only repeats the current status and
        // is not a change.
        if previous_status.is_some_and(|previous_status| previous_status != status) {
            self.events.send(&Event::Health {
                container_id: id,
                status,
            });
        }
    }

    /// Records an exit and sends the event, unless the exit is already recorded.
    pub(super) fn exited(&self, id: &str, token: Token, record: ExitRecord) {
        let mut table = self.lock();
        let Some(entry) = table
            .get_mut(id)
            .filter(|entry| entry.token == token && entry.exit.is_none())
        else {
            return;
        };
        entry.status = Status::Stopped;
        entry.pid = 0;
        entry.started_at_ms = record.started_at_ms.or(entry.started_at_ms);
        entry.exit = Some(record.exit.clone());
        drop(table);
        if let lost @ 1.. = record.lost_log_records {
            eprintln!("shoal-core: {lost} log lines of container {id} were not written or sent");
        }
        self.changed.notify_all();
        self.events.send(&Event::Exit {
            container_id: id.to_owned(),
            exit: record.exit,
        });
    }

    /// Handles a closed monitor connection. If the monitor was killed before it recorded an exit,
    /// the core kills the container.
    fn handle_monitor_disconnect(self: &Arc<Self>, id: &str, token: Token) {
        let already_handled = self.lock().get(id).is_none_or(|entry| entry.exit.is_some());
        if already_handled {
            return;
        }
        if let Some(record) = store::read_exit(&self.store.container(id)) {
            self.exited(id, token, record);
            return;
        }
        let (this, name) = (Arc::clone(self), id.to_owned());
        let spawned = std::thread::Builder::new()
            .name("takeover".into())
            .spawn(move || this.kill_unmonitored(&name, token));
        if spawned.is_err() {
            self.kill_unmonitored(id, token);
        }
    }

    /// Kills a container whose monitor has died. Only the monitor could read the exit code, so it
    /// is reported as unknown.
    pub(super) fn kill_unmonitored(&self, id: &str, token: Token) {
        let Ok((pid, pid_start_time, cgroup)) = self.with_entry(id, |entry| {
            (entry.pid, entry.pid_start_time, entry.cgroup.clone())
        }) else {
            return;
        };
        self.kill_orphan(pid, pid_start_time, &cgroup);
        // The counter includes only the kernel's OOM kills, not the SIGKILL sent above.
        let record = unknown_exit(self.driver.oom_kills(&cgroup) > 0);
        // Report the exit even if the record cannot be written. After a restart, the core finds the
        // container without a monitor and repeats this step.
        let written = store::write_exit(&self.store.container(id), &record);
        log_failure(written.context(format_args!("writing the exit record of container {id}")));
        self.exited(id, token, record);
    }

    fn kill_orphan(&self, pid: i32, pid_start_time: u64, cgroup: &str) {
        let deadline = Instant::now() + Duration::from_millis(KILL_TIMEOUT_MS);
        // Thaw first, because frozen processes cannot be killed. The loop below also handles a
        // cgroup that is missing or cannot be thawed.
        drop(self.driver.thaw(cgroup));
        while Instant::now() < deadline {
            let alive = pid > 0 && proc::is_alive(pid, pid_start_time);
            if alive {
                // Ignore errors: the process may have just exited.
                drop(process::signal(pid, libc::SIGKILL));
            }
            cgroup::signal_all(self.driver.as_ref(), cgroup, libc::SIGKILL);
            if !alive && self.driver.pids(cgroup).is_empty() {
                return;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

/// The exit record of a container whose monitor was killed.
fn unknown_exit(oom_killed: bool) -> ExitRecord {
    ExitRecord {
        exit: Exit {
            exit_code: UNKNOWN_EXIT_CODE,
            exit_code_known: false,
            signal: None,
            oom_killed,
            finished_at_ms: process::now_ms(),
            lease_expired: false,
            at_memory_limit: None,
        },
        started_at_ms: None,
        lost_log_records: 0,
    }
}
