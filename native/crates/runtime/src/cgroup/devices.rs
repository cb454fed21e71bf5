//! Device access rules. The rules form an ordered list in which the last match wins, separately for
//! each access right.

use shoal_protocol::{Failure, oci::DeviceRule};

/// The access rights for a device, as bit flags.
pub const READ: u8 = 1;
pub const WRITE: u8 = 2;
pub const MKNOD: u8 = 4;
pub const ALL_RIGHTS: u8 = READ | WRITE | MKNOD;

/// The maximum number of rules per container. Each rule costs BPF instructions or a cgroup write.
const RULES_MAX: usize = 4096;
/// The largest accepted major or minor number. The kernel itself uses only 12 and 20 bits.
const NUMBER_MAX: i64 = i32::MAX as i64;

/// The type of a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Char,
    Block,
}

/// A set of devices of one type. A major or minor number of `None` is a wildcard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Devices {
    pub kind: Kind,
    pub major: Option<u32>,
    pub minor: Option<u32>,
}

impl Devices {
    /// Returns whether every device in `other` is also in this set.
    fn covers(&self, other: &Self) -> bool {
        let number = |outer: Option<u32>, inner| outer.is_none() || outer == inner;
        self.kind == other.kind
            && number(self.major, other.major)
            && number(self.minor, other.minor)
    }

    /// Returns whether the two sets have a device in common.
    fn overlaps(&self, other: &Self) -> bool {
        let number = |left: Option<u32>, right: Option<u32>| {
            left.is_none() || right.is_none() || left == right
        };
        self.kind == other.kind
            && number(self.major, other.major)
            && number(self.minor, other.minor)
    }
}

/// A rule that allows or denies rights on a set of devices. If `devices` is `None`, it covers all
/// devices and all rights.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    pub allow: bool,
    pub devices: Option<Devices>,
    pub rights: u8,
}

const fn allow(kind: Kind, major: Option<u32>, minor: Option<u32>, rights: u8) -> Rule {
    Rule {
        allow: true,
        devices: Some(Devices { kind, major, minor }),
        rights,
    }
}

/// The rules that are appended for every container, as in runc and crun. They allow creating any
/// device node, and using null, zero, full, random, urandom, tty, console, ptmx and
/// pseudo-terminals.
const DEFAULTS: [Rule; 11] = [
    allow(Kind::Char, None, None, MKNOD),
    allow(Kind::Block, None, None, MKNOD),
    allow(Kind::Char, Some(1), Some(3), ALL_RIGHTS),
    allow(Kind::Char, Some(1), Some(5), ALL_RIGHTS),
    allow(Kind::Char, Some(1), Some(7), ALL_RIGHTS),
    allow(Kind::Char, Some(1), Some(8), ALL_RIGHTS),
    allow(Kind::Char, Some(1), Some(9), ALL_RIGHTS),
    allow(Kind::Char, Some(5), Some(0), ALL_RIGHTS),
    allow(Kind::Char, Some(5), Some(1), ALL_RIGHTS),
    allow(Kind::Char, Some(5), Some(2), ALL_RIGHTS),
    allow(Kind::Char, Some(136), None, ALL_RIGHTS),
];

/// Returns a container's rules in order: the configured rules, then the defaults. Access that no
/// rule allows is denied. As in runc, unknown access letters are ignored.
pub fn rules(configured: &[DeviceRule]) -> Result<Vec<Rule>, Failure> {
    if configured.len() > RULES_MAX {
        return Err(Failure::invalid(
            "reading linux.resources.devices",
            format!("{} rules exceed the limit of {RULES_MAX}", configured.len()),
        ));
    }
    let mut rules = Vec::with_capacity(configured.len() + DEFAULTS.len());
    for (index, rule) in configured.iter().enumerate() {
        parse_rule(index, rule, &mut rules)?;
    }
    rules.extend(DEFAULTS);
    Ok(rules)
}

fn parse_rule(index: usize, rule: &DeviceRule, rules: &mut Vec<Rule>) -> Result<(), Failure> {
    let refuse = |field: &str, reason: String| {
        Err(Failure::invalid(
            format!("reading linux.resources.devices[{index}].{field}"),
            reason,
        ))
    };
    let kinds: &[Kind] = match rule.kind.as_str() {
        "" | "a" => &[Kind::Char, Kind::Block],
        "c" | "u" => &[Kind::Char],
        "b" => &[Kind::Block],
        other => return refuse("type", format!("{other:?} is not one of a, c, u and b")),
    };
    let number = |value: Option<i64>| u32::try_from(value?).ok();
    for (field, value) in [("major", rule.major), ("minor", rule.minor)] {
        if value.is_some_and(|value| !(-1..=NUMBER_MAX).contains(&value)) {
            return refuse(
                field,
                format!(
                    "{} is not a valid device number (use -1 to match all)",
                    value.unwrap_or(-1)
                ),
            );
        }
    }
    let rights = parse_rights(&rule.access);
    let matches_all =
        kinds.len() == 2 && number(rule.major).is_none() && number(rule.minor).is_none();
    if rights == 0 && !(matches_all && rule.access.is_empty()) {
        return refuse(
            "access",
            format!("{:?} must contain r, w or m", rule.access),
        );
    }
    if matches_all && (rights == ALL_RIGHTS || rights == 0) {
        rules.push(Rule {
            allow: rule.allow,
            devices: None,
            rights: ALL_RIGHTS,
        });
        return Ok(());
    }
    rules.extend(kinds.iter().map(|kind| Rule {
        allow: rule.allow,
        devices: Some(Devices {
            kind: *kind,
            major: number(rule.major),
            minor: number(rule.minor),
        }),
        rights,
    }));
    Ok(())
}

/// Returns whether a `devices.allow` entry is a default rule, or the wildcard `a`, which grants no
/// more than the parent cgroup allows.
pub fn is_default(entry_text: &str) -> bool {
    let matches_entry = |rule: &Rule| {
        rule.devices
            .is_some_and(|devices| format_entry(&devices, rule.rights) == entry_text)
    };
    entry_text == "a" || DEFAULTS.iter().any(matches_entry)
}

/// The state of the v1 devices controller: a default policy (`allow`) and the exceptions to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct List {
    pub allow: bool,
    pub exceptions: Vec<(Devices, u8)>,
}

impl List {
    /// Converts rules to the equivalent v1 list. cgroup v1 cannot express an exception to an
    /// exception. A rule that partially revokes an earlier rule is therefore rejected, because the
    /// kernel would silently ignore it.
    pub fn new(rules: &[Rule]) -> Result<Self, Failure> {
        let mut list = Self::default();
        for rule in rules {
            let Some(devices) = rule.devices else {
                list.allow = rule.allow;
                list.exceptions.clear();
                continue;
            };
            if rule.allow == list.allow {
                list.revoke(&devices, rule.rights)?;
            } else {
                list.add(devices, rule.rights);
            }
        }
        Ok(list)
    }

    fn add(&mut self, devices: Devices, rights: u8) {
        match self
            .exceptions
            .iter_mut()
            .find(|(existing, _)| *existing == devices)
        {
            Some((_, existing)) => *existing |= rights,
            None => self.exceptions.push((devices, rights)),
        }
    }

    fn revoke(&mut self, devices: &Devices, rights: u8) -> Result<(), Failure> {
        for (existing, current) in &mut self.exceptions {
            if devices.covers(existing) {
                *current &= !rights;
            } else if devices.overlaps(existing) && *current & rights != 0 {
                return Err(Failure::invalid(
                    "reading linux.resources.devices",
                    format!(
                        "cgroup v1 cannot exclude {:?} from the earlier rule {:?}",
                        format_entry(devices, rights),
                        format_entry(existing, *current)
                    ),
                ));
            }
        }
        self.exceptions.retain(|(_, current)| *current != 0);
        Ok(())
    }

    /// Parses `devices.list`. If the default is to allow, the kernel does not show the exceptions.
    pub fn parse(text: &str) -> Option<Self> {
        let mut list = Self::default();
        for entry in text.lines() {
            let mut fields = entry.split([' ', ':']);
            let kind = match fields.next()? {
                "a" => {
                    return Some(Self {
                        allow: true,
                        exceptions: Vec::new(),
                    });
                }
                "c" => Kind::Char,
                "b" => Kind::Block,
                _ => return None,
            };
            let mut number = || match fields.next()? {
                "*" => Some(None),
                digits => digits.parse().ok().map(Some),
            };
            let (major, minor) = (number()?, number()?);
            let rights = parse_rights(fields.next()?);
            list.add(Devices { kind, major, minor }, rights);
        }
        Some(list)
    }
}

/// The entries to write to `devices.deny` and `devices.allow`. `deny_first` specifies the order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ListChange {
    pub deny_first: bool,
    pub deny: Vec<String>,
    pub allow: Vec<String>,
}

/// Computes the writes that turn `current` into `desired`. Where possible, access that both lists
/// allow is never denied in between.
pub fn change(current: Option<&List>, desired: &List) -> ListChange {
    let everything = || vec!["a".to_owned()];
    match (current, desired.allow) {
        (Some(current), false) if !current.allow => ListChange {
            deny_first: false,
            allow: subtract(&desired.exceptions, &current.exceptions),
            deny: subtract(&current.exceptions, &desired.exceptions),
        },
        (_, false) => ListChange {
            deny_first: true,
            deny: everything(),
            allow: subtract(&desired.exceptions, &[]),
        },
        (_, true) => ListChange {
            deny_first: false,
            allow: everything(),
            deny: subtract(&desired.exceptions, &[]),
        },
    }
}

/// Returns entries for the rights that are in `entries` but not in `excluded`.
fn subtract(entries: &[(Devices, u8)], excluded: &[(Devices, u8)]) -> Vec<String> {
    entries
        .iter()
        .filter_map(|(devices, rights)| {
            let current = excluded
                .iter()
                .find(|(existing, _)| existing == devices)
                .map_or(0, |(_, rights)| *rights);
            Some(rights & !current)
                .filter(|missing| *missing != 0)
                .map(|missing| format_entry(devices, missing))
        })
        .collect()
}

fn format_entry(devices: &Devices, rights: u8) -> String {
    let kind = match devices.kind {
        Kind::Char => 'c',
        Kind::Block => 'b',
    };
    let number = |number: Option<u32>| number.map_or("*".to_owned(), |number| number.to_string());
    format!(
        "{kind} {}:{} {}",
        number(devices.major),
        number(devices.minor),
        letters(rights)
    )
}

const LETTERS: [(u8, char); 3] = [(READ, 'r'), (WRITE, 'w'), (MKNOD, 'm')];

/// Parses access letters into rights. Unknown letters are ignored.
fn parse_rights(letters: &str) -> u8 {
    let named = LETTERS
        .iter()
        .filter(|(_, letter)| letters.contains(*letter));
    named.fold(0, |rights, (right, _)| rights | right)
}

/// Formats rights as the letters that the kernel and systemd use.
pub fn letters(rights: u8) -> String {
    LETTERS
        .into_iter()
        .filter(|(right, _)| rights & right != 0)
        .map(|(_, letter)| letter)
        .collect()
}

#[cfg(test)]
pub(crate) mod tests;
