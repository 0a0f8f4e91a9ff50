//! The hash of the server's certificate, which binds a login to its TLS connection.

use ring::digest::{SHA256, SHA384, SHA512, digest};

/// The beginnings of the object identifiers of signatures by RSA (RFC 4055) and ECDSA (RFC 5758).
const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];

/// Computes `tls-server-end-point` (RFC 5929, section 4.1): the certificate's hash, by the function
/// that its signature uses. Returns `None` for other signatures, such as Ed25519.
pub(super) fn server_end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    // A certificate is a sequence of its signed part, the signature's algorithm, and the signature.
    let (fields, _) = split_value(certificate)?;
    let (_, after_signed_part) = split_value(fields)?;
    let (algorithm, _) = split_value(after_signed_part)?;
    let (identifier, _) = split_value(algorithm)?;
    let function = match identifier.split_last()? {
        // The RFC replaces MD5 (4) and SHA-1 (5) by SHA-256.
        (4 | 5 | 11, RSA) | (2, ECDSA) => &SHA256,
        (12, RSA) | (3, ECDSA) => &SHA384,
        (13, RSA) | (4, ECDSA) => &SHA512,
        _ => return None,
    };
    Some(digest(function, certificate).as_ref().to_vec())
}

/// Returns the content of the first DER value, and what follows that value.
fn split_value(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[_tag, first], rest) = bytes.split_first_chunk()?;
    match first {
        ..=0x7f => rest.split_at_checked(first.into()),
        0x81..=0x83 => {
            let (digits, rest) = rest.split_at_checked((first - 0x80).into())?;
            rest.split_at_checked(
                digits.iter().fold(0, |sum, &digit| sum << 8 | usize::from(digit)),
            )
        }
        _ => None,
    }
}
