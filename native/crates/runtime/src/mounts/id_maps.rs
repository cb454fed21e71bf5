//! Parses ID mappings in mount options, in crun's syntax:
//! `idmap=uids=0-1000-10#10-2000-5;gids=0-1000-10`.
//!
//! Each triple consists of the first ID in the source, the first ID as seen through the mount, and
//! the count. With a leading `@`, the second number is an ID in the container's user namespace.

use crate::userns::MAPPINGS_MAX;
use shoal_protocol::oci::IdMapping;

/// The UID and GID mappings of one mount.
type Maps = (Vec<IdMapping>, Vec<IdMapping>);

/// Parses the mappings. `container` holds the UID and GID mappings of the container's user
/// namespace. Errors identify the invalid part.
pub(super) fn read(text: &str, container: (&[IdMapping], &[IdMapping])) -> Result<Maps, String> {
    let (mut uids, mut gids) = (Vec::new(), Vec::new());
    for list in text.split(';').filter(|list| !list.is_empty()) {
        let (kind, triples) = list
            .split_once('=')
            .ok_or_else(|| format!("{list:?} is not uids=... or gids=..."))?;
        let (mappings, container) = match kind {
            "uids" => (&mut uids, container.0),
            "gids" => (&mut gids, container.1),
            _ => return Err(format!("{kind:?} is neither uids nor gids")),
        };
        for entry in triples.split('#') {
            if mappings.len() == MAPPINGS_MAX {
                return Err(format!("{kind} has more than {MAPPINGS_MAX} mappings"));
            }
            mappings.push(parse_triple(entry, container)?);
        }
    }
    if uids.is_empty() || gids.is_empty() {
        return Err(format!("{text:?} must have both uids and gids"));
    }
    Ok((uids, gids))
}

fn parse_triple(text: &str, container: &[IdMapping]) -> Result<IdMapping, String> {
    let (relative, numbers) = match text.strip_prefix('@') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let parts: Option<Vec<u32>> = numbers.split('-').map(|part| part.parse().ok()).collect();
    let Some([container_id, mapped_id, size]) = parts.as_deref() else {
        return Err(format!(
            "{text:?} is not three numbers in the form SOURCE-MAPPED-COUNT"
        ));
    };
    let (container_id, mapped_id, size) = (*container_id, *mapped_id, *size);
    let last = |first: u32| first.checked_add(size.saturating_sub(1));
    if size == 0 || last(container_id).is_none() || last(mapped_id).is_none() {
        return Err(format!("{text:?} is empty or exceeds the maximum ID"));
    }
    let host_id = if relative {
        let translated = container.iter().find_map(|range| {
            let offset = mapped_id.checked_sub(range.container_id)?;
            let fits = offset < range.size && size <= range.size - offset;
            fits.then_some(range.host_id.checked_add(offset)?)
        });
        translated
            .ok_or_else(|| format!("{text:?} is not within a single ID mapping of the container"))?
    } else {
        mapped_id
    };
    Ok(IdMapping {
        container_id,
        host_id,
        size,
    })
}

#[cfg(test)]
mod tests;
