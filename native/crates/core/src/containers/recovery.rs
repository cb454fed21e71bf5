//! Recovery at the core's start: rolls creations back, finishes deletions, adopts containers.

use super::{Containers, Entry, Phase, complain, receive};
use crate::records::{self, Command, Message, State};
use crate::store;
use shoal_protocol::Failure;
use shoal_protocol::calls::{Create, Status};
use shoal_runtime::proc;
use std::os::fd::OwnedFd;
use std::sync::Arc;

impl Containers {
    /// Finds what an earlier core left: rolls back creations, finishes deletions, adopts containers. Before anything is served.
    pub fn recover(self: &Arc<Self>) -> Result<(), Failure> {
        let names = |prefix: &str| -> Result<Vec<String>, Failure> {
            let mut names = self.store.names()?;
            names.retain(|name| name.starts_with(prefix));
            Ok(names)
        };
        // In this order: a prewarmed sandbox of a former version may still become a creation.
        for prefix in [records::PARKED, records::CREATING] {
            for name in names(prefix)? {
                let path = self.store.root.join(name);
                // One that resists blocks its own id only, and is tried again when that is asked for.
                complain(self.store.roll_back(self.driver.as_ref(), &path));
            }
        }
        for name in names(records::DELETING)? {
            for path in store::remains(&self.store.root.join(name)) {
                // Leftovers are tried again at the next start.
                drop(crate::cleanup::remove(&path));
            }
        }
        // Read anew: a creation may have been committed while it was waited for.
        for id in names("")?.iter().filter(|name| !name.starts_with('.')) {
            complain(self.adopt(id));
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
                "its records are not readable; look at the disk, then remove the directory",
            ));
        };
        let exit = store::read_exit(&dir);
        let same_boot = proc::boot_id().is_ok_and(|boot| boot == state.boot_id);
        let token = self.watcher.token();
        let mut entry = Entry::new(&create.rootfs, create.spec.linux.cgroups_path);
        (entry.phase, entry.token) = (Phase::Here, token);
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
            // Ended meanwhile, or the monitor is dead.
            None => {
                match store::read_exit(&dir) {
                    Some(record) => self.exited(id, token, record),
                    None => self.take_over(id, token),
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
