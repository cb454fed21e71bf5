//! Scopes: where systemd runs the machine, it makes a container's control group, because it resets groups that others have made.

mod dbus;
mod properties;
#[cfg(test)]
mod tests;

pub use dbus::{Property, Value};
pub use properties::{initial, limits};

use dbus::{Arguments, CallError, Connection, Target};
use shoal_protocol::{Doing, Failure};
use std::io;
use std::path::Path;
use std::time::Duration;

/// Is there exactly where systemd is the first process (sd_booted(3)).
const BOOTED: &str = "/run/systemd/system";
/// Names the system bus, and no other is tried then.
const BUS_VARIABLE: &str = "DBUS_SYSTEM_BUS_ADDRESS";
/// The system bus, and systemd's own socket for root where no bus runs.
const ADDRESSES: &str = "unix:path=/run/dbus/system_bus_socket;unix:path=/run/systemd/private";
/// How long systemd may take for one scope, as with runc.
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

/// Whether systemd runs this machine.
pub fn is_running() -> bool {
    Path::new(BOOTED)
        .symlink_metadata()
        .is_ok_and(|meta| meta.is_dir())
}

/// Transient scope of one container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    /// Its name, with `.scope`.
    unit: String,
    slice: String,
    /// Addresses of the bus.
    bus: String,
    timeout: Duration,
}

impl Scope {
    /// The scope whose control group is `path` (`cgroup::paths::resolve`).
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

    /// Has systemd make the scope around a process, and leave the group to us. `properties` are those that it would set otherwise.
    pub fn start(&self, pid: i32, properties: &[Property]) -> Result<(), Failure> {
        let doing = format!("asking systemd for scope {}", self.unit);
        let mut all = vec![
            ("Description", Value::Text("shoal-core container".into())),
            ("Slice", Value::Text(self.slice.clone())),
            ("Delegate", Value::Flag(true)),
            ("PIDs", Value::Pids(vec![pid.cast_unsigned()])),
            ("DefaultDependencies", Value::Flag(false)),
        ];
        all.extend_from_slice(properties);
        let mut bus = self.connect()?;
        let mut ask = || {
            let arguments = Arguments::default().text(&self.unit).text("replace");
            job(
                &mut bus,
                "StartTransientUnit",
                arguments.properties(&all).no_units(),
            )
        };
        let mut started = ask();
        if matches!(&started, Err(CallError::Refused { name, .. }) if name.ends_with(".UnitExists"))
        {
            // A scope that has failed keeps its name until it is reset.
            self.reset()?;
            started = ask();
        }
        let failed = match started {
            Ok(result) if result == "done" => return Ok(()),
            Ok(result) => Failure::system(doing, format!("its job ended as {result:?}")),
            Err(error) => failure(&doing, error),
        };
        // The first failure is the one to tell.
        drop(self.reset());
        Err(failed)
    }

    /// Changes properties until the scope ends.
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
                    &format!("telling systemd the limits of {}", self.unit),
                    error,
                )
            })
    }

    /// Ends the scope; one that is gone is fine.
    pub fn stop(&self) -> Result<(), Failure> {
        let arguments = Arguments::default().text(&self.unit).text("replace");
        match job(&mut self.connect()?, "StopUnit", arguments) {
            Err(CallError::Refused { name, .. }) if name.ends_with(".NoSuchUnit") => Ok(()),
            Err(error) => Err(failure(&format!("ending scope {}", self.unit), error)),
            Ok(_) => self.reset(),
        }
    }

    /// Has systemd forget a failure of the scope, with which it would keep the name.
    fn reset(&self) -> Result<(), Failure> {
        let arguments = Arguments::default().text(&self.unit);
        match self.connect()?.call(&MANAGER, "ResetFailedUnit", arguments) {
            Err(CallError::Io(error)) => {
                Err(error).doing(format_args!("resetting scope {}", self.unit))
            }
            // Refused where there is no such unit any more.
            _ => Ok(()),
        }
    }

    fn connect(&self) -> Result<Connection, Failure> {
        let connect = || -> Result<Connection, CallError> {
            let mut bus = Connection::open(&self.bus, self.timeout)?;
            match bus.call(&BUS, "Hello", Arguments::default()) {
                // systemd's own socket is no bus, and sends its signals to everybody.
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

/// Calls a method that gives a job, and waits for the job's result.
fn job(bus: &mut Connection, member: &str, arguments: Arguments) -> Result<String, CallError> {
    let job = bus.call(&MANAGER, member, arguments)?.texts;
    loop {
        // Job, unit and result.
        let removed = bus.signal("JobRemoved")?.texts;
        if let [path, _, result] = &removed[..]
            && job.first() == Some(path)
        {
            return Ok(result.clone());
        }
    }
}

fn failure(doing: &str, error: CallError) -> Failure {
    match error {
        CallError::Io(error) if error.kind() == io::ErrorKind::TimedOut => {
            Failure::system(doing, "systemd did not answer in time")
        }
        CallError::Io(error) => Failure::io(doing, &error),
        CallError::Refused { name, message } => {
            Failure::system(doing, format!("{message} ({name})"))
        }
    }
}
