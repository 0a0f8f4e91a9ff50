//! Builds the nest program from the released version, so that tests can mix released and current
//! nests. `tests/released/README.md` describes how the release is stored.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context as _, ensure};

use crate::cargo;

/// The released commit. The source archive is named after it.
const COMMIT: &str = "0810eca";
/// The folder below the target directory where the release is unpacked and built.
const FOLDER: &str = "released";

/// The program `nest-under-test`, built with the released crates. The first call in a checkout
/// takes about a minute.
///
/// # Panics
/// If the program can't be built.
#[track_caller]
pub fn released_nest() -> &'static str {
    static PROGRAM: OnceLock<Result<String, String>> = OnceLock::new();
    match PROGRAM.get_or_init(|| build().map_err(|e| format!("{e:#}"))) {
        Ok(program) => program,
        Err(e) => {
            panic!("cannot build a nest of the released build (see tests/released/README.md): {e}")
        }
    }
}

/// Runs the tests in `tests/released/nest`, which check how a nest of the released build handles
/// frames that it doesn't know.
///
/// # Errors
/// If the tests can't be built, or one fails. The error contains their output.
pub fn test_released() -> anyhow::Result<()> {
    cargo::run("test", &package(), FOLDER, released_crates()?).map(drop)
}

fn build() -> anyhow::Result<String> {
    let program = cargo::build(&package(), FOLDER, released_crates()?)?;
    program.into_os_string().into_string().ok().context("the program's path isn't UTF-8")
}

fn kept() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released")
}

/// The folder of the program's package.
fn package() -> PathBuf {
    kept().join("nest-0.1.0")
}

/// The options that make cargo use the released crates.
fn released_crates() -> anyhow::Result<Vec<String>> {
    let crates = unpack(&kept().join(COMMIT).with_extension("tar.gz"))?;
    let mut options = Vec::new();
    for name in ["flock-proto", "flock-actix"] {
        let path = crates.join(name);
        options.extend(["--config".into(), format!("patch.crates-io.{name}.path={path:?}")]);
    }
    Ok(options)
}

/// Unpacks the released sources below the target directory, if that hasn't been done yet. Safe to
/// call from several processes: each unpacks into its own folder and renames it into place, and the
/// first rename wins.
fn unpack(archive: &Path) -> anyhow::Result<PathBuf> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = cargo::target_dir()?.join(FOLDER);
    let unpacked = folder.join(COMMIT);
    if unpacked.exists() {
        return Ok(unpacked);
    }
    let own = folder.join(format!("{COMMIT}.{}", std::process::id()));
    std::fs::create_dir_all(&own).with_context(|| format!("{} can't be created", own.display()))?;
    let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(&own).output();
    let tar = tar.context("cannot run `tar`")?;
    ensure!(tar.status.success(), "tar: {}", String::from_utf8_lossy(&tar.stderr));
    if let Err(e) = std::fs::rename(&own, &unpacked) {
        let _ = std::fs::remove_dir_all(&own);
        ensure!(unpacked.exists(), "{} can't be created: {e}", unpacked.display());
    }
    Ok(unpacked)
}
