//! Encrypts the files of a backup in the `age` format.
//!
//! A job has only public keys, yet it must continue and prune the files. So each header carries a
//! [`FileLabel`] in clear text, as a stanza that other readers of the format skip. The header's MAC
//! covers it, and it has no user's data.

use std::cell::RefCell;
use std::collections::HashSet;
use std::io::{self, BufReader, Read, Write};
use std::str::FromStr;
use std::sync::Arc;

use age::{DecryptError, Decryptor, EncryptError, Encryptor};
use age_core::format::{FileKey, Stanza};
use serde::{Deserialize, Serialize};

use super::FileFault;
use super::file::FileStart;
use crate::backup::BackupMark;

/// The first bytes of an encrypted file.
pub(super) const AGE_MAGIC: &[u8] = b"age-encryption.org/";
/// The most public keys of one file.
const RECIPIENTS_MAX: usize = 8;
const LABEL_TAG: &str = "holdfast-backup";
/// The characters of a public key that a label shows. The whole key would let a reader of the
/// bucket forge files.
const KEY_CHARS_SHOWN: usize = 16;
/// The format adds a tag to each chunk.
const CHUNK_BYTES: u64 = 64 << 10;
const TAG_BYTES: u64 = 16;

/// The facts about an encrypted file that need no key. The order of the fields is stored data.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FileLabel {
    pub(super) start: FileStart,
    pub(super) end: BackupMark,
    pub(super) plain_bytes: u64,
    /// The beginning of each public key, sorted.
    pub(super) recipients: Vec<String>,
}

/// A public key, classic or post-quantum.
#[derive(Clone)]
pub struct BackupRecipient {
    key: Arc<dyn age::Recipient + Send + Sync>,
    beginning: String,
}

impl FromStr for BackupRecipient {
    type Err = &'static str;

    #[expect(deprecated, reason = "`age-keygen` makes classic keys by default")]
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let key: Arc<dyn age::Recipient + Send + Sync> =
            match (text.parse::<age::x25519::Recipient>(), text.parse::<age::pq::Recipient>()) {
                (Ok(key), _) => Arc::new(key),
                (_, Ok(key)) => Arc::new(key),
                _ if text.contains("AGE-SECRET-KEY") => {
                    return Err(
                        "this is a private key. `age-keygen -y FILE` prints its public key",
                    );
                }
                _ => return Err("this is not a whole public key age1… from `age-keygen -y FILE`"),
            };
        Ok(BackupRecipient { key, beginning: text.chars().take(KEY_CHARS_SHOWN).collect() })
    }
}

/// The keys of a command. Without any, it writes and reads plain files.
#[derive(Clone, Default)]
pub struct BackupKeys {
    recipients: Vec<BackupRecipient>,
    identities: Vec<Arc<dyn age::Identity + Send + Sync>>,
}

impl std::fmt::Debug for BackupKeys {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.recipients().fmt(out)
    }
}

impl BackupKeys {
    /// Returns the keys of a job, or the reason why one file cannot have them all.
    pub fn encrypting_to(mut recipients: Vec<BackupRecipient>) -> Result<Self, String> {
        if recipients.len() > RECIPIENTS_MAX {
            return Err(format!("a backup takes at most {RECIPIENTS_MAX} keys"));
        }
        recipients.sort_by(|a, b| a.beginning.cmp(&b.beginning));
        let keys = BackupKeys { recipients, identities: Vec::new() };
        if keys.encrypts() && keys.encrypt(None, io::sink()).is_err() {
            return Err("the keys must all be post-quantum, or all be classic".to_owned());
        }
        Ok(keys)
    }

    /// Adds the private keys in the text of a file from `age-keygen`.
    pub fn add_identities(&mut self, text: &str) -> Result<(), &'static str> {
        let lines = Vec::from_iter(text.lines().map(str::trim));
        let file = age::IdentityFile::from_buffer(lines.join("\n").as_bytes()).ok();
        match file.and_then(|file| file.into_identities().ok()).filter(|it| !it.is_empty()) {
            Some(keys) => self.identities.extend(keys.into_iter().map(Arc::from)),
            None if lines.iter().any(|line| line.starts_with("age1")) => {
                return Err("this is a public key: name the file that `age-keygen` has written");
            }
            None => {
                return Err(
                    "the file must have only whole keys AGE-SECRET-KEY-… and comments. If \
                            it has a passphrase, pass --identity <(age -d FILE)",
                );
            }
        }
        Ok(())
    }

    pub fn encrypts(&self) -> bool {
        !self.recipients.is_empty()
    }

    /// Returns the public keys as a label shows them.
    pub(super) fn recipients(&self) -> Vec<String> {
        self.recipients.iter().map(|it| it.beginning.clone()).collect()
    }

    /// Begins a file without a label, whose end is not known yet.
    pub fn encrypt_stream<W: Write>(&self, out: W) -> io::Result<age::stream::StreamWriter<W>> {
        self.encrypt(None, out)
    }

    /// Begins a file. The caller must call `finish` on the result.
    pub(super) fn encrypt<W: Write>(
        &self,
        label: Option<&FileLabel>,
        out: W,
    ) -> io::Result<age::stream::StreamWriter<W>> {
        let mut label = label.map(FileLabel::encode).transpose().map_err(io::Error::other)?;
        let keys = Vec::from_iter(self.recipients.iter().map(|it| LabelledKey(it, label.take())));
        let encryptor = Encryptor::with_recipients(keys.iter().map(|key| key as _));
        encryptor.map_err(io::Error::other)?.wrap_output(out)
    }

    pub(super) fn decrypt<R: Read>(&self, file: R) -> Result<impl Read + use<R>, FileFault> {
        let finder = LabelFinder::default();
        let keys = self.identities.iter().map(|key| key.as_ref() as &dyn age::Identity);
        let header = Decryptor::new_buffered(BufReader::new(file)).map_err(header_fault)?;
        header.decrypt(keys.chain([&finder as _])).map_err(|error| {
            if !matches!(error, DecryptError::NoMatchingKeys) {
                return header_fault(error);
            }
            let label = finder.0.take().flatten();
            let to = label.map(|it| format!(" to {}…", it.recipients.join("…, ").escape_debug()));
            match self.identities.is_empty() {
                true => FileFault::NoKey(to.unwrap_or_default()),
                false => FileFault::WrongKey(to.unwrap_or_default()),
            }
        })
    }
}

impl FileLabel {
    /// The volumes that a base lacks follow its label.
    fn encode(&self) -> bincode::Result<Vec<u8>> {
        match self.end.missing.is_empty() {
            true => bincode::serialize(self),
            false => bincode::serialize(&(self, &self.end.missing)),
        }
    }

    fn decode(bytes: &[u8]) -> bincode::Result<FileLabel> {
        let Ok((mut label, missing)) = bincode::deserialize::<(FileLabel, _)>(bytes) else {
            return bincode::deserialize(bytes);
        };
        label.end.missing = missing;
        Ok(label)
    }

    /// Reads the label in a file's first bytes, with the size that the whole file must have.
    pub(super) fn read(first: &[u8]) -> Result<Option<(FileLabel, u64)>, FileFault> {
        let mut rest = first;
        let finder = LabelFinder::default();
        let header = Decryptor::new_buffered(&mut rest).map_err(header_fault)?;
        drop(header.decrypt([&finder as _].into_iter()));
        let Some(label) = finder.0.take() else { return Ok(None) };
        let label = label.ok_or_else(|| header_fault(DecryptError::InvalidHeader))?;
        let tags = label.plain_bytes.div_ceil(CHUNK_BYTES) * TAG_BYTES;
        let bytes = label.plain_bytes.saturating_add(tags + (first.len() - rest.len()) as u64);
        Ok(Some((label, bytes)))
    }
}

/// Adds an encoded label to the stanzas of a key.
struct LabelledKey<'a>(&'a BackupRecipient, Option<Vec<u8>>);

impl age::Recipient for LabelledKey<'_> {
    fn wrap_file_key(&self, key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let (mut stanzas, kind) = self.0.key.wrap_file_key(key)?;
        let stanza = |body: Vec<u8>| Stanza { tag: LABEL_TAG.into(), args: checksum(&body), body };
        stanzas.extend(self.1.clone().map(stanza));
        Ok((stanzas, kind))
    }
}

/// Sees a header's stanzas, and opens nothing. Keeps `Some(None)` for a damaged label.
#[derive(Default)]
struct LabelFinder(RefCell<Option<Option<FileLabel>>>);

impl age::Identity for LabelFinder {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        if stanza.tag == LABEL_TAG {
            let label = FileLabel::decode(&stanza.body).ok();
            self.0.replace(Some(label.filter(|_| stanza.args == checksum(&stanza.body))));
        }
        None
    }
}

/// Returns the arguments of a label's stanza. A job cannot check the header's MAC.
fn checksum(label: &[u8]) -> Vec<String> {
    vec![format!("{:08x}", crc32fast::hash(label))]
}

fn header_fault(error: DecryptError) -> FileFault {
    if let DecryptError::Io(error) = error
        && error.kind() != io::ErrorKind::UnexpectedEof
    {
        return error.into();
    }
    FileFault::Inconsistent("the header of its encryption is cut or changed".to_owned())
}
