//! Checks that rustdoc says which feature an item needs. Stable Rust can't derive that from `cfg`.

use std::fs;
use std::path::Path;

use crate::docs::{files_below, read, root};

fn feature<'a>(lines: &[&'a str]) -> Option<&'a str> {
    lines
        .iter()
        .rev()
        .find_map(|line| line.trim().strip_prefix("#[cfg(feature = \"")?.strip_suffix("\")]"))
}

/// The attributes and comments directly above line `n`.
fn above<'a, 'b>(lines: &'b [&'a str], n: usize) -> &'b [&'a str] {
    let is_prefix = |line: &&&str| ["//", "#["].iter().any(|start| line.trim().starts_with(start));
    &lines[n - lines[..n].iter().rev().take_while(is_prefix).count()..n]
}

/// Calls `read` with the attributes of this file's module, and then with those of each parent module.
/// Returns the first result that is `Some`.
fn inherited<T>(file: &Path, read: fn(&[&str]) -> Option<T>) -> Option<T> {
    let folder = file.parent()?;
    let name = file.file_stem()?.to_str()?;
    let is_top = folder.ends_with("src");
    let parent = if is_top { folder.join("lib.rs") } else { folder.with_extension("rs") };
    let text = fs::read_to_string(&parent).ok()?;
    let lines: Vec<_> = text.lines().collect();
    let n = lines.iter().position(|line| line.ends_with(&format!("mod {name};")))?;
    read(above(&lines, n)).or_else(|| if is_top { None } else { inherited(&parent, read) })
}

/// The feature without which this file isn't compiled.
fn feature_of_file(file: &Path) -> Option<String> {
    inherited(file, |lines| feature(lines).map(str::to_owned))
}

fn is_hidden(file: &Path) -> bool {
    inherited(file, |lines| lines.contains(&"#[doc(hidden)]").then_some(())).is_some()
}

/// Whether the first paragraph of these doc comments names the feature.
fn names(docs: &[&str], feature: &str) -> bool {
    let texts =
        docs.iter().filter_map(|line| line.trim().strip_prefix("///").or(line.strip_prefix("//!")));
    let first: String = texts.take_while(|text| !text.is_empty()).collect();
    first
        .split_once("Needs the feature")
        .is_some_and(|(_, rest)| rest.contains(&format!("`{feature}`")))
}

#[test]
fn the_documentation_of_each_item_behind_a_feature_names_it() {
    let source = root().join("flock-actix/src");
    let lib = fs::read_to_string(source.join("lib.rs")).expect("the crate's root");
    // These modules have types that need a feature beside types that need none.
    let modules = ["nests", "reminders"].map(|name| read(source.join(name).with_extension("rs")));
    let exported = lib.clone() + &modules.concat();
    let is_exported =
        |name: &str| exported.split(|c: char| !c.is_alphanumeric()).any(|word| word == name);
    let (mut checked, mut silent) = (0, Vec::new());
    let files = files_below(vec![source], ".rs");
    for file in files.into_iter().filter(|file| !is_hidden(file)) {
        let text = fs::read_to_string(&file).expect("a source file");
        let (lines, of_file): (Vec<_>, _) = (text.lines().collect(), feature_of_file(&file));
        // The methods of a type that needs a feature needn't repeat that.
        let mut is_always_there = false;
        for (n, line) in lines.iter().enumerate() {
            if line.starts_with("impl") {
                is_always_there = ["impl Flock {", "impl Builder {"].contains(line);
            }
            let prefix = above(&lines, n);
            let words: Vec<_> = line.trim().split([' ', '(', '<', ';']).collect();
            let (needs, module) = match words[..] {
                _ if prefix.iter().any(|line| line.contains("doc(hidden)")) => continue,
                ["pub", "fn" | "async", ..] => {
                    (feature(prefix).or(of_file.as_deref().filter(|_| is_always_there)), None)
                }
                ["pub", "struct" | "enum", name, ..]
                    if is_exported(name) && !lib.contains(&format!("testing::{name}")) =>
                {
                    (of_file.as_deref(), None)
                }
                ["pub", "mod", name, ""] => {
                    let folder = if file.ends_with("lib.rs") {
                        file.with_file_name("")
                    } else {
                        file.with_extension("")
                    };
                    (feature(prefix), fs::read_to_string(folder.join(format!("{name}.rs"))).ok())
                }
                _ => continue,
            };
            let Some(needs) = needs else { continue };
            // Users get `ws` by way of their server's feature.
            let needs = if needs == "ws" { "axum-ws" } else { needs };
            let inner: Option<Vec<_>> = module.as_deref().map(|text| text.lines().collect());
            checked += 1;
            if !names(inner.as_deref().unwrap_or(prefix), needs) {
                silent.push(format!("{}:{}: Needs the feature `{needs}`.", file.display(), n + 1));
            }
        }
    }
    assert!(silent.is_empty(), "add to the first paragraph:\n{}", silent.join("\n"));
    assert!(checked > 15, "only {checked} items were found");
}
