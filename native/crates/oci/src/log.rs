//! Logs errors, warnings and debug messages to standard error, a file, syslog or journald. The file
//! formats are the ones that Podman, containerd and Docker parse.

use serde_json::json;
use shoal_logs::record::Timestamp;
use shoal_protocol::describe;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;

/// The severity of a message, as a syslog(3) priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Error = 3,
    Warning = 4,
    Debug = 7,
}

impl Level {
    fn as_str(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// The syslog(3) facility for user-level messages.
const FACILITY_USER: u8 = 1 << 3;

enum Sink {
    Stderr,
    File(File),
    Syslog(UnixDatagram, String),
    Journal(UnixDatagram, String),
}

/// The logger for a command.
pub struct Log {
    sink: Sink,
    json: bool,
    debug: bool,
}

impl Log {
    /// Creates a logger for use before the logging flags are parsed.
    pub fn stderr() -> Self {
        Self {
            sink: Sink::Stderr,
            json: false,
            debug: false,
        }
    }

    /// Creates a logger from `--log`, `--log-format` and `--debug`. `target` is a path,
    /// `file:PATH`, `syslog:NAME` or `journald:NAME`.
    pub fn open(target: Option<&str>, format: Option<&str>, debug: bool) -> Result<Self, String> {
        let json = match format {
            None | Some("" | "text") => false,
            Some("json") => true,
            Some(other) => {
                return Err(format!(
                    "invalid --log-format {other:?}: expected text or json"
                ));
            }
        };
        let sink = match target {
            None | Some("") => Sink::Stderr,
            Some(target) => sink(target)?,
        };
        Ok(Self { sink, json, debug })
    }

    /// Logs an error. It is always also written to standard error, as one line.
    pub fn error(&self, message: &str) {
        self.write_line(Level::Error, message);
        if !matches!(self.sink, Sink::Stderr) {
            to_stderr(&format!("{}\n", one_line(message)));
        }
    }

    /// Logs a problem that does not stop the command.
    pub fn warning(&self, message: &str) {
        self.write_line(Level::Warning, message);
    }

    /// Logs a debug message. `message` is evaluated only if `--debug` is set.
    pub fn debug(&self, message: impl FnOnce() -> String) {
        if self.debug {
            self.write_line(Level::Debug, &message());
        }
    }

    fn write_line(&self, level: Level, message: &str) {
        let message = one_line(message);
        match &self.sink {
            Sink::Stderr if !self.json && level == Level::Error => {
                to_stderr(&format!("{message}\n"));
            }
            Sink::Stderr => to_stderr(&self.formatted(level, &message)),
            // A failed log write must not fail the command.
            Sink::File(file) => {
                drop((&*file).write_all(self.formatted(level, &message).as_bytes()))
            }
            Sink::Syslog(socket, name) => {
                let text = format!("<{}>{name}: {message}", FACILITY_USER | level as u8);
                drop(socket.send(text.as_bytes()));
            }
            Sink::Journal(socket, name) => {
                let text = format!(
                    "PRIORITY={}\nSYSLOG_IDENTIFIER={name}\nMESSAGE={message}\n",
                    level as u8
                );
                drop(socket.send(text.as_bytes()));
            }
        }
    }

    fn formatted(&self, level: Level, message: &str) -> String {
        let now = Timestamp {
            nanoseconds: 0,
            ..Timestamp::now()
        };
        let time = now.rfc3339();
        if self.json {
            let line = json!({"level": level.as_str(), "msg": message, "time": time});
            return format!("{line}\n");
        }
        let quoted = message.replace('\\', "\\\\").replace('"', "\\\"");
        format!(
            "time=\"{time}\" level={} msg=\"{quoted}\"\n",
            level.as_str()
        )
    }
}

fn sink(target: &str) -> Result<Sink, String> {
    let (kind, value) = match target.split_once(':') {
        Some((kind, value)) if !target.starts_with(['/', '.']) => (kind, value),
        _ => ("file", target),
    };
    let datagram = |path: &str| -> Result<UnixDatagram, String> {
        let socket = UnixDatagram::unbound()
            .map_err(|error| format!("--log {target:?}: {}", describe(&error)))?;
        // Ignore connection errors. If no logging daemon is listening, messages are dropped.
        drop(socket.connect(path));
        Ok(socket)
    };
    match kind {
        "file" => OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o644)
            .open(value)
            .map(Sink::File)
            .map_err(|error| format!("opening --log {value:?}: {}", describe(&error))),
        "syslog" => Ok(Sink::Syslog(datagram("/dev/log")?, value.to_owned())),
        "journald" => Ok(Sink::Journal(
            datagram("/run/systemd/journal/socket")?,
            value.to_owned(),
        )),
        other => Err(format!(
            "invalid --log {target:?}: {other:?} is not one of file, syslog and journald"
        )),
    }
}

/// Escapes control characters, which could split the line or send escape sequences to the reader's
/// terminal.
fn one_line(message: &str) -> String {
    let mut line = String::with_capacity(message.len());
    for character in message.trim_end().chars() {
        if character.is_control() {
            write!(line, "{}", character.escape_default()).expect("writing to a string");
        } else {
            line.push(character);
        }
    }
    line
}

fn to_stderr(text: &str) {
    // Ignore errors, because there is nowhere else to report them.
    drop(std::io::stderr().write_all(text.as_bytes()));
}

#[cfg(test)]
mod tests;
