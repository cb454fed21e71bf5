//! A cache of open handles to the node's sandboxes.

use crate::error::SandboxError;
use crate::named_netns::{self, NamedNetns, NamedNetnsDir};
use std::collections::HashMap;
use std::io;
use std::path::Path;

/// All sandboxes that are pinned in one directory.
pub struct Sandboxes {
    netns_dir: NamedNetnsDir,
    open: HashMap<String, NamedNetns>,
}

impl Sandboxes {
    /// Adopts the sandboxes that are pinned in the directory.
    pub fn new(directory: &Path) -> io::Result<Self> {
        Ok(Self {
            netns_dir: NamedNetnsDir::prepare(directory)?,
            open: HashMap::new(),
        })
    }

    /// Returns the sorted names of all sandboxes.
    pub fn names(&self) -> io::Result<Vec<String>> {
        self.netns_dir.names()
    }

    /// Returns a sandbox, or `None` if it does not exist. It is reopened if its name now refers to
    /// a different namespace.
    pub fn get(&mut self, name: &str) -> io::Result<Option<&mut NamedNetns>> {
        if !named_netns::is_valid_name(name) {
            return Ok(None);
        }
        let inode = self.netns_dir.inode(name)?;
        if self
            .open
            .get(name)
            .is_some_and(|sandbox| Some(sandbox.inode) != inode)
        {
            self.open.remove(name);
        }
        if !self.open.contains_key(name)
            && let Some(opened) = self.netns_dir.open(name)?
        {
            self.open.insert(name.to_owned(), opened);
        }
        Ok(self.open.get_mut(name))
    }

    /// Returns a sandbox, or an error if it does not exist.
    pub fn require(&mut self, name: &str) -> Result<&mut NamedNetns, SandboxError> {
        self.get(name)?
            .ok_or_else(|| SandboxError::Missing("there is no such sandbox; add it first".into()))
    }

    pub fn add(&mut self, name: &str) -> io::Result<()> {
        if self.get(name)?.is_none() {
            self.netns_dir.create(name)?;
        }
        Ok(())
    }

    /// Closes and unpins a sandbox. Also removes a leftover file that has no namespace mounted on
    /// it.
    pub fn remove(&mut self, name: &str) -> io::Result<()> {
        self.open.remove(name);
        self.netns_dir.remove(name)
    }
}
