//! One limit as one write to one file, and the order in which the writes of a group are made.

use super::files::Files;
use crate::sys;
use shoal_protocol::{Failure, FailureCode};
use std::io;
use std::path::Path;

/// One value of the configuration in the kernel's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// Where in the configuration it comes from, below `linux.resources`.
    pub field: String,
    pub file: String,
    /// The same thing on other kernels: its file and value, tried when `file` is not there.
    pub other: Option<(String, String)>,
    pub value: String,
    /// A kernel without the file is an error. Not so where the value asks for no limit, or for something that such a kernel always does.
    pub required: bool,
}

impl Write {
    /// A limit that must be kept.
    pub fn new(field: impl Into<String>, file: impl Into<String>, value: impl ToString) -> Self {
        Self {
            field: field.into(),
            file: file.into(),
            other: None,
            value: value.to_string(),
            required: true,
        }
    }

    /// With another file and value for kernels that lack the first.
    pub fn or(mut self, file: impl Into<String>, value: impl ToString) -> Self {
        self.other = Some((file.into(), value.to_string()));
        self
    }

    /// Without the file nothing is lost, when `so`.
    pub fn skip_if(mut self, so: bool) -> Self {
        self.required &= !so;
        self
    }
}

/// A value of the configuration, if it asks for something: 0 does not, as runc has it.
pub fn asked<T: PartialEq + Default>(value: Option<T>) -> Option<T> {
    value.filter(|value| *value != T::default())
}

/// Makes the writes in their order. Some values are only taken in the right order, which depends on what was there before
/// (memory and memory+swap, quota and period and burst): what the kernel calls invalid is tried once more after the others.
pub fn apply(files: &dyn Files, dir: &Path, writes: &[Write]) -> Result<(), Failure> {
    let mut later = Vec::new();
    for write in writes {
        match make(files, dir, write) {
            Err(error) if sys::is(&error, libc::EINVAL) && writes.len() > 1 => later.push(write),
            Err(error) => return Err(failed(files, dir, write, &error)),
            Ok(()) => {}
        }
    }
    for write in later {
        make(files, dir, write).map_err(|error| failed(files, dir, write, &error))?;
    }
    Ok(())
}

fn make(files: &dyn Files, dir: &Path, write: &Write) -> io::Result<()> {
    let absent = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let mut made = files.write(&dir.join(&write.file), &write.value);
    if let (Err(error), Some((file, value))) = (&made, &write.other)
        && absent(error)
    {
        made = files.write(&dir.join(file), value);
    }
    match made {
        Err(error) if absent(&error) && !write.required => Ok(()),
        other => other,
    }
}

fn failed(files: &dyn Files, dir: &Path, write: &Write, error: &io::Error) -> Failure {
    let doing = format!(
        "setting linux.resources.{}: writing {:?} to {}",
        write.field,
        write.value,
        dir.join(&write.file).display()
    );
    let mut failure = Failure::io(doing, error);
    if error.kind() == io::ErrorKind::NotFound {
        failure.message = "this kernel has no such file, so that the limit cannot be kept".into();
    }
    if matches!(
        error.raw_os_error(),
        Some(libc::EINVAL | libc::ERANGE | libc::ENODEV)
    ) {
        failure.code = FailureCode::Invalid;
    }
    if sys::is(error, libc::EBUSY)
        && write.file.starts_with("memory.")
        && let Ok(used) = files.read(&dir.join("memory.usage_in_bytes"))
    {
        failure.message += &format!(" (current usage: {} bytes)", used.trim());
    }
    failure
}

#[cfg(test)]
mod tests;
