//! Represents each limit as a write to a control file, and applies the writes in a valid order.

use super::files::Files;
use crate::sys;
use shoal_protocol::{Failure, FailureCode};
use std::io;
use std::path::Path;

/// A value from the configuration, expressed as a write to a control file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The configuration field, relative to `linux.resources`.
    pub field: String,
    pub file: String,
    /// An alternative file and value, which are used if the kernel does not have `file`.
    pub other: Option<(String, String)>,
    pub value: String,
    /// Whether a missing file is an error. It is not if the value means unlimited, or matches what
    /// such a kernel always does.
    pub required: bool,
}

impl Write {
    /// Creates a required write.
    pub fn new(field: impl Into<String>, file: impl Into<String>, value: impl ToString) -> Self {
        Self {
            field: field.into(),
            file: file.into(),
            other: None,
            value: value.to_string(),
            required: true,
        }
    }

    /// Sets the alternative file and value for kernels that lack the first file.
    pub fn or(mut self, file: impl Into<String>, value: impl ToString) -> Self {
        self.other = Some((file.into(), value.to_string()));
        self
    }

    /// If `is_optional` is true, the write is skipped when the file is missing.
    pub fn optional_if(mut self, is_optional: bool) -> Self {
        self.required &= !is_optional;
        self
    }
}

/// Returns the value if it is set and not zero. As in runc, 0 means unset.
pub fn non_zero<T: PartialEq + Default>(value: Option<T>) -> Option<T> {
    value.filter(|value| *value != T::default())
}

/// Performs the writes in order. Some pairs of values, such as memory and memory plus swap, or CPU
/// quota, period and burst, are accepted only in an order that depends on the previous values. A
/// write that fails with EINVAL is therefore retried once after the others.
pub fn apply(files: &dyn Files, dir: &Path, writes: &[Write]) -> Result<(), Failure> {
    let mut retries = Vec::new();
    for write in writes {
        match write_setting(files, dir, write) {
            Err(error) if sys::has_errno(&error, libc::EINVAL) && writes.len() > 1 => {
                retries.push(write)
            }
            Err(error) => return Err(write_failure(files, dir, write, &error)),
            Ok(()) => {}
        }
    }
    for write in retries {
        write_setting(files, dir, write)
            .map_err(|error| write_failure(files, dir, write, &error))?;
    }
    Ok(())
}

fn write_setting(files: &dyn Files, dir: &Path, write: &Write) -> io::Result<()> {
    let is_not_found = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let mut result = files.write(&dir.join(&write.file), &write.value);
    if let (Err(error), Some((file, value))) = (&result, &write.other)
        && is_not_found(error)
    {
        result = files.write(&dir.join(file), value);
    }
    match result {
        Err(error) if is_not_found(&error) && !write.required => Ok(()),
        other => other,
    }
}

fn write_failure(files: &dyn Files, dir: &Path, write: &Write, error: &io::Error) -> Failure {
    let operation = format!(
        "setting linux.resources.{}: writing {:?} to {}",
        write.field,
        write.value,
        dir.join(&write.file).display()
    );
    let mut failure = Failure::io(operation, error);
    if error.kind() == io::ErrorKind::NotFound {
        failure.message = "this kernel has no such file, so the limit cannot be enforced".into();
    }
    if matches!(
        error.raw_os_error(),
        Some(libc::EINVAL | libc::ERANGE | libc::ENODEV)
    ) {
        failure.code = FailureCode::Invalid;
    }
    if sys::has_errno(error, libc::EBUSY)
        && write.file.starts_with("memory.")
        && let Ok(used) = files.read(&dir.join("memory.usage_in_bytes"))
    {
        failure.message += &format!(" (current usage: {} bytes)", used.trim());
    }
    failure
}

#[cfg(test)]
mod tests;
