//! Persists the resolver's tables, so that a restarted core can answer queries before the daemon
//! resends them.

use super::zones::{ClientMessage, ZoneMessage, Zones};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const FILE: &str = "resolver.json";
const VERSION: u32 = 1;

/// The file that stores the tables.
pub struct StateFile {
    directory: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Tables<Zone, Client> {
    version: u32,
    zones: Vec<Zone>,
    clients: Vec<Client>,
}

impl StateFile {
    pub fn new(directory: &Path) -> io::Result<Self> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        Ok(Self {
            directory: directory.to_owned(),
        })
    }

    /// Loads the saved tables. An unreadable file is renamed and reported on stderr; the agent
    /// later resends its contents.
    pub fn load(&self) -> io::Result<Zones> {
        let path = self.directory.join(FILE);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Zones::default());
            }
            Err(error) => return Err(error),
        };
        match decode(&bytes) {
            Ok(zones) => Ok(zones),
            Err(reason) => {
                let backup_path = self.directory.join(format!("{FILE}.unreadable"));
                fs::rename(&path, &backup_path)?;
                eprintln!(
                    "shoal-core: resolver: {} is unreadable ({reason}); it was renamed to {}, and the agent will resend the names",
                    path.display(),
                    backup_path.display()
                );
                Ok(Zones::default())
            }
        }
    }

    /// Serializes the tables.
    pub fn encode(tables: &Zones) -> Vec<u8> {
        let written = Tables {
            version: VERSION,
            zones: tables.zones().collect(),
            clients: tables.clients().collect(),
        };
        serde_json::to_vec(&written).expect("tables are strings and numbers")
    }

    /// Replaces the file atomically. It is not synced, because a power loss also ends the
    /// containers that it describes.
    pub fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let temp_path = self.directory.join(format!("{FILE}.new"));
        fs::write(&temp_path, bytes)?;
        fs::rename(&temp_path, self.directory.join(FILE))
    }
}

fn decode(bytes: &[u8]) -> Result<Zones, String> {
    let saved: Tables<ZoneMessage, ClientMessage> =
        serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if saved.version != VERSION {
        return Err(format!(
            "unsupported version {}, expected {VERSION}",
            saved.version
        ));
    }
    let mut tables = Zones::default();
    for zone in saved.zones {
        tables.put_zone(zone)?;
    }
    for client in saved.clients {
        tables.put_client(client)?;
    }
    Ok(tables)
}
