//! Builds the programs of other packages, by running cargo.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use serde_json::Value;

/// The target directory in which this program was built.
pub fn target_dir() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe().context("the path of this program is unknown")?;
    let profile =
        program.ancestors().find(|folder| folder.ends_with("debug") || folder.ends_with("release"));
    let target =
        profile.and_then(Path::parent).context("this program isn't in a target directory")?;
    Ok(target.to_owned())
}

/// Builds the binary of `package` with its locked dependencies, and returns the binary's path. The
/// build output goes to the subdirectory `folder` of [`target_dir`].
pub fn build(
    package: &Path,
    folder: &str,
    options: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> anyhow::Result<PathBuf> {
    let stdout = run_build(package, folder, options)
        .with_context(|| format!("{} can't be built", package.display()))?;
    executable(&stdout).context("cargo didn't report the program's path")
}

fn program() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Remove the variables that `cargo run` has set. The build script of `ring` watches them. If
    // cargo inherited them, it would rebuild `ring` and every crate that depends on `ring`.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"]
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// Runs `cargo build` in this package. Returns what cargo printed to standard output.
fn run_build(
    package: &Path,
    folder: &str,
    options: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> anyhow::Result<String> {
    let done = program()
        .args(["build", "--locked", "--message-format", "json", "--target-dir"])
        .arg(target_dir()?.join(folder))
        .args(options)
        .current_dir(package)
        .output()
        .context("cannot run cargo")?;
    let (stdout, stderr) =
        (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    if !done.status.success() {
        // Report compiler errors and cargo's own errors. Skip cargo's progress lines.
        let cargo = stderr.find("error").and_then(|at| stderr.get(at..)).unwrap_or(&stderr);
        bail!("{}{cargo}", errors(&stdout));
    }
    Ok(stdout.into_owned())
}

fn messages(stdout: &str) -> impl Iterator<Item = Value> {
    stdout.lines().filter_map(|line| serde_json::from_str(line).ok())
}

/// The compiler's errors, formatted as the compiler shows them.
fn errors(stdout: &str) -> String {
    let rendered = |message: Value| Some(message["message"]["rendered"].as_str()?.to_owned());
    messages(stdout).filter_map(rendered).filter(|text| text.starts_with("error")).collect()
}

fn executable(stdout: &str) -> Option<PathBuf> {
    messages(stdout).filter_map(|message| Some(message["executable"].as_str()?.into())).last()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_and_the_program_are_found_in_cargos_output() {
        let stdout = r#"{"message":{"rendered":"warning: unused\n"}}
{"message":{"rendered":"error[E1]: no\n --> here\n"}}
{"executable":"/a/library"}
{"executable":"/a/program"}"#;
        assert_eq!(errors(stdout), "error[E1]: no\n --> here\n");
        assert_eq!(executable(stdout), Some("/a/program".into()));
    }

    #[test]
    fn building_a_missing_package_fails() {
        let none = [""; 0];
        let error = build(Path::new("no-such-package"), "none", none)
            .expect_err("the package doesn't exist");
        assert!(error.to_string().contains("can't be built"), "{error}");
    }
}
