//! Reading a command line by a table of flags, with the spellings that callers of runc and crun use.

/// Kind of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Nothing, or `=true` and `=false`.
    Switch,
    /// One value; the last one given counts.
    Text,
    /// A value each time that it is given.
    Many,
}

/// One flag of a command.
#[derive(Debug, Clone, Copy)]
pub struct Flag {
    pub long: &'static str,
    pub short: Option<char>,
    pub kind: Kind,
    pub help: &'static str,
}

/// Reads flags of a table: `LONG[,SHORT][ value| values]`, two blanks and the help, a line each. Every command has `--help`.
pub fn flags(table: &[&'static str]) -> Vec<Flag> {
    let help = "help,h  print this help";
    let read = |line: &'static str| {
        let (spelling, help) = line.split_once("  ").unwrap_or((line, ""));
        let (names, kind) = match spelling.split_once(' ') {
            None => (spelling, Kind::Switch),
            Some((names, "values")) => (names, Kind::Many),
            Some((names, _)) => (names, Kind::Text),
        };
        let (long, short) = names.split_once(',').unwrap_or((names, ""));
        Flag {
            long,
            short: short.chars().next(),
            kind,
            help,
        }
    };
    table
        .iter()
        .flat_map(|lines| lines.lines())
        .chain([help])
        .map(read)
        .collect()
}

/// Flags with their values, and the operands that are left.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Parsed {
    values: Vec<(&'static str, String)>,
    pub operands: Vec<String>,
}

impl Parsed {
    /// The last value of a flag.
    pub fn text(&self, long: &str) -> Option<&str> {
        self.all(long).last()
    }

    /// The last value of a flag, unless that is empty.
    pub fn given(&self, long: &str) -> Option<&str> {
        self.text(long).filter(|value| !value.is_empty())
    }

    /// Every value of a flag, in order.
    pub fn all<'a>(&'a self, long: &str) -> impl Iterator<Item = &'a str> {
        self.values
            .iter()
            .filter(move |(name, _)| *name == long)
            .map(|(_, value)| value.as_str())
    }

    /// Whether a switch is on.
    pub fn on(&self, long: &str) -> bool {
        self.text(long) == Some("true")
    }

    /// A flag's value as a number; the error names flag and value.
    pub fn number<T: std::str::FromStr>(&self, long: &str) -> Result<Option<T>, String> {
        match self.text(long) {
            None | Some("") => Ok(None),
            Some(value) => value.parse().map(Some).map_err(|_| {
                format!("invalid value {value:?} for --{long}: it is not a number that fits")
            }),
        }
    }
}

/// Reads `args` by a table. `in_order` ends the flags at the first operand; otherwise they may stand anywhere before `--`.
/// `-x`, `--x`, `-long`, `--long=value`, `--long value`, `-xvalue` and clusters of short switches are all read.
pub fn parse(table: &[&'static str], args: &[String], in_order: bool) -> Result<Parsed, String> {
    let flags = flags(table);
    let mut parsed = Parsed::default();
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        if arg == "--" {
            parsed.operands.extend(rest.cloned());
            break;
        }
        if !arg.starts_with('-') || arg.len() == 1 {
            parsed.operands.push(arg.clone());
            if in_order {
                parsed.operands.extend(rest.cloned());
                break;
            }
            continue;
        }
        let body = arg.strip_prefix("--").unwrap_or(&arg[1..]);
        let (name, inline) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        if let Some(flag) = find(&flags, name) {
            let value = match (flag.kind, inline) {
                (Kind::Switch, None) => "true".to_owned(),
                (Kind::Switch, Some(value)) => truth(flag.long, &value)?,
                (_, Some(value)) => value,
                (_, None) => value_of(flag, rest.next())?,
            };
            parsed.values.push((flag.long, value));
        } else if arg.starts_with("--") || !cluster(&flags, body, &mut rest, &mut parsed)? {
            return Err(format!("flag provided but not defined: {arg}"));
        }
    }
    Ok(parsed)
}

fn find<'a>(flags: &'a [Flag], name: &str) -> Option<&'a Flag> {
    let is_short = |flag: &Flag| flag.short.is_some_and(|short| name.chars().eq([short]));
    flags.iter().find(|one| one.long == name || is_short(one))
}

fn value_of(flag: &Flag, next: Option<&String>) -> Result<String, String> {
    next.cloned()
        .ok_or_else(|| format!("flag needs an argument: --{}", flag.long))
}

/// `-itu0`: short switches, of which the last may be a flag with its value. `false` when it is no such thing.
fn cluster<'a>(
    flags: &[Flag],
    body: &str,
    rest: &mut impl Iterator<Item = &'a String>,
    parsed: &mut Parsed,
) -> Result<bool, String> {
    let mut found = Vec::new();
    for (at, letter) in body.char_indices() {
        let Some(flag) = flags.iter().find(|flag| flag.short == Some(letter)) else {
            return Ok(false);
        };
        if flag.kind == Kind::Switch {
            found.push((flag.long, "true".to_owned()));
            continue;
        }
        let attached = &body[at + letter.len_utf8()..];
        let value = if attached.is_empty() {
            value_of(flag, rest.next())?
        } else {
            attached.strip_prefix('=').unwrap_or(attached).to_owned()
        };
        found.push((flag.long, value));
        break;
    }
    parsed.values.extend(found);
    Ok(true)
}

fn truth(long: &str, value: &str) -> Result<String, String> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok("true".to_owned()),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok("false".to_owned()),
        _ => Err(format!(
            "invalid boolean value {value:?} for --{long}: say true or false"
        )),
    }
}

#[cfg(test)]
mod tests;
