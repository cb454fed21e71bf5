//! Frames between shoald and the native core: u32 big-endian length + UTF-8 JSON (src/wire/native.ts is the other half).

pub mod calls;
pub mod oci;
pub mod stats;

use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};

/// Version said in the first frame by both sides.
pub const VERSION: u32 = 1;
/// Longest frame either side accepts.
pub const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Kind of failure of a call; closed on both sides.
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

/// A call that did not work: what was being done, on which value, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub code: FailureCode,
    pub errno: Option<i32>,
    pub message: String,
    pub doing: String,
}

/// Results of system calls and file operations, whose failure is to tell what was being done.
pub trait Doing<T> {
    /// `what` is written out for a failure only.
    ///
    /// # Errors
    /// The error of the result, with `what`.
    fn doing(self, what: impl std::fmt::Display) -> Result<T, Failure>;
}

impl<T, E: Into<io::Error>> Doing<T> for Result<T, E> {
    fn doing(self, what: impl std::fmt::Display) -> Result<T, Failure> {
        self.map_err(|error| Failure::io(what.to_string(), &error.into()))
    }
}

impl Failure {
    /// A failure that the caller's value caused.
    pub fn invalid(doing: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::Invalid, doing, message)
    }

    /// A failure of a value that is not there.
    pub fn not_found(doing: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::NotFound, doing, message)
    }

    /// A failure of a call that does not fit the state of things.
    pub fn conflict(doing: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::Conflict, doing, message)
    }

    /// A failure of the machine.
    pub fn system(doing: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(FailureCode::System, doing, message)
    }

    /// A failure with a code and no errno.
    pub fn new(code: FailureCode, doing: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            code,
            errno: None,
            message: message.into(),
            doing: doing.into(),
        }
    }

    /// A failed system call or file operation; ENOSPC and EDQUOT become `full`.
    pub fn io(doing: impl Into<String>, error: &io::Error) -> Self {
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
            doing: doing.into(),
        }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.doing, self.message)
    }
}

impl std::error::Error for Failure {}

/// The words of an error without Rust's `(os error 2)`, which neither runc nor dockerd shows. shoald tells some failures apart by these words.
pub fn describe(error: &io::Error) -> String {
    let text = error.to_string();
    match text.rsplit_once(" (os error ") {
        Some((words, _)) if error.raw_os_error().is_some() => words.to_owned(),
        _ => text,
    }
}

/// The outcome of an operation for which a missing file means that there is nothing to do.
pub fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Reads one whole frame; `None` when the peer closed between frames.
pub fn read_frame(from: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut header = [0u8; 4];
    match from.read_exact(&mut header[..1]) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    from.read_exact(&mut header[1..])?;
    let length = u32::from_be_bytes(header) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("frame of {length} bytes is over the limit of {FRAME_BYTES_MAX}"),
        ));
    }
    let mut body = vec![0u8; length];
    from.read_exact(&mut body)?;
    Ok(Some(body))
}

/// Writes one frame in one write call.
pub fn write_frame(to: &mut impl Write, body: &[u8]) -> io::Result<()> {
    let length = u32::try_from(body.len())
        .ok()
        .filter(|_| body.len() <= FRAME_BYTES_MAX)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "frame is over the limit"))?;
    let mut frame = Vec::with_capacity(4 + body.len());
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(body);
    to.write_all(&frame)?;
    to.flush()
}
