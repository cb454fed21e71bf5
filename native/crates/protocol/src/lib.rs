//! The protocol between shoald and the native core. Each frame is a big-endian u32 length followed
//! by UTF-8 JSON. The TypeScript side is in src/wire/native.ts.

pub mod calls;
pub mod log_forward;
pub mod oci;
pub mod stats;

use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};

/// The protocol version that both sides exchange in `hello`.
pub const VERSION: u32 = 1;
/// The maximum frame size that either side accepts.
pub const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The category of a failed call. Both sides define the same set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureCode {
    NotFound,
    AlreadyExists,
    Invalid,
    Conflict,
    Full,
    System,
}

/// A failed call. `operation` describes the operation and its subject, and `message` the cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub code: FailureCode,
    pub errno: Option<i32>,
    pub message: String,
    /// The operation that failed. It is serialized as `doing`, which is the key that all daemon
    /// releases read.
    #[serde(rename = "doing")]
    pub operation: String,
}

/// Converts the error of a system call or file operation into a `Failure` that names the operation.
pub trait WithContext<T> {
    /// Attaches `operation` to an error. It is formatted only on failure.
    ///
    /// # Errors
    /// Returns the original error as a `Failure`.
    fn context(self, operation: impl std::fmt::Display) -> Result<T, Failure>;
}

impl<T, E: Into<io::Error>> WithContext<T> for Result<T, E> {
    fn context(self, operation: impl std::fmt::Display) -> Result<T, Failure> {
        self.map_err(|error| Failure::io(operation.to_string(), &error.into()))
    }
}

impl Failure {
    /// Creates a failure for an invalid value from the caller.
    pub fn invalid(operation: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::Invalid, operation, message)
    }

    /// Creates a failure for something that does not exist.
    pub fn not_found(operation: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::NotFound, operation, message)
    }

    /// Creates a failure for a call that conflicts with the current state.
    pub fn conflict(operation: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::Conflict, operation, message)
    }

    /// Creates a failure for a problem on the host.
    pub fn system(operation: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::System, operation, message)
    }

    /// Creates a failure with a code and no errno.
    pub fn new(
        code: FailureCode,
        operation: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self {
            code,
            errno: None,
            message: message.into(),
            operation: operation.into(),
        }
    }

    /// Creates a failure from an I/O error. ENOSPC and EDQUOT get the code `full`.
    pub fn io(operation: impl Into<String>, error: &io::Error) -> Self {
        const ENOSPC: i32 = 28;
        const EDQUOT: i32 = 122;
        let errno = error.raw_os_error();
        let code = match errno {
            Some(ENOSPC | EDQUOT) => FailureCode::Full,
            _ => FailureCode::System,
        };
        Self {
            code,
            errno,
            message: describe(error),
            operation: operation.into(),
        }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.operation, self.message)
    }
}

impl std::error::Error for Failure {}

/// Returns an error's message without Rust's `(os error 2)` suffix, which neither runc nor dockerd
/// shows. shoald matches on this text to distinguish some failures.
pub fn describe(error: &io::Error) -> String {
    let text = error.to_string();
    match text.rsplit_once(" (os error ") {
        Some((message, _)) if error.raw_os_error().is_some() => message.to_owned(),
        _ => text,
    }
}

/// Treats a "not found" error as success.
pub fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Reads one frame. Returns `None` if the peer closed the connection between frames.
pub fn read_frame(reader: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut header = [0u8; 4];
    match reader.read_exact(&mut header[..1]) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    reader.read_exact(&mut header[1..])?;
    let length = u32::from_be_bytes(header) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("frame of {length} bytes is over the limit of {FRAME_BYTES_MAX}"),
        ));
    }
    let mut body = vec![0u8; length];
    reader.read_exact(&mut body)?;
    Ok(Some(body))
}

/// Writes one frame in one write call.
pub fn write_frame(writer: &mut impl Write, body: &[u8]) -> io::Result<()> {
    let length = u32::try_from(body.len())
        .ok()
        .filter(|_| body.len() <= FRAME_BYTES_MAX)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "frame is over the limit"))?;
    let mut frame = Vec::with_capacity(4 + body.len());
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(body);
    writer.write_all(&frame)?;
    writer.flush()
}
