//! Converts capability names to bit masks and applies the configured capability sets.

use rustix::io::Errno;
use rustix::thread::{self, CapabilitySet, CapabilitySets};
use shoal_protocol::oci::Capabilities;
use std::collections::BTreeSet;
use std::io;

/// Returns the names of all capabilities, without the `CAP_` prefix, in numeric order.
pub fn names() -> impl Iterator<Item = &'static str> {
    let all = CapabilitySet::all().iter_names();
    all.map(|(name, _)| name)
}

/// The optional prefix of a capability name.
const PREFIX: &str = "CAP_";

/// The capability sets as bit masks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Masks {
    pub bounding: u64,
    pub effective: u64,
    pub permitted: u64,
    pub inheritable: u64,
    pub ambient: u64,
}

/// Converts capability names to masks. As in runc and crun, unknown names are ignored, so that a
/// configuration written for a newer kernel still runs.
pub fn masks(sets: &Capabilities) -> Masks {
    let mask = |names: &[String]| {
        let bits = names.iter().filter_map(|name| bit(name));
        bits.fold(0, |mask, bit| mask | bit)
    };
    Masks {
        bounding: mask(&sets.bounding),
        effective: mask(&sets.effective),
        permitted: mask(&sets.permitted),
        inheritable: mask(&sets.inheritable),
        ambient: mask(&sets.ambient),
    }
}

/// Returns the unknown names in all sets, without duplicates.
pub fn unknown(sets: &Capabilities) -> Vec<String> {
    let all = [
        &sets.bounding,
        &sets.effective,
        &sets.permitted,
        &sets.inheritable,
        &sets.ambient,
    ];
    let names = all.into_iter().flatten().filter(|name| bit(name).is_none());
    let unique: BTreeSet<String> = names.cloned().collect();
    unique.into_iter().collect()
}

/// Returns warnings, in runc's wording, for capabilities that cannot be granted: unknown names, and
/// ambient capabilities that are not both inheritable and permitted (capabilities(7)).
pub fn warnings(sets: &Capabilities) -> Vec<String> {
    let mut lines = Vec::new();
    let unknown = unknown(sets);
    if !unknown.is_empty() {
        lines.push(format!(
            "ignoring unknown or unavailable capabilities: [{}]",
            unknown.join(" ")
        ));
    }
    let masks = masks(sets);
    let not_raisable = masks.ambient & !(masks.inheritable & masks.permitted);
    lines.extend(to_set(not_raisable).iter_names().map(|(name, _)| {
        format!(
            "can't raise ambient capability CAP_{name}: it is not both permitted and inheritable"
        )
    }));
    lines
}

/// Removes the capabilities that this process is not permitted, and so cannot pass on.
pub fn retain_available(sets: &mut Capabilities) {
    let available = thread::capabilities(None).map_or(u64::MAX, |own| own.permitted.bits());
    for names in [
        &mut sets.bounding,
        &mut sets.effective,
        &mut sets.permitted,
        &mut sets.inheritable,
        &mut sets.ambient,
    ] {
        names.retain(|name| bit(name).is_some_and(|bit| bit & available != 0));
    }
}

/// Returns the bit for a capability name, with or without the `CAP_` prefix.
fn bit(name: &str) -> Option<u64> {
    let unprefixed = match name.split_at_checked(PREFIX.len()) {
        Some((prefix, unprefixed)) if prefix.eq_ignore_ascii_case(PREFIX) => unprefixed,
        _ => name,
    };
    let mut known = CapabilitySet::all().iter_names();
    known
        .find(|(known, _)| known.eq_ignore_ascii_case(unprefixed))
        .map(|(_, capability)| capability.bits())
}

/// Drops all capabilities that are not in the configured bounding set. Requires CAP_SETPCAP.
pub fn drop_bounding(masks: &Masks) -> io::Result<()> {
    for bit in (0..64).map(|number| 1 << number) {
        if masks.bounding & bit != 0 {
            continue;
        }
        match thread::remove_capability_from_bounding_set(to_set(bit)) {
            // This bit is beyond the last capability that the kernel supports.
            Err(Errno::INVAL) => break,
            other => other?,
        }
    }
    Ok(())
}

fn to_set(mask: u64) -> CapabilitySet {
    CapabilitySet::from_bits_retain(mask)
}

/// Makes all permitted capabilities effective again. This is needed for the privileged steps that
/// follow a change of user.
pub(crate) fn raise() -> io::Result<()> {
    let mut current_sets = thread::capabilities(None)?;
    current_sets.effective = current_sets.permitted;
    Ok(thread::set_capabilities(None, current_sets)?)
}

/// Sets the effective, permitted, inheritable and ambient sets to `masks`, limited to the
/// capabilities that this process is permitted.
pub fn set(masks: &Masks) -> io::Result<()> {
    let available = thread::capabilities(None)?.permitted.bits();
    let permitted = masks.permitted & available;
    let sets = CapabilitySets {
        effective: to_set(masks.effective & permitted),
        permitted: to_set(permitted),
        inheritable: to_set(masks.inheritable & available),
    };
    thread::set_capabilities(None, sets)?;
    thread::clear_ambient_capability_set()?;
    let ambient = masks.ambient & masks.inheritable & permitted;
    for bit in (0..64).map(|number| 1 << number) {
        if ambient & bit != 0 {
            thread::configure_capability_in_ambient_set(to_set(bit), true)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
