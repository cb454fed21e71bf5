//! Adds the operation and the path to I/O errors.

use std::io;

pub trait Context<T> {
    /// `operation` is a verb such as "reading". An empty `path` is the root of the volume.
    fn context(self, operation: &str, path: &[u8]) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, operation: &str, path: &[u8]) -> io::Result<T> {
        self.map_err(|error| {
            let error = error.into();
            let path = String::from_utf8_lossy(if path.is_empty() { b"." } else { path });
            io::Error::new(error.kind(), format!("{operation} {path:?}: {error}"))
        })
    }
}

pub fn invalid_data(reason: &str) -> io::Error {
    let message = format!("the other node sent invalid data: {reason}");
    io::Error::new(io::ErrorKind::InvalidData, message)
}
