//! Checks that all dependencies for this platform come from crates.io, under a licence that
//! `deny.toml` allows. `cargo deny check` checks more, but must be installed first.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;

use crate::docs::root;

const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// The licences that `deny.toml` allows: the general list, and per-package exceptions.
#[derive(Debug, Default)]
struct Rules {
    allow: BTreeSet<String>,
    exceptions: BTreeMap<String, BTreeSet<String>>,
}

impl Rules {
    /// Parses the lists of licences from `deny.toml`. Each list must be on a single line.
    fn read(text: &str) -> Self {
        let mut rules = Self::default();
        let quoted = |text: &str| text.split('"').skip(1).step_by(2).map(str::to_owned).collect();
        for line in text.lines().map(str::trim) {
            if let Some(list) = line.strip_prefix("allow = [") {
                rules.allow = quoted(list);
            }
            let exception =
                line.strip_prefix("{ allow = [").and_then(|rest| rest.split_once("], crate = "));
            if let Some((list, of)) = exception {
                let of: BTreeSet<String> = quoted(of);
                rules.exceptions.extend(of.into_iter().map(|of| (of, quoted(list))));
            }
        }
        rules
    }

    /// Returns the reason why this package is forbidden, or `None` if it is allowed.
    fn complaint(&self, package: &Value, members: &BTreeSet<&str>) -> Option<String> {
        let [name, id] = ["name", "id"].map(|key| package[key].as_str().unwrap_or_default());
        match package["source"].as_str() {
            Some(CRATES_IO) => {}
            Some(source) => return Some(format!("{name} comes from {source}")),
            None if members.contains(id) => {}
            None => return Some(format!("{name} comes from a folder outside of the workspace")),
        }
        let Some(licence) = package["license"].as_str() else {
            // Packages that aren't published, such as examples and tests, need no licence.
            let private = package["publish"].as_array().is_some_and(Vec::is_empty);
            return (!private).then(|| format!("{name} names no licence"));
        };
        let more = self.exceptions.get(name);
        let allowed = |one: &str| {
            self.allow.contains(one) || more.is_some_and(|licences| licences.contains(one))
        };
        (!grants(licence, &allowed)).then(|| format!("{name} is licensed as {licence}"))
    }
}

/// Whether the allowed licences satisfy this SPDX expression.
fn grants(expression: &str, allowed: &dyn Fn(&str) -> bool) -> bool {
    // Old packages separate alternatives with a slash.
    let spaced = expression.replace('(', " ( ").replace(')', " ) ").replace('/', " OR ");
    let words: Vec<&str> = spaced.split_whitespace().collect();
    let mut rest = &words[..];
    let granted = any_of(&mut rest, allowed);
    granted == Some(true) && rest.is_empty()
}

/// Parses alternatives, which are separated by `OR`. Returns `None` if the expression is invalid.
fn any_of(rest: &mut &[&str], allowed: &dyn Fn(&str) -> bool) -> Option<bool> {
    let mut granted = all_of(rest, allowed)?;
    while let [word, behind @ ..] = *rest
        && *word == "OR"
    {
        *rest = behind;
        granted |= all_of(rest, allowed)?;
    }
    Some(granted)
}

fn all_of(rest: &mut &[&str], allowed: &dyn Fn(&str) -> bool) -> Option<bool> {
    let mut granted = one(rest, allowed)?;
    while let [word, behind @ ..] = *rest
        && *word == "AND"
    {
        *rest = behind;
        granted &= one(rest, allowed)?;
    }
    Some(granted)
}

fn one(rest: &mut &[&str], allowed: &dyn Fn(&str) -> bool) -> Option<bool> {
    let (first, behind) = rest.split_first()?;
    *rest = behind;
    if *first == "(" {
        let granted = any_of(rest, allowed)?;
        let (last, behind) = rest.split_first()?;
        *rest = behind;
        return (*last == ")").then_some(granted);
    }
    // Skip the exception in `LICENCE WITH EXCEPTION`. It only grants additional rights, so checking
    // the licence is enough.
    if let [word, _, behind @ ..] = *rest
        && *word == "WITH"
    {
        *rest = behind;
    }
    Some(allowed(first))
}

fn complaints(rules: &Rules, metadata: &Value) -> Vec<String> {
    let list = |key: &str| metadata[key].as_array().cloned().unwrap_or_default();
    let members = list("workspace_members");
    let members = members.iter().filter_map(Value::as_str).collect();
    list("packages").iter().filter_map(|package| rules.complaint(package, &members)).collect()
}

#[test]
fn every_dependency_comes_from_crates_io_under_a_licence_that_is_allowed() {
    // Check only the dependencies for this platform. Those for other platforms haven't been
    // downloaded, and this test must work without a network.
    let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".into());
    let about = Command::new(rustc).arg("-vV").output().expect("cannot run rustc");
    let about = String::from_utf8(about.stdout).expect("rustc's output isn't UTF-8");
    let host = about
        .lines()
        .find_map(|line| line.strip_prefix("host: "))
        .expect("rustc didn't print its host platform");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--format-version=1", "--all-features", "--locked"]);
    cargo.args(["--filter-platform", host]);
    let output = cargo.current_dir(root()).output().expect("cannot run cargo");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value =
        serde_json::from_slice(&output.stdout).expect("cargo's output isn't JSON");
    let packages = metadata["packages"].as_array().map_or(0, Vec::len);
    assert!(packages > 100, "only {packages} packages");
    let rules = Rules::read(include_str!("../../../deny.toml"));
    let complaints = complaints(&rules, &metadata);
    assert!(complaints.is_empty(), "see deny.toml:\n{}", complaints.join("\n"));
    // Check that `deny.toml` has no exceptions for packages that are no longer dependencies.
    let all = metadata["packages"].as_array().into_iter().flatten();
    let names: BTreeSet<_> = all.filter_map(|package| package["name"].as_str()).collect();
    let idle: Vec<_> =
        rules.exceptions.keys().filter(|name| !names.contains(name.as_str())).collect();
    assert!(idle.is_empty(), "deny.toml has exceptions for {idle:?}, which aren't used");
}

#[test]
fn dependencies_that_are_not_allowed_are_reported() {
    let rules = Rules::read(
        "allow = [\"MIT\", \"ISC\"]\n    { allow = [\"MPL-2.0\"], crate = \"foca\" },\n",
    );
    let about = |name: &str, licence: Value, source: Value| {
        let package =
            serde_json::json!({ "name": name, "id": name, "license": licence, "source": source });
        let metadata = serde_json::json!({ "packages": [package], "workspace_members": ["own"] });
        complaints(&rules, &metadata)
    };
    let from = |source: &str| Value::from(source);
    for (licence, fine) in [
        ("MIT", true),
        ("GPL-3.0", false),
        ("MIT OR GPL-3.0", true),
        ("GPL-3.0/MIT", true),
        ("MIT AND GPL-3.0", false),
        ("MIT AND ISC", true),
        ("(MIT OR GPL-3.0) AND ISC", true),
        ("MIT OR GPL-3.0 AND ISC", true),
        ("GPL-3.0 OR MIT AND Zlib", false),
        ("MIT WITH LLVM-exception", true),
        ("MIT OR", false),
        ("(MIT", false),
        ("", false),
        ("MPL-2.0", false),
    ] {
        let complaints = about("other", licence.into(), from(CRATES_IO));
        assert_eq!(complaints.is_empty(), fine, "{licence}: {complaints:?}");
    }
    assert_eq!(about("foca", "MPL-2.0".into(), from(CRATES_IO)), [""; 0]);
    assert_eq!(about("other", Value::Null, from(CRATES_IO)).len(), 1);
    assert_eq!(about("other", "MIT".into(), from("git+https://example.org/other")).len(), 1);
    assert_eq!(about("other", "MIT".into(), from("registry+https://example.org")).len(), 1);
    assert_eq!(about("other", "MIT".into(), Value::Null).len(), 1);
    assert_eq!(about("own", "MIT".into(), Value::Null).len(), 0);
}
