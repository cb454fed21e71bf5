//! Where errors, warnings and debug lines go: standard error, a file in the formats that podman, containerd and docker parse, syslog or the journal.

use serde_json::json;
use shoal_logs::record::Timestamp;
use shoal_protocol::describe;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;

/// Severity of a line, as the priority of syslog(3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Error = 3,
    Warning = 4,
    Debug = 7,
}

impl Level {
    fn word(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// User-level messages of syslog(3).
const FACILITY_USER: u8 = 1 << 3;

enum Sink {
    Stderr,
    File(File),
    Syslog(UnixDatagram, String),
    Journal(UnixDatagram, String),
}

/// One log for the life of the command.
pub struct Log {
    sink: Sink,
    json: bool,
    debug: bool,
}

impl Log {
    /// The log before its flags are known.
    pub fn stderr() -> Self {
        Self {
            sink: Sink::Stderr,
            json: false,
            debug: false,
        }
    }

    /// The log that `--log`, `--log-format` and `--debug` ask for. `to` is a path, `file:PATH`, `syslog:NAME` or `journald:NAME`.
    pub fn open(to: Option<&str>, format: Option<&str>, debug: bool) -> Result<Self, String> {
        let json = match format {
            None | Some("" | "text") => false,
            Some("json") => true,
            Some(other) => {
                return Err(format!(
                    "invalid --log-format {other:?}: it is text or json"
                ));
            }
        };
        let sink = match to {
            None | Some("") => Sink::Stderr,
            Some(to) => sink(to)?,
        };
        Ok(Self { sink, json, debug })
    }

    /// Says why the command failed; always on standard error too, as one line.
    pub fn error(&self, message: &str) {
        self.line(Level::Error, message);
        if !matches!(self.sink, Sink::Stderr) {
            to_stderr(&format!("{}\n", one_line(message)));
        }
    }

    /// Says what was not as asked and does not stop the command.
    pub fn warning(&self, message: &str) {
        self.line(Level::Warning, message);
    }

    /// Says what is being done, when `--debug` asks for it; `message` is made only then.
    pub fn debug(&self, message: impl FnOnce() -> String) {
        if self.debug {
            self.line(Level::Debug, &message());
        }
    }

    fn line(&self, level: Level, message: &str) {
        let message = one_line(message);
        match &self.sink {
            Sink::Stderr if !self.json && level == Level::Error => {
                to_stderr(&format!("{message}\n"));
            }
            Sink::Stderr => to_stderr(&self.formatted(level, &message)),
            // A log that cannot be written to must not fail the command.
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
            let line = json!({"level": level.word(), "msg": message, "time": time});
            return format!("{line}\n");
        }
        let quoted = message.replace('\\', "\\\\").replace('"', "\\\"");
        format!("time=\"{time}\" level={} msg=\"{quoted}\"\n", level.word())
    }
}

fn sink(to: &str) -> Result<Sink, String> {
    let (kind, value) = match to.split_once(':') {
        Some((kind, value)) if !to.starts_with(['/', '.']) => (kind, value),
        _ => ("file", to),
    };
    let datagram = |path: &str| -> Result<UnixDatagram, String> {
        let socket = UnixDatagram::unbound()
            .map_err(|error| format!("--log {to:?}: {}", describe(&error)))?;
        // Nobody listening means that nobody wants to know.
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
            "invalid --log {to:?}: {other:?} is not one of file, syslog and journald"
        )),
    }
}

/// Control characters would make two lines of one, or talk to the reader's terminal.
fn one_line(message: &str) -> String {
    let mut line = String::with_capacity(message.len());
    for letter in message.trim_end().chars() {
        if letter.is_control() {
            write!(line, "{}", letter.escape_default()).expect("writing to a string");
        } else {
            line.push(letter);
        }
    }
    line
}

fn to_stderr(text: &str) {
    // There is nowhere left to complain to.
    drop(std::io::stderr().write_all(text.as_bytes()));
}

#[cfg(test)]
mod tests;
