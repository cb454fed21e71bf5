//! Manages systemd scopes. On a systemd host, systemd must create a container's cgroup, because it
//! resets cgroups that other programs created.

mod dbus;
mod properties;
#[cfg(test)]
mod tests;

pub use dbus::{Property, Value};
pub use properties::{initial, limits};

use dbus::{Arguments, CallError, Connection, Target};
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::path::Path;
use std::time::Duration;

/// A directory that exists only if systemd is the init system (sd_booted(3)).
const BOOTED: &str = "/run/systemd/system";
/// The environment variable that overrides the system bus address. If it is set, no other address
/// is tried.
const BUS_VARIABLE: &str = "DBUS_SYSTEM_BUS_ADDRESS";
/// The system bus, followed by systemd's private socket, which root can use if no bus is running.
const ADDRESSES: &str = "unix:path=/run/dbus/system_bus_socket;unix:path=/run/systemd/private";
/// The timeout for a scope operation, as in runc.
const TIMEOUT: Duration = Duration::from_secs(30);

const BUS: Target = Target {
    name: "org.freedesktop.DBus",
    path: "/org/freedesktop/DBus",
    interface: "org.freedesktop.DBus",
};
const MANAGER: Target = Target {
    name: "org.freedesktop.systemd1",
    path: "/org/freedesktop/systemd1",
    interface: "org.freedesktop.systemd1.Manager",
};
const JOB_REMOVED: &str = "type='signal',sender='org.freedesktop.systemd1',interface='org.freedesktop.systemd1.Manager',member='JobRemoved'";

/// Returns whether systemd is the host's init system.
pub fn is_running() -> bool {
    Path::new(BOOTED)
        .symlink_metadata()
        .is_ok_and(|meta| meta.is_dir())
}

/// The transient scope of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    /// The unit name, including `.scope`.
    unit: String,
    slice: String,
    /// The bus addresses to try.
    bus: String,
    timeout: Duration,
}

impl Scope {
    /// Returns the scope for the cgroup `path` (`cgroup::paths::resolve`).
    pub fn new(path: &str) -> Self {
        let bus = std::env::var(BUS_VARIABLE).unwrap_or_default();
        let mut parts = path.rsplit('/');
        Self {
            unit: parts.next().unwrap_or_default().to_owned(),
            slice: match parts.next() {
                None | Some("") => "-.slice".to_owned(),
                Some(slice) => slice.to_owned(),
            },
            bus: if bus.is_empty() {
                ADDRESSES.to_owned()
            } else {
                bus
            },
            timeout: TIMEOUT,
        }
    }

    /// Has systemd create the scope with the process in it, and delegate the cgroup to the runtime.
    /// `properties` override the defaults that systemd would apply.
    pub fn start(&self, pid: i32, properties: &[Property]) -> Result<(), Failure> {
        let operation = format!("starting systemd scope {}", self.unit);
        let mut unit_properties = vec![
            ("Description", Value::Text("shoal-core container".into())),
            ("Slice", Value::Text(self.slice.clone())),
            ("Delegate", Value::Flag(true)),
            ("PIDs", Value::Pids(vec![pid.cast_unsigned()])),
            ("DefaultDependencies", Value::Flag(false)),
        ];
        unit_properties.extend_from_slice(properties);
        let mut bus = self.connect()?;
        let mut start_unit = || {
            let arguments = Arguments::default().text(&self.unit).text("replace");
            job(
                &mut bus,
                "StartTransientUnit",
                arguments.properties(&unit_properties).no_units(),
            )
        };
        let mut started = start_unit();
        if matches!(&started, Err(CallError::Refused { name, .. }) if name.ends_with(".UnitExists"))
        {
            // A failed scope keeps its name until it is reset.
            self.reset()?;
            started = start_unit();
        }
        let failed = match started {
            Ok(result) if result == "done" => return Ok(()),
            Ok(result) => Failure::system(
                operation,
                format!("the job finished with result {result:?}"),
            ),
            Err(error) => failure(&operation, error),
        };
        // Ignore cleanup errors, so that the original failure is reported.
        drop(self.reset());
        Err(failed)
    }

    /// Updates properties for the lifetime of the scope.
    pub fn set(&self, properties: &[Property]) -> Result<(), Failure> {
        let arguments = Arguments::default().text(&self.unit).flag(true);
        self.connect()?
            .call(
                &MANAGER,
                "SetUnitProperties",
                arguments.properties(properties),
            )
            .map(drop)
            .map_err(|error| {
                failure(
                    &format!("updating the systemd limits of {}", self.unit),
                    error,
                )
            })
    }

    /// Stops the scope. Succeeds if it no longer exists.
    pub fn stop(&self) -> Result<(), Failure> {
        let arguments = Arguments::default().text(&self.unit).text("replace");
        match job(&mut self.connect()?, "StopUnit", arguments) {
            Err(CallError::Refused { name, .. }) if name.ends_with(".NoSuchUnit") => Ok(()),
            Err(error) => Err(failure(&format!("stopping scope {}", self.unit), error)),
            Ok(_) => self.reset(),
        }
    }

    /// Clears the scope's failed state, so that systemd releases its name.
    fn reset(&self) -> Result<(), Failure> {
        let arguments = Arguments::default().text(&self.unit);
        match self.connect()?.call(&MANAGER, "ResetFailedUnit", arguments) {
            Err(CallError::Io(error)) => {
                Err(error).context(format_args!("resetting scope {}", self.unit))
            }
            // systemd returns an error if the unit no longer exists.
            _ => Ok(()),
        }
    }

    fn connect(&self) -> Result<Connection, Failure> {
        let connect = || -> Result<Connection, CallError> {
            let mut bus = Connection::open(&self.bus, self.timeout)?;
            match bus.call(&BUS, "Hello", Arguments::default()) {
                // systemd's private socket is not a bus. It rejects Hello and sends signals to all
                // clients.
                Err(CallError::Refused { .. }) => {}
                other => {
                    other?;
                    bus.call(&BUS, "AddMatch", Arguments::default().text(JOB_REMOVED))?;
                }
            }
            Ok(bus)
        };
        connect().map_err(|error| {
            failure(
                "systemd cgroup flag passed, but systemd support for managing cgroups is not available",
                error,
            )
        })
    }
}

/// Calls a method that returns a job, and waits for the job's result.
fn job(bus: &mut Connection, member: &str, arguments: Arguments) -> Result<String, CallError> {
    let job = bus.call(&MANAGER, member, arguments)?.texts;
    loop {
        // The signal's strings are the job path, the unit and the result.
        let removed = bus.signal("JobRemoved")?.texts;
        if let [path, _, result] = &removed[..]
            && job.first() == Some(path)
        {
            return Ok(result.clone());
        }
    }
}

fn failure(operation: &str, error: CallError) -> Failure {
    match error {
        CallError::Io(error) if error.kind() == io::ErrorKind::TimedOut => {
            Failure::system(operation, "systemd did not respond in time")
        }
        CallError::Io(error) => Failure::io(operation, &error),
        CallError::Refused { name, message } => {
            Failure::system(operation, format!("{message} ({name})"))
        }
    }
}
