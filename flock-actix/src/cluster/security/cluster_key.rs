//! The key of a flock. Every nest that has it may join.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use data_encoding::{
    BASE64, BASE64_NOPAD, BASE64URL, BASE64URL_NOPAD, HEXLOWER, HEXLOWER_PERMISSIVE,
};
use zeroize::Zeroizing;

use crate::base::error::advice;
use crate::base::runtime::text_file;

const BYTES: usize = 32;

/// Maximum length of a key's text in bytes, including whitespace around it.
const MAX_TEXT: u64 = 1024;

/// A key must contain at least this many distinct byte values. It must also have this many distinct
/// differences between adjacent bytes, which rules out keys like 1, 2, 3, …. A random key fails
/// this check less than once in 10¹⁵ tries.
const DIFFERENT: usize = 16;

/// The secret that the nests of a flock share: 32 random bytes. Needs the feature `noise`.
///
/// Whoever has the key can join the flock, and can make any bird run any of its handlers.
///
/// As text, a key consists of 64 hex digits or 44 characters of base64 (standard or URL-safe, with
/// or without the padding `=`). To create one:
///
/// ```sh
/// openssl rand -hex 32
/// ```
///
/// When a key is read, whitespace and quotes around it are ignored, as is a variable name before it
/// (`FLOCK_KEY=…`). Byte-order marks and UTF-16, which Windows editors write, are accepted.
///
/// The key never appears in `Debug` output. Its memory is overwritten when the last clone is
/// dropped.
#[derive(Clone)]
pub struct ClusterKey(Arc<Zeroizing<[u8; BYTES]>>);

impl ClusterKey {
    /// Reads a key from an environment variable.
    ///
    /// # Errors
    /// [`KeyError::NotSet`] if the variable isn't set. Otherwise, the error says why its text isn't
    /// a key.
    pub fn from_env(variable: &str) -> Result<Self, KeyError> {
        let text = std::env::var_os(variable).ok_or_else(|| KeyError::NotSet(variable.into()))?;
        let text = text.into_encoded_bytes();
        Self::from_text(&Zeroizing::new(text))
    }

    /// Reads a key from a file that contains nothing else.
    ///
    /// On Unix, only the file's owner may have access to it. As an exception, a file owned by root
    /// may be group-readable, and any file may have mode 0444, with which Docker mounts secrets.
    ///
    /// # Errors
    /// [`KeyError::File`] if the file can't be read, and [`KeyError::OpenToOthers`] if its
    /// permissions are too wide. Otherwise, the error says why its text isn't a key.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, KeyError> {
        let path = path.as_ref();
        let text = text_file::read_secret(path, MAX_TEXT);
        let text = text.map_err(|source| KeyError::File { path: path.into(), source })?;
        Self::from_text(&text.map_err(|mode| KeyError::OpenToOthers { path: path.into(), mode })?)
    }

    /// Creates a random key.
    ///
    /// # Errors
    /// [`KeyError::NoRandomness`] if the operating system provides no random bytes.
    pub fn generate() -> Result<Self, KeyError> {
        loop {
            let mut bytes = Arc::new(Zeroizing::new([0; BYTES]));
            let fill = getrandom::fill(&mut **Arc::make_mut(&mut bytes));
            fill.map_err(|e| KeyError::NoRandomness(e.to_string()))?;
            if weakness(&bytes).is_none() {
                return Ok(Self(bytes));
            }
        }
    }

    /// Returns the key as 64 hex digits, for copying it to other nests. The returned text isn't
    /// overwritten when it is dropped.
    pub fn reveal(&self) -> String {
        HEXLOWER.encode(&self.0[..])
    }

    pub(crate) fn bytes(&self) -> &[u8; BYTES] {
        &self.0
    }

    fn from_text(text: &[u8]) -> Result<Self, KeyError> {
        if text.trim_ascii().len() as u64 > MAX_TEXT {
            return Err(KeyError::NotText);
        }
        let text = text_file::plain(text);
        let text = strip_surroundings(&text)?;
        if let Some(why) = common_mistake(text) {
            return Err(KeyError::Misread(why));
        }
        let bytes = decode(text).ok_or(KeyError::NotText)?;
        let Ok(given) = <&[u8; BYTES]>::try_from(&bytes[..]) else {
            return Err(KeyError::WrongLength(bytes.len()));
        };
        if let Some(why) = weakness(given) {
            return Err(KeyError::Weak(why));
        }
        // The key is written directly to its final place, because moving it would leave a copy in
        // memory.
        let mut key = Arc::new(Zeroizing::new([0; BYTES]));
        Arc::make_mut(&mut key).copy_from_slice(given);
        Ok(Self(key))
    }
}

impl FromStr for ClusterKey {
    type Err = KeyError;

    /// Parses the text of a key. See [`ClusterKey`] for the formats.
    fn from_str(text: &str) -> Result<Self, KeyError> {
        Self::from_text(text.as_bytes())
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

/// Why a key can't be used. The error never contains any part of the text that was read.
/// Needs the feature `noise`.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The environment variable isn't set.
    #[error(
        "the environment variable {0} is not set: it should hold a key, which `openssl rand -hex \
         32` creates"
    )]
    NotSet(String),
    /// The file can't be read.
    #[error("can't read a key from {path}{}", advice(source), path = path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// Users other than the owner can read or write the file.
    #[error(
        "{path} holds a secret and is open to others (mode {mode:o}): `chmod 600` it",
        path = path.display()
    )]
    OpenToOthers {
        /// The path of the file.
        path: PathBuf,
        /// The permissions of the file, as `chmod` uses them.
        mode: u32,
    },
    /// The text is neither hex nor base64.
    #[error(
        "a key is 64 hex digits or 44 characters of base64: `openssl rand -hex 32` creates one"
    )]
    NotText,
    /// The text is damaged, or is something other than a key.
    #[error(
        "this isn't a key: {0}. A key is 64 hex digits or 44 characters of base64: `openssl rand \
         -hex 32` creates one"
    )]
    Misread(&'static str),
    /// The text encodes this many bytes instead of 32.
    #[error("the text encodes {0} bytes, but a key has 32: `openssl rand -hex 32` creates one")]
    WrongLength(usize),
    /// The key isn't random, so an attacker could guess it.
    #[error("the key can be guessed, because {0}: `openssl rand -hex 32` creates a better one")]
    Weak(&'static str),
    /// The operating system provided no random bytes.
    #[error("can't create a key, because the operating system provides no random bytes: {0}")]
    NoRandomness(String),
}

/// Strips the text that commonly surrounds a key: comment lines, a variable name with `=`, and
/// quotes.
fn strip_surroundings(text: &[u8]) -> Result<&[u8], KeyError> {
    let lines = text.split(|byte| *byte == b'\n');
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with(b"#"));
    let line = lines.next().unwrap_or_default();
    if lines.next().is_some() {
        return Err(KeyError::Misread(
            "it has several lines; the file must contain nothing but the key",
        ));
    }
    let mut parts = line.splitn(2, |byte| *byte == b'=');
    let (name, value) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let name = name.strip_prefix(b"export ").unwrap_or(name).trim_ascii();
    let is_name = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    // The `=` may be base64 padding rather than an assignment. It is padding if nothing follows it
    // except more `=` or quotes.
    let is_padding = value.iter().all(|byte| b"=\"'`".contains(byte));
    let key = if is_name && !is_padding { value.trim_ascii() } else { line };
    let unquoted = b"\"'`".iter().find_map(|quote| {
        key.strip_prefix(std::slice::from_ref(quote))?.strip_suffix(std::slice::from_ref(quote))
    });
    Ok(unquoted.unwrap_or(key).trim_ascii())
}

/// Recognizes common mistakes, such as a certificate instead of a key. The explanation reveals no
/// part of the text.
fn common_mistake(text: &[u8]) -> Option<&'static str> {
    let is_hex = text.iter().all(u8::is_ascii_hexdigit);
    if text.starts_with(b"-----BEGIN") {
        Some("it is in PEM format, like a certificate; certificates are set with `.tls(…)`")
    } else if text.contains(&0) {
        Some("it is binary; a key must be written as text")
    } else if !text.is_ascii() {
        Some("it has characters that aren't ASCII, such as typographic quotes")
    } else if text.iter().any(u8::is_ascii_whitespace) {
        Some("it has whitespace in the middle")
    } else if text.iter().any(|byte| b"\"'`".contains(byte)) {
        Some("it has a quote on one side only")
    } else if is_hex && text.len() % 2 == 1 {
        Some("it has an odd number of hex digits, so one digit is missing or too many")
    } else {
        None
    }
}

/// Explains why these bytes can't be random. `None` if they look random.
fn weakness(key: &[u8; BYTES]) -> Option<&'static str> {
    let steps = key.iter().zip(&key[1..]).map(|(one, next)| next.wrapping_sub(*one));
    if different(key.iter().copied()) == 1 {
        Some("it is one byte repeated")
    } else if (2..=BYTES / 2).any(|n| key.iter().zip(&key[n..]).all(|(one, later)| one == later)) {
        Some("it repeats a pattern of bytes")
    } else if key.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        Some("it is readable text, not random bytes")
    } else if different(key.iter().copied()) < DIFFERENT {
        Some("it has too few different bytes")
    } else if different(steps) < DIFFERENT {
        Some("its bytes follow a pattern")
    } else {
        None
    }
}

fn different(bytes: impl Iterator<Item = u8>) -> usize {
    let mut seen = [false; 256];
    bytes.for_each(|byte| seen[usize::from(byte)] = true);
    seen.iter().filter(|seen| **seen).count()
}

/// Decodes hex or base64.
fn decode(text: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let is_padded = text.ends_with(b"=");
    let encoding = if text.iter().all(u8::is_ascii_hexdigit) {
        HEXLOWER_PERMISSIVE
    } else if text.iter().any(|byte| b"-_".contains(byte)) {
        if is_padded { BASE64URL } else { BASE64URL_NOPAD }
    } else if is_padded {
        BASE64
    } else {
        BASE64_NOPAD
    };
    let mut bytes = Zeroizing::new(vec![0; encoding.decode_len(text.len()).ok()?]);
    let length = encoding.decode_mut(text, &mut bytes).ok()?;
    bytes.truncate(length);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use crate::cluster::security::cluster_key::*;

    const HEX: &str = "9f2c0a71d4e85b36c7118fa2604de39b7c5512e0ad9846f3b1d70e6a28c4953f";
    const IN_BASE64: &str = "nywKcdToWzbHEY+iYE3jm3xVEuCtmEbzsdcOaijElT8=";

    fn refused(text: &str) -> String {
        text.parse::<ClusterKey>().expect_err(text).to_string()
    }

    #[test]
    fn a_key_is_read_from_hex_and_both_base64_alphabets() {
        let url = IN_BASE64.replace('+', "-").replace('/', "_");
        let same =
            [HEX, &HEX.to_uppercase(), IN_BASE64, &IN_BASE64[..43], &url, &format!("  {HEX}\r\n")];
        for text in same {
            assert_eq!(text.parse::<ClusterKey>().unwrap().reveal(), HEX, "{text}");
        }
    }

    #[test]
    fn an_invalid_key_is_refused_with_a_description_of_the_format() {
        let short = "nywKcdToWzbHEY+iYE3jm3xVEuCtmEbzsdcOaijElQ==";
        let mistyped = IN_BASE64.replace("T8=", "T9=");
        for text in
            ["geheim!", "ä", &HEX[..63], &mistyped, &IN_BASE64[..42], "nywK=", &"a".repeat(2000)]
        {
            assert!(refused(text).contains("64 hex digits"), "{text}: {}", refused(text));
        }
        assert!(refused("").contains("0 bytes"));
        assert!(refused(&HEX[..32]).contains("16 bytes"));
        assert!(refused(&HEX.repeat(2)).contains("64 bytes"));
        assert!(refused(short).contains("31 bytes"), "{}", refused(short));
    }

    #[test]
    fn a_key_is_read_despite_encodings_quotes_and_comments() {
        let mut texts = text_file::tests::saved(&format!("{HEX}\n"));
        texts.extend(text_file::tests::saved(&format!(
            "# the flock's key\n\nFLOCK_KEY=\"{IN_BASE64}\"\n"
        )));
        for around in ["\"…\"", "'…'", "KEY=…", "export KEY='…'", "KEY = …", "# a comment\n…"]
        {
            texts.extend([HEX, IN_BASE64].map(|key| (around, around.replace('…', key).into())));
        }
        for (how, text) in texts {
            let key = ClusterKey::from_text(&text).unwrap_or_else(|e| panic!("{how}: {e}"));
            assert_eq!(key.reveal(), HEX, "{how}");
        }
    }

    #[test]
    fn a_common_mistake_is_explained_without_revealing_the_text() {
        for (text, why) in [
            (format!("{HEX}\n{HEX}"), "several lines"),
            (format!("“{HEX}”"), "quotes"),
            (format!("\"{HEX}"), "one side"),
            (HEX[..63].into(), "odd number"),
            (HEX.replace('7', "7 "), "whitespace in the middle"),
            ("-----BEGIN CERTIFICATE-----".into(), "PEM"),
        ] {
            let told = refused(&text);
            assert!(told.contains(why) && !told.contains(&HEX[..4]), "{why}: {told}");
        }
    }

    #[test]
    fn a_key_that_can_be_guessed_is_refused_with_the_reason() {
        let text =
            |key: [u8; BYTES]| key.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let from = |f: fn(u8) -> u8| text(std::array::from_fn(|i| f(i as u8)));
        assert!(refused(&text([0; BYTES])).contains("one byte"));
        assert!(refused(&text([0xa7; BYTES])).contains("one byte"));
        assert!(
            refused(&from(|i| [0xde, 0xad, 0xbe, 0xef][usize::from(i % 4)])).contains("repeats")
        );
        assert!(refused(&from(|i| (i % 16).wrapping_mul(91) ^ 0x35)).contains("repeats"));
        assert!(refused(&from(|i| (i % 7).wrapping_mul(37))).contains("repeats"));
        assert!(refused(&from(|i| i)).contains("pattern"));
        assert!(refused(&from(|i| 255 - 7 * i)).contains("pattern"));
        assert!(refused(&from(|i| i / 3)).contains("too few"));
        assert!(refused(&text(*b"correct horse battery staple 123")).contains("text"));
    }

    #[test]
    fn new_keys_differ_and_can_be_read_back() {
        let (one, other) = (ClusterKey::generate().unwrap(), ClusterKey::generate().unwrap());
        assert_ne!(one.bytes(), other.bytes());
        assert_eq!(one.reveal().parse::<ClusterKey>().unwrap().bytes(), one.bytes());
    }

    #[test]
    fn debug_shows_nothing_of_a_key() {
        assert_eq!(format!("{:?}", HEX.parse::<ClusterKey>().unwrap()), "ClusterKey(..)");
    }

    #[test]
    fn errors_name_the_missing_variable_or_file() {
        let unset = ClusterKey::from_env("FLOCK_KEY_OF_NOBODY").unwrap_err();
        assert!(unset.to_string().contains("FLOCK_KEY_OF_NOBODY"));
        let gone = ClusterKey::from_file("/nowhere/flock.key").unwrap_err();
        assert!(gone.to_string().contains("/nowhere/flock.key"));
    }
}
