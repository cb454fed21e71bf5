//! Capabilities: names to masks, and setting exactly the sets that the configuration names.

use rustix::io::Errno;
use rustix::thread::{self, CapabilitySet, CapabilitySets};
use shoal_protocol::oci::Capabilities;
use std::collections::BTreeSet;
use std::io;

/// The names of all capabilities, without `CAP_`, by number.
pub fn names() -> impl Iterator<Item = &'static str> {
    let all = CapabilitySet::all().iter_names();
    all.map(|(name, _)| name)
}

/// Optional prefix of the names.
const PREFIX: &str = "CAP_";

/// The sets as bit masks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Masks {
    pub bounding: u64,
    pub effective: u64,
    pub permitted: u64,
    pub inheritable: u64,
    pub ambient: u64,
}

/// Reads the names. One that does not exist is left out, as runc and crun do: a configuration for a newer kernel must still run.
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

/// The names in any of the sets that do not exist, each once, for a warning.
pub fn unknown(sets: &Capabilities) -> Vec<String> {
    let all = [
        &sets.bounding,
        &sets.effective,
        &sets.permitted,
        &sets.inheritable,
        &sets.ambient,
    ];
    let names = all.into_iter().flatten().filter(|name| bit(name).is_none());
    let each: BTreeSet<String> = names.cloned().collect();
    each.into_iter().collect()
}

/// Parts of the sets that will not hold: names that do not exist, and ambient ones that are not inheritable or permitted
/// (capabilities(7)). For the log, in runc's words.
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
    let lost = masks.ambient & !(masks.inheritable & masks.permitted);
    lines.extend(set_of(lost).iter_names().map(|(name, _)| {
        format!(
            "can't raise ambient capability CAP_{name}: it is not both permitted and inheritable"
        )
    }));
    lines
}

/// The bit of a capability, by its name with or without `CAP_`.
fn bit(name: &str) -> Option<u64> {
    let short = match name.split_at_checked(PREFIX.len()) {
        Some((prefix, short)) if prefix.eq_ignore_ascii_case(PREFIX) => short,
        _ => name,
    };
    let mut known = CapabilitySet::all().iter_names();
    known
        .find(|(known, _)| known.eq_ignore_ascii_case(short))
        .map(|(_, capability)| capability.bits())
}

/// Drops from the bounding set what is not in it. Must be done while SETPCAP is still held.
pub fn drop_bounding(masks: &Masks) -> io::Result<()> {
    for bit in (0..64).map(|number| 1 << number) {
        if masks.bounding & bit != 0 {
            continue;
        }
        match thread::remove_capability_from_bounding_set(set_of(bit)) {
            // Past the last capability that this kernel knows.
            Err(Errno::INVAL) => break,
            other => other?,
        }
    }
    Ok(())
}

fn set_of(mask: u64) -> CapabilitySet {
    CapabilitySet::from_bits_retain(mask)
}

/// Makes everything that is permitted effective again, as after a change of user: for the last privileged steps.
pub(crate) fn raise() -> io::Result<()> {
    let mut held = thread::capabilities(None)?;
    held.effective = held.permitted;
    Ok(thread::set_capabilities(None, held)?)
}

/// Sets effective, permitted, inheritable and ambient to exactly these, less what this process may not hold.
pub fn set(masks: &Masks) -> io::Result<()> {
    let ours = thread::capabilities(None)?.permitted.bits();
    let permitted = masks.permitted & ours;
    let sets = CapabilitySets {
        effective: set_of(masks.effective & permitted),
        permitted: set_of(permitted),
        inheritable: set_of(masks.inheritable & ours),
    };
    thread::set_capabilities(None, sets)?;
    thread::clear_ambient_capability_set()?;
    let ambient = masks.ambient & masks.inheritable & permitted;
    for bit in (0..64).map(|number| 1 << number) {
        if ambient & bit != 0 {
            thread::configure_capability_in_ambient_set(set_of(bit), true)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
