//! Reads values from a fuzzer's input.

/// The remaining fuzzer input. Once it is exhausted, reads return 0 or an empty slice.
#[derive(Clone, Debug)]
pub struct Feed<'a>(pub &'a [u8]);

impl<'a> Feed<'a> {
    /// Whether the input is used up.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        let (byte, rest) = self.0.split_first().unwrap_or((&0, &[]));
        self.0 = rest;
        *byte
    }

    /// The next two bytes as a little-endian number.
    pub fn half(&mut self) -> u16 {
        u16::from_le_bytes([self.byte(), self.byte()])
    }

    /// The next `len` bytes, or fewer if the input ends.
    pub fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// Reads a two-byte length, then returns that many bytes.
    pub fn block(&mut self) -> &'a [u8] {
        let len = self.half();
        self.take(len.into())
    }

    /// Splits the remaining input into chunks of 1 to `most` bytes. `seed` determines their
    /// lengths.
    pub fn pieces(self, seed: u8, most: usize) -> impl Iterator<Item = &'a [u8]> {
        let (mut rest, mut chance) = (self.0, u32::from(seed));
        std::iter::from_fn(move || {
            // A linear congruential generator is good enough: the lengths only need to be
            // reproducible.
            chance = chance.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let len = 1 + (chance >> 8) as usize % most;
            let (piece, left) = rest.split_at(len.min(rest.len()));
            rest = left;
            (!piece.is_empty()).then_some(piece)
        })
    }
}
