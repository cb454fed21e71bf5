//! Manages a container's class of service and monitoring group in resctrl (Intel RDT and
//! equivalents).
//!
//! See "IntelRdt" in config-linux.md of runtime-spec 1.3, and the kernel's
//! Documentation/filesystems/resctrl.rst.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use shoal_protocol::oci::IntelRdt;
use shoal_protocol::{Failure, ignore_missing};
use shoal_runtime::proc;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Names that resctrl uses in a group's directory, and that therefore cannot name a class.
const RESERVED_NAMES: [&str; 6] = [".", "..", "info", "mon_groups", "mon_data", "tasks"];
/// The value of linux.intelRdt.closID that selects the default group, in which every process
/// starts.
const DEFAULT_CLASS: &str = "/";

/// A container's class and monitoring group in resctrl.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Assignment {
    root: PathBuf,
    /// The directory of the class.
    class: PathBuf,
    /// Whether the class was created for this container, under its ID, and is removed with it.
    owned: bool,
    /// The directory of the container's own monitoring group.
    monitor: Option<PathBuf>,
    /// The schemata lines to apply to the class.
    schemata: Vec<String>,
}

/// Finds the resctrl mount point in the contents of /proc/self/mountinfo.
pub fn mount_point(mountinfo: &str) -> Option<PathBuf> {
    let mut mounts = proc::mounts(mountinfo).into_iter();
    Some(mounts.find(|mount| mount.kind == "resctrl")?.point)
}

impl Assignment {
    /// Validates the configuration against the resctrl filesystem at `root`, without creating
    /// anything. Errors name the invalid field.
    pub fn plan(root: Option<PathBuf>, id: &str, requested: &IntelRdt) -> Result<Self, Failure> {
        let reject = |field: &str, reason: String| {
            Err(Failure::invalid(
                format!("reading linux.intelRdt{field}"),
                reason,
            ))
        };
        let Some(root) = root else {
            return reject(
                "",
                "intelRdt is specified in config, but Intel RDT is not enabled: resctrl is not mounted; remove linux.intelRdt".to_owned(),
            );
        };
        let name = match requested.clos_id.as_str() {
            "" => id,
            clos_id => clos_id,
        };
        if name != DEFAULT_CLASS
            && (RESERVED_NAMES.contains(&name) || name.contains(['/', '\0', '\n']))
        {
            return reject(".closID", format!("invalid intelRdt.ClosID {name:?}"));
        }
        check_host_support(&root, requested)?;
        let schemata = schemata_lines(requested)?;
        let class = match name {
            DEFAULT_CLASS => root.clone(),
            name => root.join(name),
        };
        let is_present = class.is_dir();
        if !requested.clos_id.is_empty() && !is_present && schemata.is_empty() {
            return reject(
                ".closID",
                format!(
                    "class {name:?} does not exist and no schema is specified; create the class or set linux.intelRdt.schemata"
                ),
            );
        }
        let monitor = requested
            .enable_monitoring
            .then(|| class.join("mon_groups").join(id));
        let assignment = Self {
            owned: requested.clos_id.is_empty() && !is_present,
            root,
            class,
            monitor,
            schemata,
        };
        if is_present && !requested.clos_id.is_empty() {
            assignment.check_schemata_match()?;
        }
        Ok(assignment)
    }

    /// Checks that an existing class has the requested schemata. A shared class is never modified.
    fn check_schemata_match(&self) -> Result<(), Failure> {
        let current = self.read("schemata")?;
        let missing = self
            .schemata
            .iter()
            .find(|line| !schemata_contain(&current, line));
        missing.map_or(Ok(()), |line| {
            Err(Failure::invalid(
                "reading linux.intelRdt",
                format!(
                    "schema {line:?} does not match the schemata of class {}: {}; use another closID or remove the schemas",
                    self.class.display(),
                    current.trim().replace('\n', ", ")
                ),
            ))
        })
    }

    /// Creates any missing groups and adds the container's init process to them. `remove` undoes
    /// this.
    pub fn enter(&self, pid: i32) -> Result<(), Failure> {
        let created = self.make_dir(&self.class)?;
        if created || self.owned {
            self.set(&self.schemata)?;
        }
        if let Some(monitor) = &self.monitor {
            self.make_dir(monitor)?;
        }
        self.join(pid)
    }

    /// Adds a process to the class and monitoring group. Its future children inherit them.
    pub fn join(&self, pid: i32) -> Result<(), Failure> {
        // Join the class first, because a monitoring group only accepts processes of its class.
        for group in std::iter::once(&self.class).chain(&self.monitor) {
            self.write(&group.join("tasks"), &pid.to_string())?;
        }
        Ok(())
    }

    /// Updates the schemata of the class in a single write. The kernel applies all lines or reports
    /// the one that it rejects.
    pub fn set(&self, lines: &[String]) -> Result<(), Failure> {
        if lines.is_empty() {
            return Ok(());
        }
        let mut text = lines.join("\n");
        text.push('\n');
        self.write(&self.class.join("schemata"), &text)
    }

    /// Removes the groups that `enter` created exclusively for this container. Succeeds if they are
    /// already gone.
    pub fn remove(&self) -> Result<(), Failure> {
        let group = match &self.monitor {
            // Removing the class also removes its monitoring group.
            _ if self.owned => &self.class,
            Some(monitor) => monitor,
            None => return Ok(()),
        };
        ignore_missing(fs::remove_dir(group)).map_err(|error| {
            self.failure_with_status(format!("removing {}", group.display()), &error)
        })
    }

    /// Returns the container's statistics in the format of runc's `events --stats`.
    pub fn stats(&self) -> Map<String, Value> {
        let mut stats_map = Map::new();
        let schemata = self.read("schemata").unwrap_or_default();
        let all = fs::read_to_string(self.root.join("schemata")).unwrap_or_default();
        for (key, text, kind) in [
            ("l3_cache_schema_root", &all, "L3"),
            ("l3_cache_schema", &schemata, "L3"),
            ("mem_bw_schema_root", &all, "MB"),
            ("mem_bw_schema", &schemata, "MB"),
        ] {
            if let Some(line) = text.lines().map(str::trim).find(|line| line.contains(kind)) {
                stats_map.insert(key.to_owned(), json!(line));
            }
        }
        let lines: Vec<&str> = schemata.lines().map(str::trim).collect();
        stats_map.insert("schemata".to_owned(), json!(lines));
        for (key, directory, names) in [
            (
                "l3_cache_info",
                "L3",
                &["cbm_mask", "min_cbm_bits", "num_closids"][..],
            ),
            (
                "mem_bw_info",
                "MB",
                &[
                    "bandwidth_gran",
                    "delay_linear",
                    "min_bandwidth",
                    "num_closids",
                ],
            ),
        ] {
            let values = values(&self.root.join("info").join(directory), names);
            if !values.is_empty() {
                stats_map.insert(key.to_owned(), json!(values));
            }
        }
        stats_map.extend(self.monitoring_stats());
        stats_map
    }

    /// Returns the counters of the monitoring group (or of the class), with one entry per cache.
    fn monitoring_stats(&self) -> Map<String, Value> {
        let data = self
            .monitor
            .as_ref()
            .unwrap_or(&self.class)
            .join("mon_data");
        let mut caches: Vec<PathBuf> = fs::read_dir(data)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .collect();
        caches.sort_unstable();
        let mut stats_map = Map::new();
        for (key, names) in [
            ("mbm_stats", &["mbm_total_bytes", "mbm_local_bytes"][..]),
            ("cmt_stats", &["llc_occupancy"]),
        ] {
            let read_counters = |cache: &PathBuf| {
                let mut counters = values(cache, names);
                counters.retain(|_, value| value.is_number());
                counters
            };
            let values: Vec<Map<String, Value>> = caches
                .iter()
                .map(read_counters)
                .filter(|values| !values.is_empty())
                .collect();
            if !values.is_empty() {
                stats_map.insert(key.to_owned(), json!(values));
            }
        }
        stats_map
    }

    fn read(&self, name: &str) -> Result<String, Failure> {
        let path = self.class.join(name);
        fs::read_to_string(&path).map_err(|error| {
            self.failure_with_status(format!("reading {}", path.display()), &error)
        })
    }

    /// Creates a directory. Returns false if it already exists.
    fn make_dir(&self, path: &Path) -> Result<bool, Failure> {
        match fs::create_dir(path) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            Err(error) => {
                Err(self.failure_with_status(format!("creating {}", path.display()), &error))
            }
        }
    }

    fn write(&self, path: &Path, text: &str) -> Result<(), Failure> {
        // Use a single write, which the kernel applies atomically. resctrl does not allow creating
        // files, so only existing ones can be opened.
        fs::write(path, text).map_err(|error| {
            let line = text.trim().replace('\n', ", ");
            self.failure_with_status(format!("writing {line:?} to {}", path.display()), &error)
        })
    }

    /// Creates a failure that includes resctrl's `last_cmd_status`.
    fn failure_with_status(&self, operation: String, error: &io::Error) -> Failure {
        let mut failure = Failure::io(format!("linux.intelRdt: {operation}"), error);
        if let Ok(status) = fs::read_to_string(self.root.join("info/last_cmd_status")) {
            failure.message = format!(
                "{}, last_cmd_status: {}",
                failure.message,
                status.trim().replace('\n', "; ")
            );
        }
        failure
    }
}

/// Rejects features that the host's resctrl does not support.
fn check_host_support(root: &Path, requested: &IntelRdt) -> Result<(), Failure> {
    let info = root.join("info");
    let has_info = |names: &[&str]| names.iter().any(|name| info.join(name).exists());
    let monitor_features = fs::read_to_string(info.join("L3_MON/mon_features")).unwrap_or_default();
    let monitor_features = |prefix: &str| {
        monitor_features
            .lines()
            .any(|line| line.starts_with(prefix))
    };
    for (field, is_requested, is_present, feature) in [
        (
            "l3CacheSchema",
            !requested.l3_cache_schema.is_empty(),
            has_info(&["L3", "L3CODE"]),
            "RDT/CAT",
        ),
        (
            "memBwSchema",
            !requested.mem_bw_schema.is_empty(),
            has_info(&["MB"]),
            "RDT/MBA",
        ),
        (
            "enableMonitoring",
            requested.enable_monitoring,
            has_info(&["L3_MON"]),
            "RDT monitoring",
        ),
        (
            "enableCMT",
            requested.enable_cmt,
            monitor_features("llc_occupancy"),
            "RDT/CMT",
        ),
        (
            "enableMBM",
            requested.enable_mbm,
            monitor_features("mbm_"),
            "RDT/MBM",
        ),
    ] {
        if is_requested && !is_present {
            return Err(Failure::invalid(
                format!("reading linux.intelRdt.{field}"),
                format!(
                    "intelRdt.{field} is specified in config, but Intel {feature} is not enabled"
                ),
            ));
        }
    }
    Ok(())
}

/// Returns the schemata lines for the class: l3CacheSchema, memBwSchema, then schemata.
fn schemata_lines(requested: &IntelRdt) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for (field, schema) in [
        ("l3CacheSchema", &requested.l3_cache_schema),
        ("memBwSchema", &requested.mem_bw_schema),
    ] {
        // Some callers put several cache types into one field, one per line.
        let field_lines = schema
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty());
        lines.extend(field_lines.map(str::to_owned));
        check_line(field, schema, true)?;
    }
    for schema in &requested.schemata {
        check_line("schemata", schema, false)?;
        lines.extend((!schema.is_empty()).then(|| schema.clone()));
    }
    Ok(lines)
}

fn check_line(field: &str, schema: &str, allow_multiline: bool) -> Result<(), Failure> {
    let is_forbidden =
        |character: char| character.is_control() && !(allow_multiline && character == '\n');
    if schema.is_empty() || (schema.contains(':') && !schema.contains(is_forbidden)) {
        return Ok(());
    }
    Err(Failure::invalid(
        format!("reading linux.intelRdt.{field}"),
        format!("{schema:?} is not a schemata line such as \"L3:0=ff;1=f\""),
    ))
}

/// Returns whether the contents of a `schemata` file include every value in `line`. Masks are
/// hexadecimal, and bandwidths are decimal.
fn schemata_contain(schemata: &str, line: &str) -> bool {
    let Some((kind, requested)) = line.split_once(':') else {
        return false;
    };
    let radix = if kind.trim().starts_with("MB") {
        10
    } else {
        16
    };
    let parts = |values: &str| -> Vec<(String, String)> {
        values
            .split(';')
            .filter_map(|part| part.split_once('='))
            .map(|(cache, value)| {
                (
                    cache.trim().to_owned(),
                    normalize_number(value.trim(), radix),
                )
            })
            .collect()
    };
    let current: Vec<(String, String)> = schemata
        .lines()
        .filter_map(|line| line.split_once(':'))
        .filter(|(other, _)| other.trim() == kind.trim())
        .flat_map(|(_, values)| parts(values))
        .collect();
    let requested = parts(requested);
    !requested.is_empty() && requested.iter().all(|part| current.contains(part))
}

/// Normalizes a number so that leading zeros do not affect comparison. Other text is returned
/// unchanged.
fn normalize_number(text: &str, radix: u32) -> String {
    u64::from_str_radix(text, radix).map_or_else(|_| text.to_owned(), |value| value.to_string())
}

/// Reads the named files in a directory, skipping missing ones. Decimal values are returned as
/// numbers.
fn values(directory: &Path, names: &[&str]) -> Map<String, Value> {
    let read = |name: &&str| {
        let text = fs::read_to_string(directory.join(name)).ok()?;
        let value = match text.trim().parse::<u64>() {
            Ok(number) if *name != "cbm_mask" => json!(number),
            _ => json!(text.trim()),
        };
        Some(((*name).to_owned(), value))
    };
    names.iter().filter_map(read).collect()
}

#[cfg(test)]
mod tests;
