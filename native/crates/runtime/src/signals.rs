//! Converts between signal names and numbers, and decodes wait statuses.

/// The names of signals 1 to 31, as numbered on x86 and ARM.
const NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];
const REAL_TIME_MIN: i32 = 34;
const REAL_TIME_MAX: i32 = 64;

/// Parses a signal such as `SIGTERM`, `term`, `15`, `RTMIN+3` or `SIGRTMAX-1`. Returns `None` if
/// there is no such signal.
pub fn number(name: &str) -> Option<i32> {
    if let Ok(number) = name.parse::<i32>() {
        return (1..=REAL_TIME_MAX).contains(&number).then_some(number);
    }
    let upper = name.to_ascii_uppercase();
    let unprefixed = upper.strip_prefix("SIG").unwrap_or(&upper);
    if let Some((number, _)) = (1..).zip(NAMES).find(|(_, name)| *name == unprefixed) {
        return Some(number);
    }
    let offset = |rest: &str, sign: char| -> Option<i32> {
        if rest.is_empty() {
            Some(0)
        } else {
            rest.strip_prefix(sign)?.parse().ok()
        }
    };
    let number = if let Some(rest) = unprefixed.strip_prefix("RTMIN") {
        REAL_TIME_MIN.checked_add(offset(rest, '+')?)?
    } else {
        REAL_TIME_MAX.checked_sub(offset(unprefixed.strip_prefix("RTMAX")?, '-')?)?
    };
    (REAL_TIME_MIN..=REAL_TIME_MAX)
        .contains(&number)
        .then_some(number)
}

/// Returns the name of a signal, such as `SIGTERM` for 15, or `SIG35` for a signal that has no
/// name.
pub fn name(number: i32) -> String {
    match (1..).zip(NAMES).find(|(value, _)| *value == number) {
        Some((_, name)) => format!("SIG{name}"),
        None => format!("SIG{number}"),
    }
}

/// Decodes a wait status into an exit code and, if the process was killed, the signal name. A
/// killed process has exit code 128 plus the signal number.
pub fn decode_wait_status(status: i32) -> (i32, Option<String>) {
    if libc::WIFSIGNALED(status) {
        let signal = libc::WTERMSIG(status);
        return (128 + signal, Some(name(signal)));
    }
    (libc::WEXITSTATUS(status), None)
}

#[cfg(test)]
mod tests;
