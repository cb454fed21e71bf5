//! The error type of the CLI: a one-line message and an exit code.

use shoal_protocol::Failure;

/// An error that terminates a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CliError {
    pub message: String,
    pub exit_code: u8,
    /// Whether to print the message as is, without the command name as a prefix.
    pub unprefixed: bool,
}

impl CliError {
    /// Creates an error with exit code 1.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            exit_code: 1,
            unprefixed: false,
        }
    }

    /// Like `new`, but the message is printed without a prefix.
    pub fn unprefixed(message: impl Into<String>) -> Self {
        Self {
            unprefixed: true,
            ..Self::new(message)
        }
    }
}

impl From<Failure> for CliError {
    fn from(failure: Failure) -> Self {
        Self::new(failure.to_string())
    }
}

impl From<String> for CliError {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

impl From<&str> for CliError {
    fn from(message: &str) -> Self {
        Self::new(message)
    }
}
