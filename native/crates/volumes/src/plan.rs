//! Decides how the names of a copy become those of its source. It does no I/O.

use crate::frames::Frame;
use crate::root::split;
use crate::tree::{Kind, Tree};
use std::collections::{HashMap, HashSet};
use std::io;

pub struct Plan<'a> {
    /// For each node of the source, the node of the copy that is updated to become it.
    pub bases: Vec<Option<usize>>,
    /// The directories whose entries change, and whose times must therefore be set again.
    pub touched: HashSet<&'a [u8]>,
}

/// Emits the frames that remove, rename, create and link names, in the order in which they apply.
pub fn plan<'a>(
    copy: &'a Tree,
    source: &'a Tree,
    emit: &mut dyn FnMut(Frame<'_>) -> io::Result<()>,
) -> io::Result<Plan<'a>> {
    let pairs = pair_names(copy, source);
    let bases = choose_bases(copy, source, &pairs);
    let mut is_kept = (
        vec![false; copy.names.len()],
        vec![false; source.names.len()],
    );
    // A path at which each node of the source can be found in the copy.
    let mut locations: Vec<Option<&[u8]>> = vec![None; source.nodes.len()];
    for &(old, new) in &pairs {
        let name = &source.names[new];
        if bases[name.node] == Some(copy.names[old].node) {
            (is_kept.0[old], is_kept.1[new]) = (true, true);
            locations[name.node] = Some(&name.path);
        }
    }
    let is_renamed =
        |(base, location): (&Option<usize>, &Option<_>)| base.filter(|_| location.is_none());
    let mut to_stash: HashSet<usize> = bases
        .iter()
        .zip(&locations)
        .filter_map(is_renamed)
        .collect();
    let mut touched = HashSet::new();
    for (name, _) in copy
        .names
        .iter()
        .zip(is_kept.0)
        .rev()
        .filter(|(_, kept)| !kept)
    {
        let (path, slot) = (&name.path[..], name.node as u64);
        touched.insert(split(path).0);
        emit(if to_stash.remove(&name.node) {
            Frame::Stash { path, slot }
        } else {
            let is_directory = copy.nodes[name.node].kind == Kind::Directory;
            Frame::Remove { path, is_directory }
        })?;
    }
    for (name, _) in source.names.iter().zip(is_kept.1).filter(|(_, kept)| !kept) {
        let path = &name.path[..];
        touched.insert(split(path).0);
        emit(
            match (locations[name.node].replace(path), bases[name.node]) {
                (Some(existing), _) => Frame::Link { path, existing },
                (None, Some(base)) => Frame::Unstash {
                    path,
                    slot: base as u64,
                },
                (None, None) => Frame::Create {
                    path,
                    kind: source.nodes[name.node].kind.clone(),
                },
            },
        )?;
    }
    Ok(Plan { bases, touched })
}

/// Returns the positions of the paths that both trees have.
fn pair_names(copy: &Tree, source: &Tree) -> Vec<(usize, usize)> {
    let mut remaining = copy.names.iter().enumerate().peekable();
    let mut pairs = Vec::new();
    for (new, name) in source.names.iter().enumerate() {
        while remaining
            .next_if(|(_, other)| other.path < name.path)
            .is_some()
        {}
        if let Some((old, _)) = remaining.next_if(|(_, other)| other.path == name.path) {
            pairs.push((old, new));
        }
    }
    pairs
}

/// Prefers the node that was copied from the same inode, and otherwise takes the one at the same
/// path. Any choice is correct, because the content is compared. A directory is never renamed.
fn choose_bases(copy: &Tree, source: &Tree, pairs: &[(usize, usize)]) -> Vec<Option<usize>> {
    let mut bases = vec![None; source.nodes.len()];
    let mut is_taken = vec![false; copy.nodes.len()];
    let mut offer = |old: usize, new: usize| {
        if bases[new].is_none() && !is_taken[old] && copy.nodes[old].kind == source.nodes[new].kind
        {
            (bases[new], is_taken[old]) = (Some(old), true);
        }
    };
    let by_inode: HashMap<_, _> = (copy.nodes.iter().enumerate())
        .filter(|(_, node)| node.kind != Kind::Directory)
        .map(|(old, node)| (node.stamp.id, old))
        .collect();
    for (new, node) in source.nodes.iter().enumerate() {
        if let Some(&old) = by_inode.get(&node.stamp.id) {
            offer(old, new);
        }
    }
    for &(old, new) in pairs {
        offer(copy.names[old].node, source.names[new].node);
    }
    bases
}
