//! Tells the builds of a species apart, without a version that the program would have to state.
//!
//! Two builds may have different ids although their types are the same. That only costs the trial decoding of
//! messages. Two that differ must never share an id, so it covers the whole executable.

use std::any::TypeId;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::path::Path;
use std::sync::LazyLock;

use flock_proto::{BuildId, SpeciesId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// An executable begins with the sizes of its sections, and usually with the linker's hash of its content.
const HEAD_BYTES: u64 = 16 << 10;

/// A nest announces its executable as the build of this species, which has no birds.
pub(crate) const PROGRAM: SpeciesId = SpeciesId::of("flock.program");

static EXECUTABLE: LazyLock<u64> = LazyLock::new(|| {
    hash_of_executable().unwrap_or_else(|error| {
        tracing::warn!(
            "this program can't find its own executable, so Flock notices a new build only by its \
             messages' names; mount /proc: {error}"
        );
        0
    })
});

/// The id includes the species' Rust type, so that one test program can contain two builds of a species.
pub(crate) fn of(species: TypeId, messages: &[&str]) -> BuildId {
    let mut hasher = DefaultHasher::new();
    (executable(), species, messages).hash(&mut hasher);
    BuildId(hasher.finish())
}

pub(crate) fn of_program() -> BuildId {
    BuildId(executable())
}

fn executable() -> u64 {
    // All simulated nests are one program, and another program must be able to replay their seed.
    #[cfg(feature = "turmoil")]
    if ::turmoil::in_simulation() {
        return 0;
    }
    *EXECUTABLE
}

fn hash_of_executable() -> io::Result<u64> {
    // On Linux, this is the running file even if a deploy has replaced it since.
    hash_of_file(Path::new("/proc/self/exe")).or_else(|_| hash_of_file(&std::env::current_exe()?))
}

/// A process may have the right to execute its file, but not to read it. The time of the file's last change then
/// stands in for its content.
fn hash_of_file(path: &Path) -> io::Result<u64> {
    let metadata = path.metadata()?;
    let mut head = Vec::new();
    if File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head)).is_ok() {
        return Ok(xxh3_64_with_seed(&head, metadata.len()));
    }
    let mut hasher = DefaultHasher::new();
    (metadata.len(), metadata.modified()?).hash(&mut hasher);
    Ok(hasher.finish())
}

#[cfg(all(test, unix))]
mod tests {
    use std::time::{Duration, SystemTime};

    use crate::cluster::delivery::builds::identity::*;

    #[test]
    fn two_builds_differ_although_their_files_cannot_be_read() {
        // Not even root can read a folder as a file.
        let folder = crate::tests::TempDir::new();
        let hash_if_built_at = |seconds| {
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            File::open(folder.path()).unwrap().set_modified(time).unwrap();
            hash_of_file(folder.path()).unwrap()
        };
        assert_eq!(hash_if_built_at(1), hash_if_built_at(1));
        assert_ne!(hash_if_built_at(1), hash_if_built_at(2));
    }
}
