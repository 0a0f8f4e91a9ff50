//! Reads files that contain a key or certificates, in the encodings that common editors use: UTF-8
//! and UTF-16.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

/// Reads a file that contains a secret. Returns at most `most + 1` bytes, so that the caller can
/// detect a file that is too long. Returns `Ok(Err(mode))`, with the file's Unix mode bits, if its
/// permissions are too wide.
pub(crate) fn read_secret(path: &Path, most: u64) -> io::Result<Result<Zeroizing<Vec<u8>>, u32>> {
    let file = File::open(path)?;
    // Checks the open file and not its path, because the path may lead to another file by now.
    #[cfg(unix)]
    if let Some(mode) = open_to_others(&file.metadata()?) {
        return Ok(Err(mode));
    }
    // Allocated at full size, because a buffer that grows leaves copies of the secret in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(most as usize + 2));
    file.take(most + 1).read_to_end(&mut text)?;
    Ok(Ok(text))
}

/// Returns a file's mode if it is too permissive. A file owned by root may be group-readable,
/// because that is the usual way to share a secret with a non-root service. A file that not even
/// its owner may write counts as a mounted secret, to which Docker gives the mode 0444.
#[cfg(unix)]
fn open_to_others(file: &std::fs::Metadata) -> Option<u32> {
    use std::os::unix::fs::MetadataExt;
    let allowed = if file.uid() == 0 { 0o740 } else { 0o700 };
    let mode = file.mode() & 0o777;
    let is_mounted = mode & !0o444 == 0;
    // The permissions of a pipe don't matter, because only one process receives its content.
    (file.is_file() && !is_mounted && mode & !allowed != 0).then_some(mode)
}

/// Converts text to UTF-8 without a byte-order mark. Trims each line, drops empty lines, and ends
/// each line with `\n`.
pub(crate) fn plain(text: &[u8]) -> Zeroizing<Vec<u8>> {
    let text = utf8(text);
    // Allocated at full size, because a buffer that grows leaves copies of a secret in memory.
    let mut plain = Zeroizing::new(Vec::with_capacity(text.len() + 1));
    for line in text.split(|byte| b"\r\n".contains(byte)).map(<[u8]>::trim_ascii) {
        if !line.is_empty() {
            plain.extend_from_slice(line);
            plain.push(b'\n');
        }
    }
    plain
}

fn utf8(text: &[u8]) -> Zeroizing<Vec<u8>> {
    let (units, is_little_endian) = match text {
        [0xef, 0xbb, 0xbf, rest @ ..] => return Zeroizing::new(rest.to_vec()),
        [0xff, 0xfe, rest @ ..] => (rest, true),
        [0xfe, 0xff, rest @ ..] => (rest, false),
        // UTF-16 without a byte-order mark. Key and certificate files start with ASCII characters,
        // and in UTF-16 each of those has one zero byte.
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => (text, true),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => (text, false),
        _ => return Zeroizing::new(text.to_vec()),
    };
    let units = units.chunks(2).map(|pair| {
        let pair = pair.try_into().unwrap_or([b'?'; 2]);
        if is_little_endian { u16::from_le_bytes(pair) } else { u16::from_be_bytes(pair) }
    });
    let mut utf8 = Zeroizing::new(Vec::with_capacity(text.len() * 2));
    for c in char::decode_utf16(units) {
        let c = c.unwrap_or(char::REPLACEMENT_CHARACTER);
        utf8.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
    utf8
}

#[cfg(test)]
pub(crate) mod tests {
    use crate::base::runtime::text_file::*;

    /// Returns `text` in the various formats that editors might save it in, each with a
    /// description.
    pub(crate) fn saved(text: &str) -> Vec<(&'static str, Vec<u8>)> {
        let utf16 = |order: fn(u16) -> [u8; 2], mark: &str| -> Vec<u8> {
            format!("{mark}{text}").encode_utf16().flat_map(order).collect()
        };
        vec![
            ("with a byte-order mark", format!("\u{feff}{text}").into()),
            ("in UTF-16", utf16(u16::to_le_bytes, "\u{feff}")),
            ("in UTF-16 of the other order", utf16(u16::to_be_bytes, "\u{feff}")),
            ("in UTF-16 without a mark", utf16(u16::to_le_bytes, "")),
            ("with Windows' line ends", text.replace('\n', "\r\n").into()),
            ("with old line ends", text.replace('\n', "\r").into()),
            (
                "indented",
                text.lines().flat_map(|line| format!("  {line} \n").into_bytes()).collect(),
            ),
        ]
    }

    #[test]
    fn a_text_is_read_alike_however_it_was_saved() {
        for (how, bytes) in saved("grün\nblau\n") {
            assert_eq!(*plain(&bytes), "grün\nblau\n".as_bytes(), "{how}");
        }
        assert!(plain(b"").is_empty());
        assert_eq!(
            *plain(&[0xff, 0xfe, b'a']),
            b"\xe3\xbc\xbf\n",
            "an incomplete character is replaced"
        );
    }

    #[cfg(unix)]
    #[test]
    fn a_file_that_others_can_read_or_write_is_refused() {
        use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};

        let path = std::env::temp_dir().join(format!("flock-secret-{}", std::process::id()));
        std::fs::write(&path, "secret").unwrap();
        let root = std::fs::metadata(&path).unwrap().uid() == 0;
        let read_as = |mode: u32| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            read_secret(&path, 100)
        };
        let opens = |mode: u32| match read_as(mode) {
            Ok(Ok(text)) => text[..] == *b"secret",
            Ok(Err(told)) => {
                assert_eq!(told, mode);
                false
            }
            Err(e) => panic!("{mode:o}: {e}"),
        };
        for mode in [0o600, 0o400, 0o700] {
            assert!(opens(mode), "{mode:o}");
        }
        for mode in [0o644, 0o604, 0o602, 0o620, 0o660, 0o666, 0o777] {
            assert!(!opens(mode), "{mode:o}");
        }
        // A group-readable file is accepted only if root owns it.
        assert_eq!(opens(0o640), root);
        if root {
            chown(&path, Some(1), None).unwrap();
            assert!(!opens(0o640));
            assert!(opens(0o600));
        }
        std::fs::remove_file(&path).unwrap();
    }
}
