//! Decodes a stock list and normalises its line ends.

use encoding_rs::Encoding;

use super::{FILE_BYTES_MAX, ROW_BYTES_MAX};

const REMEDY: &str = "save it as \"CSV UTF-8\"";

/// Parses the value of `--encoding`.
pub(crate) fn named(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or("name an encoding, such as windows-1252, shift_jis or utf-16le")
}

/// Returns the text with LF at the end of every line. A byte order mark overrides `encoding`.
pub(super) fn decode(bytes: &[u8], encoding: &'static Encoding) -> Result<String, String> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("the file is larger than {} MiB: split it", FILE_BYTES_MAX >> 20));
    }
    match bytes {
        [b'P', b'K', 3, 4, ..] | [0xD0, 0xCF, 0x11, 0xE0, ..] => {
            return Err(format!("the file is a workbook or a ZIP archive: {REMEDY}"));
        }
        [0x1F, 0x8B, ..] => return Err("the file is compressed: unpack it with gunzip".into()),
        _ => {}
    }
    let (text, encoding, has_errors) = encoding.decode(bytes);
    if has_errors || text.contains('\0') {
        let before = text.split(['\0', char::REPLACEMENT_CHARACTER]).next().unwrap_or_default();
        return Err(format!(
            "line {} is not text in {}: {REMEDY}, or name its encoding, as in --encoding \
             windows-1252 for the plain CSV of Excel in western Europe and America",
            before.split('\n').count(),
            encoding.name()
        ));
    }
    // DOS programs end a file with Ctrl-Z.
    let mut text =
        text.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}').replace("\r\n", "\n");
    text = text.replace('\r', "\n") + "\n";
    match text.lines().position(|line| line.len() > ROW_BYTES_MAX) {
        Some(at) => Err(format!("line {} is longer than {} MiB", at + 1, ROW_BYTES_MAX >> 20)),
        None if text.trim().is_empty() => Err("the file is empty".to_owned()),
        None => Ok(text),
    }
}
