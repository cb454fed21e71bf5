//! Remembers between two copies what the target has, so that it need not read its files again.
//!
//! The index is only a cache. It is removed from the disk before the first file changes, and written
//! after the last one is on the disk. An entry counts only if its file still has the same ctime.

use crate::blocks::{Blocks, Hasher, shift_for};
use crate::description;
use crate::error::Context;
use crate::frames::{Frame, FrameReader};
use crate::progress::Progress;
use crate::root::Root;
use crate::tree::{self, FileId, Kind, Stamp, Tree};
use rustix::fs::OFlags;
use rustix::rand::{GetRandomFlags, getrandom};
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::mem::take;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// These names are also listed in src/features/volumes/node/adapters/copy-store.ts.
const INDEX: &str = "index";
const NEXT_INDEX: &str = "index.next";
/// A file is hashed again if its blocks are this many powers of two too small for the volume.
const SHIFT_TOLERANCE: u8 = 2;

pub struct Index {
    pub seed: u64,
    /// The source's stamp and the content of each file of the copy.
    pub files: HashMap<FileId, (Stamp, Blocks)>,
}

impl Index {
    /// Describes the copy in `root`, with the help of the index in `directory`, which it removes.
    pub fn take(
        directory: &Path,
        root: &Root,
        progress: &Progress,
        emit: &mut dyn FnMut(Frame<'_>) -> io::Result<()>,
    ) -> io::Result<Self> {
        let (seed, mut stored) = match load(directory) {
            Ok(loaded) => loaded,
            Err(_) => (random_seed()?, HashMap::new()),
        };
        match fs::remove_file(directory.join(INDEX)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.and_then(|()| File::open(directory)?.sync_all())?,
        }
        let tree::Scan {
            mut tree, bytes, ..
        } = tree::scan(root, progress)?;
        let (hasher, shift) = (Hasher { seed, progress }, shift_for(bytes));
        let mut ids = vec![None; tree.nodes.len()];
        for name in &tree.names {
            let node = &mut tree.nodes[name.node];
            if ids[name.node].is_some() {
                continue;
            }
            ids[name.node] = Some(node.stamp.id);
            let entry = stored.remove(&name.path).filter(|(local, _, blocks)| {
                // Device numbers can change when the host starts.
                let is_same = (local.id.1, local.changed) == (node.stamp.id.1, node.stamp.changed);
                is_same && (blocks.hashes.len() <= 1 || blocks.shift + SHIFT_TOLERANCE > shift)
            });
            (node.stamp, node.blocks) = match entry {
                Some((_, stamp, blocks)) => (stamp, blocks),
                None if node.kind != Kind::File => Default::default(),
                None => {
                    let blocks = hash_file(root, &name.path, hasher, shift);
                    (Stamp::default(), blocks.context("reading", &name.path)?)
                }
            };
        }
        description::write(seed, &tree, emit)?;
        let contents = tree.nodes.into_iter().map(|node| (node.stamp, node.blocks));
        let files = ids.into_iter().flatten().zip(contents).collect();
        Ok(Self { seed, files })
    }

    /// Stores two descriptions of the same tree: one with the local stamps, and one with the
    /// source's stamps and the hashes. The files must already be on the disk.
    pub fn save(mut self, directory: &Path, root: &Root, progress: &Progress) -> io::Result<()> {
        let mut tree = tree::scan(root, progress)?.tree;
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut output = BufWriter::new(options.open(directory.join(NEXT_INDEX))?);
        let mut bytes = Vec::new();
        let mut emit = |frame: Frame<'_>| {
            bytes.clear();
            frame.encode(&mut bytes);
            output.write_all(&bytes)
        };
        description::write(self.seed, &tree, &mut emit)?;
        for node in &mut tree.nodes {
            let entry = self.files.remove(&node.stamp.id);
            (node.stamp, node.blocks) = entry
                .ok_or_else(|| io::Error::other("another process has added a file to the copy"))?;
        }
        description::write(self.seed, &tree, &mut emit)?;
        output.into_inner()?.sync_all()?;
        fs::rename(directory.join(NEXT_INDEX), directory.join(INDEX))
    }
}

/// The local stamp, the source's stamp and the content of each file, by its first name.
type Stored = HashMap<Box<[u8]>, (Stamp, Stamp, Blocks)>;

fn load(directory: &Path) -> io::Result<(u64, Stored)> {
    let mut input = FrameReader::new(File::open(directory.join(INDEX))?);
    let (_, local) = description::read(&mut input)?;
    let (seed, Tree { names, mut nodes }) = description::read(&mut input)?;
    let (mut stored, mut count) = (HashMap::with_capacity(nodes.len()), 0);
    for name in names {
        if let Some(first) = local.nodes.get(name.node).filter(|_| name.node == count) {
            let node = &mut nodes[name.node];
            stored.insert(name.path, (first.stamp, node.stamp, take(&mut node.blocks)));
            count += 1;
        }
    }
    Ok((seed, stored))
}

fn hash_file(root: &Root, path: &[u8], hasher: Hasher<'_>, shift: u8) -> io::Result<Blocks> {
    let handle = root.handle(path)?;
    let (file, size) = (
        handle.open(OFlags::RDONLY)?,
        handle.stat.st_size.cast_unsigned(),
    );
    hasher.compare(&file, size, &Blocks::empty(shift), &|_| Ok(()))
}

fn random_seed() -> io::Result<u64> {
    let mut bytes = [0; 8];
    getrandom(&mut bytes[..], GetRandomFlags::empty())?;
    Ok(u64::from_le_bytes(bytes))
}
