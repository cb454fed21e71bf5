//! Parses JSON with errors that name the invalid field.

use crate::Failure;
use serde::de::DeserializeOwned;

/// The maximum length of a field path in an error message.
const PATH_CHARS_MAX: usize = 200;

/// Parses the JSON contents of `file_name`. An error includes the path of the invalid field,
/// escaped so that it fits on one line.
pub fn parse<T: DeserializeOwned>(file_name: &str, bytes: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(bytes).map_err(|error| {
        // Tracking the path is slower, so parse a second time only after an error.
        let mut deserializer = serde_json::Deserializer::from_slice(bytes);
        let path = match serde_path_to_error::deserialize::<_, T>(&mut deserializer) {
            Err(path_error) if path_error.path().iter().len() > 0 => {
                format!("{}: ", path_error.path())
            }
            _ => String::new(),
        };
        let path = path.chars().take(PATH_CHARS_MAX);
        let path: String = path.flat_map(char::escape_debug).collect();
        Failure::invalid(format!("reading {file_name}"), format!("{path}{error}"))
    })
}

#[cfg(test)]
mod tests;
