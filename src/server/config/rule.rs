//! The types and bounds of configuration values, checked in one place for every source.
//!
//! A rule's `Display` text appears in errors and in `config/holdfast.toml`.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A value before conversion to its field's type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Integer(u64),
    Text(String),
}

impl Value {
    /// Converts a TOML value. If no key accepts its type, the error is the value as written.
    pub(super) fn from_toml(value: &toml::Value) -> Result<Value, String> {
        match value {
            toml::Value::Integer(number) => {
                u64::try_from(*number).map(Value::Integer).map_err(|_| number.to_string())
            }
            toml::Value::String(text) => Ok(Value::Text(text.clone())),
            toml::Value::Float(_)
            | toml::Value::Boolean(_)
            | toml::Value::Datetime(_)
            | toml::Value::Array(_)
            | toml::Value::Table(_) => Err(truncated(&value.to_string())),
        }
    }
}

impl fmt::Display for Value {
    /// Formats the value as TOML, with grouped digits or quotes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Integer(number) => f.write_str(&grouped(*number)),
            Value::Text(text) => write!(f, "{}", toml::Value::String(truncated(text))),
        }
    }
}

/// Truncates a very long value for an error message.
fn truncated(text: &str) -> String {
    /// Longer than any valid value.
    const CHARS_MAX: usize = 4096;
    text.chars().take(CHARS_MAX).collect()
}

/// Formats a number with grouped digits, as in `65_536`.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push('_');
        }
        text.push(digit);
    }
    text
}

/// The type and the bounds of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueRule {
    /// An integer within inclusive bounds.
    Integer { min: u64, max: u64 },
    /// 1–128 bytes of printable ASCII without `/` and spaces.
    Name,
    /// A name, or empty for none.
    OptionalName,
    /// An IP address and a port; port 0 lets the system choose.
    Listen,
    /// `host:port`, or empty for none.
    OptionalAuthority,
    /// A directory's path.
    Path,
    /// Text of up to 1,024 bytes, or empty for none.
    OptionalText,
    /// One of these words.
    OneOf(&'static [&'static str]),
}

impl ValueRule {
    /// Parses an environment variable or flag. If the type is wrong, the error is the quoted text.
    pub(super) fn parse(&self, text: &str) -> Result<Value, String> {
        let as_text = Value::Text(text.to_owned());
        if !matches!(self, ValueRule::Integer { .. }) {
            return Ok(as_text);
        }
        let text = text.trim();
        match text.replace('_', "").parse() {
            Ok(number) if text.starts_with(|c: char| c.is_ascii_digit()) => {
                Ok(Value::Integer(number))
            }
            Ok(_) | Err(_) => Err(as_text.to_string()),
        }
    }

    pub(super) fn allows(&self, value: &Value) -> bool {
        match (self, value) {
            (ValueRule::Integer { min, max }, Value::Integer(number)) => {
                (min..=max).contains(&number)
            }
            (ValueRule::Name, Value::Text(text)) => is_name(text),
            (ValueRule::OptionalName, Value::Text(text)) => text.is_empty() || is_name(text),
            (ValueRule::Listen, Value::Text(text)) => text.parse::<SocketAddr>().is_ok(),
            (ValueRule::OptionalAuthority, Value::Text(text)) => {
                text.is_empty() || is_authority(text)
            }
            (ValueRule::Path, Value::Text(text)) => {
                !text.is_empty() && text.len() <= 1024 && !text.contains('\0')
            }
            (ValueRule::OptionalText, Value::Text(text)) => {
                text.len() <= 1024 && !text.contains('\0')
            }
            (ValueRule::OneOf(words), Value::Text(text)) => words.contains(&text.as_str()),
            (ValueRule::Integer { .. }, Value::Text(_)) | (_, Value::Integer(_)) => false,
        }
    }
}

fn is_name(text: &str) -> bool {
    (1..=128).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic() && b != b'/')
}

/// Returns whether `text` is a `host:port` address with a nonzero port.
pub(crate) fn is_authority(text: &str) -> bool {
    text.parse::<SocketAddr>().is_ok_and(|address| address.port() > 0)
        || text.rsplit_once(':').is_some_and(|(host, port)| {
            (1..=253).contains(&host.len())
                && host.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'.')
                && port.bytes().all(|b| b.is_ascii_digit())
                && port.parse::<u16>().is_ok_and(|port| port > 0)
        })
}

impl fmt::Display for ValueRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValueRule::Integer { min, max } => {
                write!(f, "a whole number, {} … {}", grouped(*min), grouped(*max))
            }
            ValueRule::Name => {
                f.write_str("1–128 printable ASCII characters without `/` and spaces")
            }
            ValueRule::OptionalName => {
                f.write_str("1–128 printable ASCII characters without `/` and spaces, or empty")
            }
            ValueRule::Listen => f.write_str("an IP address and a port, as in \"127.0.0.1:7101\""),
            ValueRule::OptionalAuthority => {
                f.write_str("a host and a port, as in \"n1:7201\", or empty")
            }
            ValueRule::Path => f.write_str("a path, 1–1024 bytes"),
            ValueRule::OptionalText => f.write_str("up to 1024 bytes, or empty"),
            ValueRule::OneOf(words) => write!(f, "one of {}", words.join(", ")),
        }
    }
}

/// A type that a key can have.
pub(super) trait Setting: Sized {
    /// Converts a value that has passed the key's rule. Returns `None` if it does not fit the type.
    fn from_value(value: &Value) -> Option<Self>;

    /// The inverse of [`Setting::from_value`].
    fn to_value(&self) -> Value;
}

macro_rules! integer_settings {
    ($($number:ty),+) => {
        $(impl Setting for $number {
            fn from_value(value: &Value) -> Option<Self> {
                match value {
                    Value::Integer(number) => <$number>::try_from(*number).ok(),
                    Value::Text(_) => None,
                }
            }

            fn to_value(&self) -> Value {
                Value::Integer(u64::try_from(*self).unwrap_or(u64::MAX))
            }
        })+
    };
}

integer_settings!(u16, u32, u64, usize);

pub(super) fn text_of(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) => Some(text),
        Value::Integer(_) => None,
    }
}

impl Setting for String {
    fn from_value(value: &Value) -> Option<Self> {
        text_of(value).map(str::to_owned)
    }

    fn to_value(&self) -> Value {
        Value::Text(self.clone())
    }
}

impl<T: Setting> Setting for Option<T> {
    fn from_value(value: &Value) -> Option<Self> {
        if text_of(value)?.is_empty() { Some(None) } else { T::from_value(value).map(Some) }
    }

    fn to_value(&self) -> Value {
        self.as_ref().map_or_else(|| Value::Text(String::new()), T::to_value)
    }
}

impl Setting for PathBuf {
    fn from_value(value: &Value) -> Option<Self> {
        text_of(value).map(PathBuf::from)
    }

    fn to_value(&self) -> Value {
        Value::Text(self.to_string_lossy().into_owned())
    }
}

impl Setting for SocketAddr {
    fn from_value(value: &Value) -> Option<Self> {
        text_of(value).and_then(|text| text.parse().ok())
    }

    fn to_value(&self) -> Value {
        Value::Text(self.to_string())
    }
}

macro_rules! keyword_enum {
    ($(#[$doc:meta])* pub $name:ident {
        $($(#[$variant_doc:meta])* $variant:ident = $word:literal),+
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant),+
        }

        impl $name {
            /// All keywords, in order.
            pub const WORDS: &'static [&'static str] = &[$($word),+];

            /// Returns the keyword used in configuration files.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($name::$variant => $word),+
                }
            }
        }

        impl Setting for $name {
            fn from_value(value: &Value) -> Option<Self> {
                match text_of(value)? {
                    $($word => Some($name::$variant),)+
                    _ => None,
                }
            }

            fn to_value(&self) -> Value {
                Value::Text(self.as_str().to_owned())
            }
        }
    };
}
pub(super) use keyword_enum;
