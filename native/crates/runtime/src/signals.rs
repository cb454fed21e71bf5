//! Signals by name and number, and what a wait status means.

/// Names of the signals from 1 on, in the numbers of x86 and arm.
const NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];
const REAL_TIME_MIN: i32 = 34;
const REAL_TIME_MAX: i32 = 64;

/// The number of `SIGTERM`, `term`, `15`, `RTMIN+3` or `SIGRTMAX-1`; None when there is no such signal.
pub fn number(name: &str) -> Option<i32> {
    if let Ok(number) = name.parse::<i32>() {
        return (1..=REAL_TIME_MAX).contains(&number).then_some(number);
    }
    let upper = name.to_ascii_uppercase();
    let short = upper.strip_prefix("SIG").unwrap_or(&upper);
    if let Some((number, _)) = (1..).zip(NAMES).find(|(_, name)| *name == short) {
        return Some(number);
    }
    let offset = |rest: &str, sign: char| -> Option<i32> {
        if rest.is_empty() {
            Some(0)
        } else {
            rest.strip_prefix(sign)?.parse().ok()
        }
    };
    let number = if let Some(rest) = short.strip_prefix("RTMIN") {
        REAL_TIME_MIN.checked_add(offset(rest, '+')?)?
    } else {
        REAL_TIME_MAX.checked_sub(offset(short.strip_prefix("RTMAX")?, '-')?)?
    };
    (REAL_TIME_MIN..=REAL_TIME_MAX)
        .contains(&number)
        .then_some(number)
}

/// `SIGTERM` for 15; `SIG35` for one without a name.
pub fn name(number: i32) -> String {
    match (1..).zip(NAMES).find(|(value, _)| *value == number) {
        Some((_, name)) => format!("SIG{name}"),
        None => format!("SIG{number}"),
    }
}

/// Exit code (128+signal when killed by one) and the signal's name of a raw wait status.
pub fn exit_of(status: i32) -> (i32, Option<String>) {
    if libc::WIFSIGNALED(status) {
        let signal = libc::WTERMSIG(status);
        return (128 + signal, Some(name(signal)));
    }
    (libc::WEXITSTATUS(status), None)
}

#[cfg(test)]
mod tests;
