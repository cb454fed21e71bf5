//! The resolver that containers ask at port 53 of 127.0.0.11: tables and sockets are managed here by any thread, questions are answered by one thread.

pub mod packet;
mod poll;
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
use shoal_protocol::{Doing, Failure};
use state_file::StateFile;
use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use zones::{ClientMessage, ZoneMessage, Zones};

/// Body of a `resolver` call.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Update {
    zones: Vec<ZoneMessage>,
    clients: Vec<ClientMessage>,
    remove_zones: Vec<String>,
    remove_clients: Vec<String>,
}

/// Tables, the sockets that are open, and the thread that answers.
pub struct Resolver {
    directory: Arc<Mutex<Zones>>,
    state_file: StateFile,
    server: Server,
    /// Container to the inode of the namespace that its sockets are in. Also the lock under which tables are saved.
    listening: Mutex<HashMap<String, u64>>,
    container_netns: Arc<ContainerNetns>,
}

impl Resolver {
    /// Reads the saved tables, starts the answering thread, and listens for the clients whose containers are there.
    pub fn new(state_dir: &Path, container_netns: Arc<ContainerNetns>) -> Result<Self, Failure> {
        let shown = state_dir.display();
        let state_file = StateFile::new(state_dir)
            .doing(format_args!("preparing the resolver's directory {shown}"))?;
        let directory = state_file
            .load()
            .doing(format_args!("reading the resolver's tables in {shown}"))?;
        let ids: Vec<String> = directory
            .clients()
            .map(|client| client.container_id.clone())
            .collect();
        let directory = Arc::new(Mutex::new(directory));
        let server = Server::start(Arc::clone(&directory)).doing("starting the resolver")?;
        let resolver = Self {
            directory,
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

    /// Applies one call: upserts, then removals. Goes on after a wrong value and tells the first.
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
            let mut directory = lock(&self.directory);
            for zone in update.zones {
                let doing = format!(
                    "putting names of network {:?} ({})",
                    zone.network_name, zone.network_id
                );
                failures.extend(put(&doing, directory.put_zone(zone)));
            }
            for client in update.clients {
                let doing = format!("putting DNS client {}", client.container_id);
                failures.extend(put(&doing, directory.put_client(client)));
            }
            for id in &update.remove_zones {
                directory.remove_zone(id);
            }
            for id in &update.remove_clients {
                directory.remove_client(id);
            }
        }
        for id in &update.remove_clients {
            self.close(&mut listening, id);
        }
        failures.extend(self.save().err());
        for id in ids {
            failures.extend(self.listen(&mut listening, &id).err());
        }
        let more = failures.len().saturating_sub(1);
        match failures.into_iter().next() {
            None => Ok(()),
            Some(first) if more == 0 => Err(first),
            Some(first) => Err(Failure {
                message: format!("{} (and {more} more failures)", first.message),
                ..first
            }),
        }
    }

    /// Listens for a container when it is a client; the failure is told by the next update that names it.
    pub fn container_started(&self, id: &str) {
        let mut listening = lock(&self.listening);
        if let Err(failure) = self.listen(&mut listening, id) {
            eprintln!("shoal-core: resolver: {failure}; tried again when the client is put again");
        }
    }

    /// Closes a container's sockets and forgets it as a client.
    pub fn container_removed(&self, id: &str) {
        let mut listening = lock(&self.listening);
        self.close(&mut listening, id);
        if lock(&self.directory).remove_client(id)
            && let Err(failure) = self.save()
        {
            eprintln!(
                "shoal-core: resolver: {failure}; container {id} is forgotten again at the next change"
            );
        }
    }

    /// Opens the sockets in the namespace that the container has now, unless they are open there.
    fn listen(&self, listening: &mut HashMap<String, u64>, id: &str) -> Result<(), Failure> {
        if !lock(&self.directory).has_client(id) {
            return Ok(());
        }
        let Some(path) = (self.container_netns)(id) else {
            return Ok(());
        };
        let doing = format!("listening at {} for container {id}", sockets::ADDRESS);
        let namespace = match namespace::open(&path) {
            // It ended between the two looks; whoever runs it will say so.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH)) => {
                return Ok(());
            }
            other => File::from(other.doing(&doing)?),
        };
        let inode = namespace.metadata().doing(&doing)?.ino();
        if listening.get(id) == Some(&inode) {
            return Ok(());
        }
        let namespace = namespace.into();
        let (udp, tcp) = sockets::listen(&namespace).doing(&doing)?;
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

    /// The caller holds `listening`, so that an older table never overwrites a newer one.
    fn save(&self) -> Result<(), Failure> {
        let bytes = StateFile::encode(&lock(&self.directory));
        self.state_file
            .write(&bytes)
            .doing("saving the resolver's tables")
    }
}

/// Lets lookups in the network namespace at `path` wait instead of fail while no core runs. Cores of the first release did not see to that.
/// The caller's own namespace is left alone, and one that is gone is no failure.
pub fn hold_lookups(path: &Path) -> Result<(), Failure> {
    let doing = format!("holding name lookups in {}", path.display());
    let namespace = match namespace::open(path) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH)) => {
            return Ok(());
        }
        other => File::from(other.doing(&doing)?),
    };
    let own = std::fs::metadata("/proc/self/ns/net").doing(&doing)?;
    if namespace.metadata().doing(&doing)?.ino() == own.ino() {
        return Ok(());
    }
    sockets::hold(&namespace.into()).doing(&doing)
}

/// Tells what was left out, and gives the failure when nothing was put.
fn put(doing: &str, outcome: Result<Vec<String>, String>) -> Option<Failure> {
    match outcome {
        Ok(left_out) => {
            for why in left_out {
                eprintln!("shoal-core: resolver: {doing}: left out: {why}");
            }
            None
        }
        Err(message) => Some(Failure::invalid(doing, message)),
    }
}

/// Locks; tables are whole between any two statements, so one that a panic left is as good.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shared_fixture_is_read_whole() {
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
