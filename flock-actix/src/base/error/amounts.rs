//! Sizes and counts as error texts show them.

use std::fmt;

/// A number of bytes, such as "515 bytes", "64 MiB" or "64.4 MiB". It is rounded up, so that a size just
/// above a round limit doesn't look like that limit.
pub(crate) struct Size(pub(crate) usize);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.0 as u128;
        let (unit, name) = match bytes {
            0x4000_0000.. => (1 << 30, "GiB"),
            0x10_0000.. => (1 << 20, "MiB"),
            10_000.. => (1 << 10, "KiB"),
            1024.. if bytes.is_multiple_of(1024) => (1 << 10, "KiB"),
            _ => return Count(bytes, "byte").fmt(f),
        };
        if bytes.is_multiple_of(unit) {
            return write!(f, "{} {name}", bytes / unit);
        }
        let tenths = (bytes * 10).div_ceil(unit);
        write!(f, "{}.{} {name}", tenths / 10, tenths % 10)
    }
}

/// A size and the limit that it exceeds, such as "64.4 MiB, more than the limit of 64 MiB".
pub(crate) struct Excess {
    pub(crate) size: usize,
    pub(crate) limit: usize,
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, more than the limit of {}", Size(self.size), Size(self.limit))
    }
}

/// Fails if `size` exceeds `limit`. The error is a sentence that begins with `what`.
pub(crate) fn check_size(what: &str, size: usize, limit: usize) -> Result<(), String> {
    if size <= limit { Ok(()) } else { Err(format!("{what} has {}", Excess { size, limit })) }
}

/// A number with a noun whose plural ends in "s", such as "1 bird" or "8 birds".
pub(crate) struct Count<'a, N>(pub(crate) N, pub(crate) &'a str);

impl<N: fmt::Display + PartialEq + From<u8>> fmt::Display for Count<'_, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(number, noun) = self;
        write!(f, "{number} {noun}{}", if *number == N::from(1) { "" } else { "s" })
    }
}

#[cfg(test)]
mod tests {
    use crate::base::error::amounts::Size;

    #[test]
    fn a_size_has_a_unit_and_differs_from_the_round_limit_below_it() {
        for (bytes, text) in [
            (0, "0 bytes"),
            (1, "1 byte"),
            (1027, "1027 bytes"),
            (4096, "4 KiB"),
            (65_536, "64 KiB"),
            (65_537, "64.1 KiB"),
            (64 << 20, "64 MiB"),
            (67_505_819, "64.4 MiB"),
            (3 << 30, "3 GiB"),
        ] {
            assert_eq!(Size(bytes).to_string(), text);
        }
    }
}
