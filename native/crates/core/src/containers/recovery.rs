//! Recovery at core startup: rolls back incomplete creations, finishes deletions and adopts
//! existing containers.

use super::{Containers, Entry, Phase, log_failure, receive};
use crate::records::{self, Command, Message, State};
use crate::store;
use shoal_protocol::Failure;
use shoal_protocol::calls::{Create, Status};
use shoal_runtime::proc;
use std::os::fd::OwnedFd;
use std::sync::Arc;

impl Containers {
    /// Recovers the state left by the previous core. Call it before serving requests.
    pub fn recover(self: &Arc<Self>) -> Result<(), Failure> {
        let names = |prefix: &str| -> Result<Vec<String>, Failure> {
            let mut names = self.store.names()?;
            names.retain(|name| name.starts_with(prefix));
            Ok(names)
        };
        // The order matters: a prewarmed sandbox from an older version can still turn into a
        // creation in progress.
        for prefix in [records::PARKED, records::CREATING] {
            for name in names(prefix)? {
                let path = self.store.root.join(name);
                // A failed rollback blocks only its own ID, and is retried when that ID is next
                // used.
                log_failure(self.store.roll_back(self.driver.as_ref(), &path));
            }
        }
        for name in names(records::DELETING)? {
            for path in store::leftover_paths(&self.store.root.join(name)) {
                // Ignore errors: the removal is retried at the next startup.
                drop(crate::cleanup::remove(&path));
            }
        }
        // List the directory again, because a creation may have been committed while the rollback
        // waited for it.
        for id in names("")?.iter().filter(|name| !name.starts_with('.')) {
            log_failure(self.adopt(id));
        }
        Ok(())
    }

    fn adopt(self: &Arc<Self>, id: &str) -> Result<(), Failure> {
        let dir = self.store.container(id);
        let (Some(create), Some(state)) = (
            store::read::<Create>(&dir, records::CREATE_FILE),
            store::read::<State>(&dir, records::STATE_FILE),
        ) else {
            return Err(Failure::system(
                format!("adopting {}", dir.display()),
                "its state files are not readable; check the disk, then remove the directory",
            ));
        };
        let exit = store::read_exit(&dir);
        let same_boot = proc::boot_id().is_ok_and(|boot| boot == state.boot_id);
        let token = self.watcher.token();
        let mut entry = Entry::new(&create.rootfs, create.spec.linux.cgroups_path);
        (entry.phase, entry.token) = (Phase::Ready, token);
        (entry.pid_start_time, entry.created_at_ms) = (state.pid_start_time, state.created_at_ms);
        if let Some(record) = exit {
            entry.status = Status::Stopped;
            (entry.started_at_ms, entry.exit) = (record.started_at_ms, Some(record.exit));
        } else if same_boot {
            entry.pid = state.pid;
        }
        let stopped = entry.exit.is_some();
        self.lock().insert(id.to_owned(), entry);
        if stopped {
            return Ok(());
        }
        let subscribed = if same_boot { self.subscribe(id) } else { None };
        match subscribed {
            Some((monitor, status, started_at_ms)) => {
                if let Some(entry) = self.lock().get_mut(id) {
                    (entry.status, entry.started_at_ms) = (status, started_at_ms);
                }
                self.watch_monitor(id, token, monitor)
            }
            // The container has exited in the meantime, or its monitor has died.
            None => {
                match store::read_exit(&dir) {
                    Some(record) => self.exited(id, token, record),
                    None => self.kill_unmonitored(id, token),
                }
                Ok(())
            }
        }
    }

    fn subscribe(&self, id: &str) -> Option<(OwnedFd, Status, Option<u64>)> {
        let monitor = self.send(id, &Command::Subscribe, &[]).ok()?;
        match receive(&monitor).ok()? {
            Message::Status {
                status,
                started_at_ms,
            } => Some((monitor, status, started_at_ms)),
            _ => None,
        }
    }
}
