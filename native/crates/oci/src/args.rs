//! A table-driven command-line parser that accepts the same flag syntax as runc and crun.

/// The kind of value that a flag takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A boolean flag. It takes no value, or `=true` or `=false`.
    Switch,
    /// A single value. If the flag is repeated, the last value wins.
    Text,
    /// A repeatable flag. Each occurrence adds a value.
    Many,
}

/// The definition of a command-line flag.
#[derive(Debug, Clone, Copy)]
pub struct Flag {
    pub long: &'static str,
    pub short: Option<char>,
    pub kind: Kind,
    pub help: &'static str,
}

/// Parses a table of flag definitions and appends `--help`, which every command has.
///
/// Each line has the form `LONG[,SHORT][ value| values]`, followed by two spaces and the help text.
pub fn flags(table: &[&'static str]) -> Vec<Flag> {
    let help = "help,h  print this help";
    let parse_line = |line: &'static str| {
        let (syntax, help) = line.split_once("  ").unwrap_or((line, ""));
        let (names, kind) = match syntax.split_once(' ') {
            None => (syntax, Kind::Switch),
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
        .map(parse_line)
        .collect()
}

/// The parsed flag values and the remaining operands.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct ParsedArgs {
    values: Vec<(&'static str, String)>,
    pub operands: Vec<String>,
}

impl ParsedArgs {
    /// Returns the last value of a flag.
    pub fn text(&self, long: &str) -> Option<&str> {
        self.all(long).last()
    }

    /// Returns the last value of a flag, or `None` if that value is empty.
    pub fn non_empty(&self, long: &str) -> Option<&str> {
        self.text(long).filter(|value| !value.is_empty())
    }

    /// Returns all values of a flag, in order.
    pub fn all<'a>(&'a self, long: &str) -> impl Iterator<Item = &'a str> {
        self.values
            .iter()
            .filter(move |(name, _)| *name == long)
            .map(|(_, value)| value.as_str())
    }

    /// Returns whether a boolean flag is true.
    pub fn is_enabled(&self, long: &str) -> bool {
        self.text(long) == Some("true")
    }

    /// Parses a flag's value as a number. The error includes the flag and the value.
    pub fn number<T: std::str::FromStr>(&self, long: &str) -> Result<Option<T>, String> {
        match self.text(long) {
            None | Some("") => Ok(None),
            Some(value) => value.parse().map(Some).map_err(|_| {
                format!("invalid value {value:?} for --{long}: not a number, or out of range")
            }),
        }
    }
}

/// Parses `args` against a flag table. If `stop_at_operand` is set, flag parsing stops at the first
/// operand. Otherwise, flags may appear anywhere before `--`.
///
/// Accepts `-x`, `--x`, `-long`, `--long=value`, `--long value`, `-xvalue` and combined short
/// flags.
pub fn parse(
    table: &[&'static str],
    args: &[String],
    stop_at_operand: bool,
) -> Result<ParsedArgs, String> {
    let flags = flags(table);
    let mut parsed = ParsedArgs::default();
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        if arg == "--" {
            parsed.operands.extend(rest.cloned());
            break;
        }
        if !arg.starts_with('-') || arg.len() == 1 {
            parsed.operands.push(arg.clone());
            if stop_at_operand {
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
                (Kind::Switch, Some(value)) => normalize_bool(flag.long, &value)?,
                (_, Some(value)) => value,
                (_, None) => require_value(flag, rest.next())?,
            };
            parsed.values.push((flag.long, value));
        } else if arg.starts_with("--") || !parse_short_flags(&flags, body, &mut rest, &mut parsed)?
        {
            return Err(format!("flag provided but not defined: {arg}"));
        }
    }
    Ok(parsed)
}

fn find<'a>(flags: &'a [Flag], name: &str) -> Option<&'a Flag> {
    let is_short = |flag: &Flag| flag.short.is_some_and(|short| name.chars().eq([short]));
    flags
        .iter()
        .find(|candidate| candidate.long == name || is_short(candidate))
}

fn require_value(flag: &Flag, next: Option<&String>) -> Result<String, String> {
    next.cloned()
        .ok_or_else(|| format!("flag needs an argument: --{}", flag.long))
}

/// Parses combined short flags such as `-itu0`. Only the last flag may take a value. Returns
/// `false` if a letter is not a known flag.
fn parse_short_flags<'a>(
    flags: &[Flag],
    body: &str,
    rest: &mut impl Iterator<Item = &'a String>,
    parsed: &mut ParsedArgs,
) -> Result<bool, String> {
    let mut found = Vec::new();
    for (index, letter) in body.char_indices() {
        let Some(flag) = flags.iter().find(|flag| flag.short == Some(letter)) else {
            return Ok(false);
        };
        if flag.kind == Kind::Switch {
            found.push((flag.long, "true".to_owned()));
            continue;
        }
        let attached = &body[index + letter.len_utf8()..];
        let value = if attached.is_empty() {
            require_value(flag, rest.next())?
        } else {
            attached.strip_prefix('=').unwrap_or(attached).to_owned()
        };
        found.push((flag.long, value));
        break;
    }
    parsed.values.extend(found);
    Ok(true)
}

fn normalize_bool(long: &str, value: &str) -> Result<String, String> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok("true".to_owned()),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok("false".to_owned()),
        _ => Err(format!(
            "invalid boolean value {value:?} for --{long}: expected true or false"
        )),
    }
}

#[cfg(test)]
mod tests;
