//! The error type for sandbox operations, and its conversion to a protocol `Failure`.

use crate::netlink::socket::NetlinkError;
use shoal_protocol::{Failure, FailureCode};
use std::io;

/// An error from an operation on a sandbox.
#[derive(Debug)]
pub enum SandboxError {
    Kernel(NetlinkError),
    Io(io::Error),
    /// The request contains an invalid value.
    Invalid(String),
    /// A prerequisite does not exist.
    Missing(String),
    /// The operation conflicts with an existing resource.
    Conflict(String),
}

impl SandboxError {
    /// Converts the error to a `Failure`. `operation` describes the operation.
    pub fn failure(self, operation: impl Into<String>) -> Failure {
        match self {
            Self::Io(error) => Failure::io(operation, &error),
            Self::Invalid(message) => Failure::invalid(operation, message),
            Self::Missing(message) => Failure::new(FailureCode::NotFound, operation, message),
            Self::Conflict(message) => Failure::new(FailureCode::Conflict, operation, message),
            Self::Kernel(error) => {
                let code = match error.errno {
                    libc::ENODEV | libc::ENOENT | libc::ESRCH => FailureCode::NotFound,
                    libc::EEXIST => FailureCode::AlreadyExists,
                    libc::EBUSY => FailureCode::Conflict,
                    libc::EINVAL | libc::ERANGE => FailureCode::Invalid,
                    libc::ENOSPC | libc::ENOBUFS | libc::ENOMEM => FailureCode::Full,
                    _ => FailureCode::System,
                };
                Failure {
                    code,
                    errno: Some(error.errno),
                    message: error.to_string(),
                    operation: operation.into(),
                }
            }
        }
    }
}

/// Treats a parser's error message as an invalid value.
impl From<String> for SandboxError {
    fn from(message: String) -> Self {
        Self::Invalid(message)
    }
}

impl From<NetlinkError> for SandboxError {
    fn from(error: NetlinkError) -> Self {
        Self::Kernel(error)
    }
}

impl From<io::Error> for SandboxError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}
