//! The DNS resolver that containers query at 127.0.0.11:53. This module manages its tables and
//! sockets from any thread, and a single server thread answers the queries.

pub mod packet;
mod server;
mod sockets;
mod state_file;
mod upstream;
pub mod zones;

use crate::ContainerNetns;
use crate::namespace;
use serde::Deserialize;
use serde_json::Value;
use server::{Command, Server};
use shoal_protocol::{Failure, WithContext};
use state_file::StateFile;
use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use zones::{ClientMessage, ZoneMessage, Zones};

/// The body of a `resolver` call.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Update {
    zones: Vec<ZoneMessage>,
    clients: Vec<ClientMessage>,
    remove_zones: Vec<String>,
    remove_clients: Vec<String>,
}

/// The resolver's tables, open sockets and server thread.
pub struct Resolver {
    tables: Arc<Mutex<Zones>>,
    state_file: StateFile,
    server: Server,
    /// The inode of the namespace that each container's sockets are in. This lock also serializes
    /// saving the tables.
    listening: Mutex<HashMap<String, u64>>,
    container_netns: Arc<ContainerNetns>,
}

impl Resolver {
    /// Loads the saved tables, starts the server thread, and listens in every client container that
    /// is running.
    pub fn new(state_dir: &Path, container_netns: Arc<ContainerNetns>) -> Result<Self, Failure> {
        let path_text = state_dir.display();
        let state_file = StateFile::new(state_dir).context(format_args!(
            "preparing the resolver's directory {path_text}"
        ))?;
        let tables = state_file
            .load()
            .context(format_args!("reading the resolver's tables in {path_text}"))?;
        let ids: Vec<String> = tables
            .clients()
            .map(|client| client.container_id.clone())
            .collect();
        let tables = Arc::new(Mutex::new(tables));
        let server = Server::start(Arc::clone(&tables)).context("starting the resolver")?;
        let resolver = Self {
            tables,
            state_file,
            server,
            listening: Mutex::new(HashMap::new()),
            container_netns,
        };
        for id in ids {
            resolver.container_started(&id);
        }
        Ok(resolver)
    }

    /// Applies upserts, then removals. It continues after an invalid value and returns the first
    /// error.
    pub fn update(&self, body: &Value) -> Result<(), Failure> {
        let update = Update::deserialize(body)
            .map_err(|error| Failure::invalid("reading a resolver update", error.to_string()))?;
        let mut failures: Vec<Failure> = Vec::new();
        let mut listening = lock(&self.listening);
        let ids: Vec<String> = update
            .clients
            .iter()
            .map(|client| client.container_id.clone())
            .collect();
        {
            let mut tables = lock(&self.tables);
            for zone in update.zones {
                let operation = format!(
                    "updating the names of network {:?} ({})",
                    zone.network_name, zone.network_id
                );
                failures.extend(report_upsert(&operation, tables.put_zone(zone)));
            }
            for client in update.clients {
                let operation = format!("updating DNS client {}", client.container_id);
                failures.extend(report_upsert(&operation, tables.put_client(client)));
            }
            for id in &update.remove_zones {
                tables.remove_zone(id);
            }
            for id in &update.remove_clients {
                tables.remove_client(id);
            }
        }
        for id in &update.remove_clients {
            self.close(&mut listening, id);
        }
        failures.extend(self.save().err());
        for id in ids {
            failures.extend(self.listen(&mut listening, &id).err());
        }
        let other_count = failures.len().saturating_sub(1);
        match failures.into_iter().next() {
            None => Ok(()),
            Some(first) if other_count == 0 => Err(first),
            Some(first) => Err(Failure {
                message: format!("{} (and {other_count} more failures)", first.message),
                ..first
            }),
        }
    }

    /// Starts listening in a container if it is a client. After a failure, the next update that
    /// names the container retries and returns the error.
    pub fn container_started(&self, id: &str) {
        let mut listening = lock(&self.listening);
        if let Err(failure) = self.listen(&mut listening, id) {
            eprintln!(
                "shoal-core: resolver: {failure}; will retry when the client is next updated"
            );
        }
    }

    /// Closes a container's sockets and removes it as a client.
    pub fn container_removed(&self, id: &str) {
        let mut listening = lock(&self.listening);
        self.close(&mut listening, id);
        if lock(&self.tables).remove_client(id)
            && let Err(failure) = self.save()
        {
            eprintln!(
                "shoal-core: resolver: {failure}; the removal of container {id} will be saved with the next change"
            );
        }
    }

    /// Opens the sockets in the container's current namespace, unless they are already open there.
    fn listen(&self, listening: &mut HashMap<String, u64>, id: &str) -> Result<(), Failure> {
        if !lock(&self.tables).has_client(id) {
            return Ok(());
        }
        let Some(path) = (self.container_netns)(id) else {
            return Ok(());
        };
        let operation = format!("listening at {} for container {id}", sockets::ADDRESS);
        let namespace = match namespace::open(&path) {
            // The container exited after its path was looked up. Its exit is reported elsewhere.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH)) => {
                return Ok(());
            }
            other => File::from(other.context(&operation)?),
        };
        let inode = namespace.metadata().context(&operation)?.ino();
        if listening.get(id) == Some(&inode) {
            return Ok(());
        }
        let namespace = namespace.into();
        let (udp, tcp) = sockets::listen(&namespace).context(&operation)?;
        self.server
            .send(Command::Open(id.to_owned(), namespace, udp, tcp));
        listening.insert(id.to_owned(), inode);
        Ok(())
    }

    fn close(&self, listening: &mut HashMap<String, u64>, id: &str) {
        if listening.remove(id).is_some() {
            self.server.send(Command::Close(id.to_owned()));
        }
    }

    /// Saves the tables. The caller must hold `listening`, so that older tables never overwrite
    /// newer ones.
    fn save(&self) -> Result<(), Failure> {
        let bytes = StateFile::encode(&lock(&self.tables));
        self.state_file
            .write(&bytes)
            .context("saving the resolver's tables")
    }
}

/// Makes DNS lookups in the network namespace at `path` wait, rather than fail, while no core is
/// running. This is needed for containers started by the first release, which did not set it up.
/// The caller's own namespace is skipped, and a missing namespace is not an error.
pub fn hold_lookups(path: &Path) -> Result<(), Failure> {
    let operation = format!("holding name lookups in {}", path.display());
    let namespace = match namespace::open(path) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH)) => {
            return Ok(());
        }
        other => File::from(other.context(&operation)?),
    };
    let own_namespace = std::fs::metadata("/proc/self/ns/net").context(&operation)?;
    if namespace.metadata().context(&operation)?.ino() == own_namespace.ino() {
        return Ok(());
    }
    sockets::hold(&namespace.into()).context(&operation)
}

/// Logs the entries that an upsert skipped, or returns the failure if it was rejected entirely.
fn report_upsert(operation: &str, outcome: Result<Vec<String>, String>) -> Option<Failure> {
    match outcome {
        Ok(skipped) => {
            for reason in skipped {
                eprintln!("shoal-core: resolver: {operation}: skipped: {reason}");
            }
            None
        }
        Err(message) => Some(Failure::invalid(operation, message)),
    }
}

/// Locks a mutex, ignoring poisoning. The tables are consistent after every statement, so a panic
/// cannot corrupt them.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shared_fixture_is_parsed_completely() {
        let text = include_str!("../../../../testdata/requests.json");
        let frames: Vec<serde_json::Value> = serde_json::from_str(text).expect("fixture");
        let frame = frames
            .iter()
            .find(|frame| frame["call"] == "resolver")
            .expect("frame");
        let update = Update::deserialize(frame).expect("update");
        let written = serde_json::json!({
            "id": frame["id"],
            "call": "resolver",
            "zones": update.zones,
            "clients": update.clients,
            "removeZones": update.remove_zones,
            "removeClients": update.remove_clients,
        });
        assert_eq!(&written, frame);
    }
}
