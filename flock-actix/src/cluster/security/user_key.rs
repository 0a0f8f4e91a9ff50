//! The key that all nests of one user share, if they have none of their own and the kernel doesn't tell who owns a
//! socket. Like Erlang's cookie, it is in a file that only this user can read.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use crate::cluster::security::cluster_key::ClusterKey;

/// Reads the key from the home folder, or else from the folder for temporary files. Creates it if it is missing.
pub(crate) fn load() -> io::Result<ClusterKey> {
    let at_home = std::env::home_dir().and_then(|home| load_from(&home).ok());
    at_home.map_or_else(|| load_from(&std::env::temp_dir()), Ok)
}

fn load_from(folder: &Path) -> io::Result<ClusterKey> {
    let new_key = ClusterKey::generate().map_err(io::Error::other)?;
    let draft = folder.join(format!(".flock-key-draft-{:x}", RandomState::new().hash_one(())));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
    let user = file.metadata()?.uid();
    let path = folder.join(format!(".flock-key-{user}"));
    // A link replaces no file, so nests that start together all get the first complete key.
    let linked = file
        .write_all(new_key.reveal().as_bytes())
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::hard_link(&draft, &path));
    fs::remove_file(&draft)?;
    let found = fs::symlink_metadata(&path).map_err(|error| linked.err().unwrap_or(error))?;
    if !found.is_file() || found.uid() != user || found.mode() & 0o077 != 0 {
        return Err(io::Error::other(format!("{} isn't private to this user", path.display())));
    }
    ClusterKey::from_file(path).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use crate::cluster::security::user_key::*;

    #[test]
    fn all_nests_of_a_user_get_one_key_unless_others_can_read_it() {
        let folder = std::env::temp_dir().join(format!("flock-user-key-{}", std::process::id()));
        fs::create_dir(&folder).unwrap();
        assert_eq!(load_from(&folder).unwrap().bytes(), load_from(&folder).unwrap().bytes());
        let files: Vec<_> = fs::read_dir(&folder).unwrap().flatten().collect();
        assert_eq!(files.len(), 1);
        fs::set_permissions(files[0].path(), fs::Permissions::from_mode(0o444)).unwrap();
        assert!(load_from(&folder).is_err());
        fs::remove_dir_all(folder).unwrap();
    }
}
