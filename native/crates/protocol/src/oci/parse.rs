//! Reading JSON so that a refusal names the field it is about.

use crate::Failure;
use serde::de::DeserializeOwned;

/// As much of a field's path as a refusal repeats.
const PATH_CHARS_MAX: usize = 200;

/// Reads `what` (a file's name) from JSON. A refusal tells the path of the field, in one line whatever its keys hold.
pub fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(bytes).map_err(|error| {
        // Only what is refused is read with an eye on the path, which takes longer.
        let mut again = serde_json::Deserializer::from_slice(bytes);
        let path = match serde_path_to_error::deserialize::<_, T>(&mut again) {
            Err(told) if told.path().iter().len() > 0 => format!("{}: ", told.path()),
            _ => String::new(),
        };
        let path = path.chars().take(PATH_CHARS_MAX);
        let path: String = path.flat_map(char::escape_debug).collect();
        Failure::invalid(format!("reading {what}"), format!("{path}{error}"))
    })
}

#[cfg(test)]
mod tests;
