//! The checksum at the end of each line. It builds on that of the line before, so a line that is lost or
//! moved shows as well as one that is changed.

use xxhash_rust::xxh3::xxh3_64_with_seed;

const FIELD: &str = ",\"sum\":\"";

/// The field with its 16 digits, its quote and the object's brace.
const END_BYTES: usize = FIELD.len() + 18;

/// The checksum of the last line.
#[derive(Default)]
pub(super) struct Checksums(u64);

impl Checksums {
    /// Adds the checksum to a JSON object.
    pub(super) fn append_to(&mut self, mut object: String) -> String {
        object.pop();
        let end = self.end_for(&object);
        object + &end
    }

    /// Removes the checksum from a line, if it is right.
    pub(super) fn verify_and_strip(&mut self, mut line: String) -> Result<String, &'static str> {
        let (content, end) =
            split(&line).ok_or("it doesn't end with a checksum, so it was cut or reformatted")?;
        if end != self.end_for(content) {
            return Err("its checksum is wrong: it was changed, or a line before it is missing");
        }
        line.truncate(content.len());
        Ok(line + "}")
    }

    fn end_for(&mut self, content: &str) -> String {
        self.0 = xxh3_64_with_seed(content.as_bytes(), self.0);
        format!("{FIELD}{:016x}\"}}", self.0)
    }
}

pub(super) fn has_checksum(line: &str) -> bool {
    split(line).is_some()
}

fn split(line: &str) -> Option<(&str, &str)> {
    line.split_at_checked(line.len().checked_sub(END_BYTES)?)
        .filter(|(_, end)| end.starts_with(FIELD))
}
