//! What several of these tests need.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flock_actix::Flock;
use harness::TempDir;
use serde_json::Value;

pub(crate) const TOKEN: &str = "0123456789abcdef";

pub(crate) fn repository_file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(crate) fn file(folder: &TempDir, name: &str, mode: u32, content: impl AsRef<[u8]>) -> String {
    let path = folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Sends a GET request with the token. Returns the status and the body.
pub(crate) fn get(nest: &Flock, path: &str) -> (u16, String) {
    let url = format!("http://{}{path}", nest.http_address().expect("the nest serves HTTP"));
    flock_browser::fetch(&url, &[("authorization", &format!("Bearer {TOKEN}"))], "")
}

pub(crate) fn api(nest: &Flock, path: &str) -> Value {
    serde_json::from_str(&get(nest, &format!("/api/{path}")).1).unwrap()
}
