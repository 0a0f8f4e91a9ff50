//! Scripts of simulations that once broke an invariant, shortened as far as possible. They must all
//! succeed now.
//!
//! `FLOCK_SIM_STORY=path` runs a script from a file instead.

use std::path::{Path, PathBuf};

use flock_proto::sim::{Script, perform};

fn stories() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stories");
    let entries = folder.read_dir().expect("the folder of scripts");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("a script").path()).collect();
    paths.sort();
    paths
}

fn tell(path: &Path) {
    let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let script: Script = text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let result = perform(&script, None);
    assert_eq!(result.broken, None, "{}", path.display());
}

#[test]
fn no_recorded_script_breaks_an_invariant() {
    match std::env::var("FLOCK_SIM_STORY") {
        Ok(path) => tell(Path::new(&path)),
        Err(_) => stories().iter().for_each(|path| tell(path)),
    }
}
