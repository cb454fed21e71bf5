//! Encodes a tree with its hashes as frames. The target sends it to the source, and stores it as its index.

use crate::blocks::Blocks;
use crate::error::invalid_data;
use crate::frames::{Frame, FrameReader};
use crate::limits::{HASHES_MAX, NAMES_MAX, PATH_BYTES_MAX};
use crate::tree::{Name, Node, Tree};
use std::io::{self, Read};

const HASHES_PER_FRAME: usize = 8192;

pub fn write(
    seed: u64,
    tree: &Tree,
    emit: &mut dyn FnMut(Frame<'_>) -> io::Result<()>,
) -> io::Result<()> {
    emit(Frame::Seed(seed))?;
    // Nodes are numbered in the order of their first names.
    let (mut numbers, mut count) = (vec![None; tree.nodes.len()], 0);
    for Name { path, node } in &tree.names {
        let Node {
            kind,
            stamp,
            blocks,
        } = &tree.nodes[*node];
        let number = *numbers[*node].get_or_insert(count);
        emit(Frame::Name {
            path,
            node: number,
            kind: kind.clone(),
            stamp: *stamp,
        })?;
        if number < count {
            continue;
        }
        count += 1;
        for hashes in blocks.hashes.chunks(HASHES_PER_FRAME) {
            emit(Frame::Hashes {
                shift: blocks.shift,
                hashes: hashes.to_vec(),
            })?;
        }
    }
    emit(Frame::Ready)
}

/// Returns the seed and the tree.
pub fn read(input: &mut FrameReader<impl Read>) -> io::Result<(u64, Tree)> {
    let (mut seed, mut tree, mut hash_count) = (None, Tree::default(), 0);
    loop {
        match input.read()? {
            Frame::Heartbeat(_) => {}
            Frame::Seed(value) => seed = Some(value),
            Frame::Name {
                path,
                node,
                kind,
                stamp,
            } => {
                let is_ordered = tree.names.last().is_none_or(|last| *last.path < *path);
                let is_allowed = path.len() <= PATH_BYTES_MAX && tree.names.len() < NAMES_MAX;
                if !is_ordered || !is_allowed || node > tree.nodes.len() as u64 {
                    return Err(invalid_data("a name is out of order or exceeds a limit"));
                }
                let (path, node, blocks) = (path.into(), node as usize, Blocks::default());
                if node == tree.nodes.len() {
                    tree.nodes.push(Node {
                        kind,
                        stamp,
                        blocks,
                    });
                }
                tree.names.push(Name { path, node });
            }
            Frame::Hashes { shift, hashes } => {
                hash_count += hashes.len();
                let node = tree.nodes.last_mut().filter(|_| hash_count <= HASHES_MAX);
                let blocks = &mut node.ok_or_else(|| invalid_data("too many hashes"))?.blocks;
                blocks.shift = shift;
                blocks.hashes.reserve_exact(hashes.len());
                blocks.hashes.extend(hashes);
            }
            Frame::Ready => return Ok((seed.ok_or_else(|| invalid_data("no seed"))?, tree)),
            _ => return Err(invalid_data("a frame does not belong in a description")),
        }
    }
}
