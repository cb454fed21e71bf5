//! One pass over the source. It reads only the files whose ctime has changed, and sends only the
//! blocks that the target does not have.

use crate::blocks::{Blocks, Hasher, shift_for};
use crate::clones::Clones;
use crate::error::Context;
use crate::frames::Frame;
use crate::metadata::Metadata;
use crate::outbox::Outbox;
use crate::plan::{Plan, plan};
use crate::root::{Handle, Root, has_vanished};
use crate::tree::{self, Kind, Node, Stamp, Tree};
use crate::writeback::Writeback;
use rustix::fs::{FileType, OFlags};
use std::fs::File;
use std::io;
use std::mem::{replace, take};
use std::time::{Duration, SystemTime};

#[derive(Clone, Copy)]
pub struct Pass<'a> {
    pub root: &'a Root,
    pub outbox: &'a Outbox,
    pub hasher: Hasher<'a>,
    pub writeback: Writeback,
    pub recent: Duration,
    /// True if files may change meanwhile. Any other pass fails if it notices that.
    pub is_live: bool,
}

/// A regular file whose content has yet to be compared.
pub struct ChangedFile {
    path: Box<[u8]>,
    file: File,
    size: u64,
    known: Blocks,
    stamp: Stamp,
    metadata: Metadata,
}

impl Pass<'_> {
    /// Takes what the target has, and returns what it will have. The files that were cloned are
    /// returned too, and the caller must send them.
    pub fn run(
        &self,
        mut copy: Tree,
        mut clones: Option<&mut Clones<'_>>,
    ) -> io::Result<(Tree, Vec<ChangedFile>)> {
        if !self.is_live {
            self.writeback.update_times(self.root)?;
        }
        let tree::Scan {
            tree: mut source,
            bytes,
            is_exact,
        } = tree::scan(self.root, self.hasher.progress)?;
        if !is_exact && !self.is_live {
            return Err(unexpected_change()).context("listing", b"");
        }
        let Plan { bases, touched } = plan(&copy, &source, &mut |frame| self.outbox.send(frame))?;
        let is_touched: Vec<_> = source
            .names
            .iter()
            .map(|name| touched.contains(&name.path[..]))
            .collect();
        let (mut is_done, mut cloned) = (vec![false; source.nodes.len()], Vec::new());
        for (name, is_touched) in source.names.iter().zip(is_touched) {
            if replace(&mut is_done[name.node], true) {
                continue;
            }
            let node = &mut source.nodes[name.node];
            if let Some(base) = bases[name.node].map(|base| &mut copy.nodes[base]) {
                node.blocks = take(&mut base.blocks);
                if base.stamp.is_unchanged(node.stamp) && !is_touched {
                    continue;
                }
            }
            if node.blocks.hashes.is_empty() {
                node.blocks.shift = shift_for(bytes);
            }
            let Some(mut changed) = self
                .read_node(&name.path, node)
                .context("reading", &name.path)?
            else {
                continue;
            };
            match clones
                .as_mut()
                .and_then(|clones| clones.clone_file(&changed.file, changed.size))
            {
                Some(clone) => {
                    changed.file = clone;
                    cloned.push(changed);
                }
                None => node.blocks = self.send_file(changed)?,
            }
        }
        Ok((source, cloned))
    }

    /// Sends the blocks that differ, and returns the hashes of the target's file.
    pub fn send_file(&self, changed: ChangedFile) -> io::Result<Blocks> {
        let ChangedFile {
            path,
            file,
            size,
            known,
            stamp,
            metadata,
        } = changed;
        let (path, outbox) = (&path[..], self.outbox);
        outbox.send(Frame::Open {
            path,
            size,
            shift: known.shift,
        })?;
        let send_runs = |runs: &[(u64, &[u8])]| {
            let mut bytes = Vec::with_capacity(runs.iter().map(|(_, data)| data.len() + 32).sum());
            for &(offset, data) in runs {
                Frame::Write { offset, data }.encode(&mut bytes);
            }
            outbox.send_encoded(bytes)
        };
        let blocks = self
            .hasher
            .compare(&file, size, &known, &send_runs)
            .context("reading", path)?;
        for range in known.cleared_in(&blocks, size) {
            outbox.send(Frame::Clear {
                offset: range.start,
                length: range.end - range.start,
            })?;
        }
        outbox.send(Frame::Finish {
            path,
            stamp,
            metadata: Some(metadata),
        })?;
        Ok(blocks)
    }

    /// Sets the node's stamp. Returns a regular file, and sends anything else at once.
    fn read_node(&self, path: &[u8], node: &mut Node) -> io::Result<Option<ChangedFile>> {
        self.hasher.progress.step();
        // The clock is read first, so that a stall before the next lines cannot age a stamp.
        let settled_before = self.settled_before();
        let Some(handle) = self.open(path, node)? else {
            node.stamp = node.stamp.untrusted();
            self.outbox.send(Frame::Finish {
                path,
                stamp: node.stamp,
                metadata: None,
            })?;
            return Ok(None);
        };
        let file = (node.kind == Kind::File)
            .then(|| handle.open(OFlags::RDONLY))
            .transpose()?;
        let stamp = Stamp::of(&handle.stat);
        // The order is: the stamp, the writeback, the content. A write is then either in the
        // content or changes the ctime. While the containers wait, there is no time for a writeback.
        let is_trusted = stamp.changed < settled_before
            && match &file {
                Some(file) => self.is_live && self.writeback.clean(file)?,
                None => true,
            };
        node.stamp = if is_trusted { stamp } else { stamp.untrusted() };
        let (stamp, metadata) = (node.stamp, Metadata::read(&handle)?);
        let Some(file) = file else {
            self.outbox.send(Frame::Finish {
                path,
                stamp,
                metadata: Some(metadata),
            })?;
            return Ok(None);
        };
        // A write that was in progress may have extended the file without another ctime.
        let (size, known) = (file.metadata()?.len(), take(&mut node.blocks));
        Ok(Some(ChangedFile {
            path: path.into(),
            file,
            size,
            known,
            stamp,
            metadata,
        }))
    }

    /// Returns `None` if the path no longer leads to the file that was listed.
    fn open(&self, path: &[u8], node: &Node) -> io::Result<Option<Handle>> {
        let handle = match self.root.handle(path) {
            Err(error) if has_vanished(error) => None,
            other => Some(other?),
        };
        let expected = match node.kind {
            Kind::Directory => FileType::Directory,
            Kind::File => FileType::RegularFile,
            Kind::Symlink(_) => FileType::Symlink,
            Kind::Special { file_type, .. } => FileType::from_raw_mode(file_type),
        };
        match handle {
            Some(handle) if self.is_live => {
                let is_same =
                    Stamp::of(&handle.stat).id == node.stamp.id && handle.file_type() == expected;
                Ok(is_same.then_some(handle))
            }
            Some(handle) if Stamp::of(&handle.stat) == node.stamp => Ok(Some(handle)),
            None if self.is_live => Ok(None),
            _ => Err(unexpected_change()),
        }
    }

    /// Returns the ctime, in nanoseconds, before which a change cannot share its ctime with a later one.
    fn settled_before(&self) -> u64 {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        now.saturating_sub(self.recent).as_nanos() as u64
    }
}

fn unexpected_change() -> io::Error {
    io::Error::other(
        "a process outside the volume's containers has changed it during the last pass",
    )
}
