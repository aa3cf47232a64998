//! Users' files, and lenient access to JSON for `bench` and `demo`, where a missing or mistyped
//! field reads as empty or zero. Other commands use [`super::response`].

use std::io::Read;
use std::path::Path;

pub(super) use holdfast_server::http::without_nulls;
use serde_json::Value;

use super::CliError;

/// The largest file that [`read_input`] reads, in MiB.
const INPUT_MIB_MAX: usize = 16;

/// Typed access to the fields of a JSON object.
pub(super) trait JsonFields {
    fn text(&self, name: &str) -> &str;
    fn count(&self, name: &str) -> u64;
    fn float(&self, name: &str) -> f64;
    fn list(&self, name: &str) -> &[Value];
}

impl JsonFields for Value {
    fn text(&self, name: &str) -> &str {
        self[name].as_str().unwrap_or_default()
    }

    fn count(&self, name: &str) -> u64 {
        self[name].as_u64().unwrap_or_default()
    }

    fn float(&self, name: &str) -> f64 {
        self[name].as_f64().unwrap_or_default()
    }

    fn list(&self, name: &str) -> &[Value] {
        self[name].as_array().map_or(&[], Vec::as_slice)
    }
}

/// Reads a user's file, or stdin for `-`, up to one byte more than `bytes_max`, so that endless
/// input ends. An error names the file.
pub(super) fn read_bounded(file: &Path, bytes_max: usize) -> Result<Vec<u8>, CliError> {
    let source: Box<dyn Read> = if file.as_os_str() == "-" {
        Box::new(std::io::stdin().lock())
    } else {
        Box::new(std::fs::File::open(file).map_err(|e| CliError::file(file, e))?)
    };
    let mut source = source.take(bytes_max as u64 + 1);
    let mut bytes = Vec::new();
    source.read_to_end(&mut bytes).map_err(|e| CliError::file(file, e))?;
    Ok(bytes)
}

/// Reads a user's UTF-8 file, or stdin for `-`. An error names the file.
pub(super) fn read_input(file: &Path) -> Result<String, CliError> {
    text_of_input(file, &read_input_bytes(file)?)
}

pub(super) fn read_input_bytes(file: &Path) -> Result<Vec<u8>, CliError> {
    let bytes = read_bounded(file, INPUT_MIB_MAX << 20)?;
    if bytes.len() > INPUT_MIB_MAX << 20 {
        return Err(CliError::file(file, format!("larger than {INPUT_MIB_MAX} MiB: split it")));
    }
    Ok(bytes)
}

pub(super) fn text_of_input(file: &Path, bytes: &[u8]) -> Result<String, CliError> {
    match str::from_utf8(bytes) {
        // Windows editors begin a UTF-8 file with a byte order mark.
        Ok(text) if !text.contains('\0') => Ok(text.trim_start_matches('\u{feff}').to_owned()),
        Ok(_) | Err(_) => Err(CliError::file(file, "not UTF-8: save it in that encoding")),
    }
}

/// Reads and parses a JSON file. An error names the file.
pub(super) fn read_file<T: serde::de::DeserializeOwned>(file: &Path) -> Result<T, CliError> {
    let text = std::fs::read_to_string(file).map_err(|e| CliError::file(file, e))?;
    serde_json::from_str(&text).map_err(|e| CliError::file(file, e))
}
