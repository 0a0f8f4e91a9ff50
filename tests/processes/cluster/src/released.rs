//! Builds the nest program from a released version, so that tests can mix released and current
//! nests. `tests/compatibility/released/README.md` describes how the releases are stored.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context as _, ensure};

use crate::cargo;

/// The folder below the target directory where the releases are unpacked.
const FOLDER: &str = "released";

/// The releases are built in the target directory itself, so that they share dependencies with the
/// workspace.
const BUILDS: &str = "";

/// A released version of Flock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Version 0.1.0.
    V0_1_0,
    /// Version 0.1.1.
    V0_1_1,
    /// Version 0.1.2.
    V0_1_2,
    /// Version 0.1.3.
    V0_1_3,
    /// Version 0.1.4.
    V0_1_4,
}

impl Release {
    const ALL: [Self; 5] = [Self::V0_1_0, Self::V0_1_1, Self::V0_1_2, Self::V0_1_3, Self::V0_1_4];
    const NEWEST: Self = Self::ALL[Self::ALL.len() - 1];

    /// The version in the environment variable `FLOCK_RELEASE`, or else the newest.
    ///
    /// # Panics
    /// If that version isn't released.
    pub fn tested() -> Self {
        let Ok(version) = std::env::var("FLOCK_RELEASE") else { return Self::NEWEST };
        let release = Self::ALL.into_iter().find(|release| release.version() == version);
        release.unwrap_or_else(|| {
            panic!("FLOCK_RELEASE={version}: must be one of {:?}", Self::ALL.map(Self::version))
        })
    }

    /// The program `nest-under-test`, built with this version. The first call in a checkout takes
    /// up to a minute.
    ///
    /// # Panics
    /// If the program can't be built.
    #[track_caller]
    pub fn nest(self) -> &'static str {
        static PROGRAMS: [OnceLock<Result<String, String>>; Release::ALL.len()] =
            [const { OnceLock::new() }; _];
        match PROGRAMS[self as usize].get_or_init(|| self.build().map_err(|e| format!("{e:#}"))) {
            Ok(program) => program,
            Err(e) => {
                let version = self.version();
                panic!(
                    "cannot build a nest of {version} (see tests/compatibility/released/README.md): {e}"
                )
            }
        }
    }

    /// The program `tenant-nest` of the benches, built with this version and optimised.
    ///
    /// # Errors
    /// If the program can't be built, as with any version but 0.1.3.
    pub fn tenant_nest(self) -> anyhow::Result<PathBuf> {
        let own =
            ["--release", "--features", "bench", "--bin", "tenant-nest-0-1-3"].map(String::from);
        cargo::build(&self.package(), BUILDS, released_crates(self)?.into_iter().chain(own))
    }

    /// The version number, as its nests report it.
    pub const fn version(self) -> &'static str {
        match self {
            Self::V0_1_0 => "0.1.0",
            Self::V0_1_1 => "0.1.1",
            Self::V0_1_2 => "0.1.2",
            Self::V0_1_3 => "0.1.3",
            Self::V0_1_4 => "0.1.4",
        }
    }

    /// The released commit. The source archive is named after it.
    const fn commit(self) -> &'static str {
        match self {
            Self::V0_1_0 => "0810eca",
            Self::V0_1_1 => "de0757b9",
            Self::V0_1_2 => "fded7f6c",
            Self::V0_1_3 => "349623b9",
            Self::V0_1_4 => "3138b4ef",
        }
    }

    /// The folder of the program's package.
    fn package(self) -> PathBuf {
        kept().join(format!("nest-{}", self.version()))
    }

    fn build(self) -> anyhow::Result<String> {
        let options = released_crates(self)?.into_iter().chain(["--bins".into()]);
        let program = cargo::build(&self.package(), BUILDS, options)?;
        program.into_os_string().into_string().ok().context("the program's path isn't UTF-8")
    }
}

/// The nests' program of the release that [`Release::tested`] selects.
#[track_caller]
pub fn released_nest() -> &'static str {
    Release::tested().nest()
}

/// Runs the tests in `tests/compatibility/released/nest-0.1.0`, which check how a nest of the oldest release
/// handles frames that it doesn't know.
///
/// # Errors
/// If the tests can't be built, or one fails. The error contains their output.
pub fn test_released() -> anyhow::Result<()> {
    let oldest = Release::V0_1_0;
    cargo::run("test", &oldest.package(), BUILDS, released_crates(oldest)?).map(drop)
}

fn kept() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compatibility/released")
}

/// The options that make cargo use the released crates.
fn released_crates(release: Release) -> anyhow::Result<Vec<String>> {
    let crates = unpack(release.commit())?;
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
fn unpack(commit: &str) -> anyhow::Result<PathBuf> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = cargo::target_dir()?.join(FOLDER);
    let unpacked = folder.join(commit);
    if unpacked.exists() {
        return Ok(unpacked);
    }
    let own = folder.join(format!("{commit}.{}", std::process::id()));
    std::fs::create_dir_all(&own).with_context(|| format!("{} can't be created", own.display()))?;
    let archive = kept().join(format!("{commit}.tar.gz"));
    let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(&own).output();
    let tar = tar.context("cannot run `tar`")?;
    ensure!(tar.status.success(), "tar: {}", String::from_utf8_lossy(&tar.stderr));
    if let Err(e) = std::fs::rename(&own, &unpacked) {
        let _ = std::fs::remove_dir_all(&own);
        ensure!(unpacked.exists(), "{} can't be created: {e}", unpacked.display());
    }
    Ok(unpacked)
}
