//! Adds up the sizes of the elements of all collections in a value. serde shows these types only while it decodes.

/// A `BTreeMap` allocates eleven entries at a time, so a map has room for about this many more than it holds.
const SPARE_ENTRIES: usize = 6;

#[derive(Default)]
pub(in crate::base::codec) struct ElementSizes {
    pub(in crate::base::codec) bytes: usize,
    last_key: usize,
}

impl ElementSizes {
    pub(super) const fn on_element(&mut self, size: usize) {
        self.bytes += size;
    }

    pub(super) const fn on_key(&mut self, size: usize) {
        self.last_key = size;
    }

    pub(super) const fn on_value(&mut self, size: usize, is_last: bool) {
        // A struct is a map whose keys take one byte. Its fields are counted with the struct.
        if self.last_key > 1 {
            self.bytes += (self.last_key + size) * if is_last { 1 + SPARE_ENTRIES } else { 1 };
        }
    }
}
