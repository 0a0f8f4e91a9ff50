//! Checks that the documentation agrees with itself and with the code.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository").to_owned()
}

pub(crate) fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// All Markdown files of the repository.
pub(crate) fn pages() -> Vec<PathBuf> {
    files_below(vec![root()], ".md")
}

/// Finds all files under `folders` whose names end with `ending`. Skips `target`,
/// `node_modules` and hidden folders.
pub(crate) fn files_below(mut folders: Vec<PathBuf>, ending: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name.starts_with('.') || name == "target" || name == "node_modules" {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
            } else if name.ends_with(ending) {
                files.push(path);
            }
        }
    }
    files
}

/// The text without its code blocks. In code, brackets aren't links, and `#` doesn't begin a
/// heading.
fn prose(text: &str) -> String {
    let mut is_code = false;
    let lines = text.lines().filter(|line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> BTreeSet<String> {
    let prose = prose(text);
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    let slug = |heading: &str| {
        let kept = heading.trim_start_matches('#').trim().chars();
        let kept = kept.filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect()
    };
    headings.map(slug).collect()
}

/// The texts and targets of a page's links, pictures included.
fn links(text: &str) -> Vec<(String, String)> {
    let prose = prose(text);
    let parts: Vec<_> = prose.split("](").collect();
    let pairs = parts.windows(2).filter_map(|pair| {
        let [before, after] = pair else { return None };
        let label = before.rsplit_once('[').map_or("", |(_, label)| label);
        let (target, _) = after.split_once(')')?;
        Some((label.to_owned(), target.to_owned()))
    });
    pairs.collect()
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut dead = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).expect("a page");
        for (_, target) in links(&text) {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let file = match file {
                "" => page.clone(),
                file => page.parent().expect("a folder").join(file),
            };
            let is_there = match anchor {
                "" => file.exists(),
                anchor => {
                    fs::read_to_string(&file).is_ok_and(|text| anchors(&text).contains(anchor))
                }
            };
            if !is_there {
                dead.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(dead.is_empty(), "dead links:\n{}", dead.join("\n"));
}

#[test]
fn no_page_for_users_links_to_a_source_file_of_the_library() {
    let parts = ["actors", "durable", "operate"];
    let folders = parts.iter().map(|part| root().join("docs").join(part)).collect();
    let mut found = Vec::new();
    for page in files_below(folders, ".md") {
        for (_, target) in links(&read(&page)) {
            if target.contains("flock-actix/src") || target.contains("flock-proto/src") {
                found.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(found.is_empty(), "link to docs.rs or to the manual instead:\n{}", found.join("\n"));
}

#[test]
fn every_guarantee_names_a_test_that_runs() {
    let text = read("docs/internals/guarantee-tests.md");
    let mut checked = 0;
    for row in text
        .split("| guarantee | tests |\n")
        .skip(1)
        .flat_map(|table| table.lines().take_while(|line| !line.is_empty()).skip(1))
    {
        let tests = links(row.rsplit(" | ").next().unwrap_or_default());
        assert!(!tests.is_empty(), "no test proves: {row}");
        let mut is_in_each_run = false;
        for (name, file) in tests {
            let code = read(Path::new("docs/internals").join(file));
            let (before, _) = code
                .split_once(&format!("fn {name}("))
                .unwrap_or_else(|| panic!("there is no test {name}"));
            let attributes = before.rsplit("\n\n").next().unwrap_or_default();
            assert!(
                ["test]", "::test(", "on!("].iter().any(|marker| attributes.contains(marker)),
                "{name} isn't a test"
            );
            is_in_each_run |= !attributes.contains("#[ignore = \"long:");
            checked += 1;
        }
        assert!(is_in_each_run, "`.ci/run` leaves out all tests of: {row}");
    }
    assert!(checked > 20, "only {checked} guarantees were found");
}

#[test]
fn every_file_of_tests_belongs_to_a_test_program() {
    for (package, folder) in [
        ("flock-actix", "flock-actix/tests"),
        ("flock-proto", "flock-proto/tests"),
        ("tests/processes/cluster", "tests/processes/cluster/tests/processes"),
        ("tests/repository", "tests/repository/src"),
    ] {
        let mut listed = read(format!("{package}/Cargo.toml")) + &read(format!("{folder}/main.rs"));
        // The second program with modules in this folder.
        listed += &fs::read_to_string(root().join(folder).join("isolated.rs")).unwrap_or_default();
        for file in files_below(vec![root().join(folder)], ".rs") {
            let name = file.file_stem().unwrap_or_default().to_string_lossy();
            if name != "main" && file.parent().is_some_and(|parent| parent.ends_with(folder)) {
                let ways = [format!("mod {name};"), format!("[[test]]\nname = \"{name}\"")];
                assert!(
                    ways.iter().any(|way| listed.contains(way)),
                    "add {name} to {folder}/main.rs"
                );
            }
        }
    }
}

/// The sources of both crates.
pub(crate) fn sources() -> String {
    let files =
        files_below(vec![root().join("flock-proto/src"), root().join("flock-actix/src")], ".rs");
    files.iter().map(|file| fs::read_to_string(file).expect("a source file")).collect()
}

#[test]
fn every_page_is_in_the_books_table_of_contents() {
    let docs = root().join("docs");
    let listed: BTreeSet<_> =
        links(&read("docs/SUMMARY.md")).iter().map(|(_, target)| docs.join(target)).collect();
    let pages =
        files_below(vec![docs], ".md").into_iter().filter(|page| !page.ends_with("SUMMARY.md"));
    assert_eq!(listed, pages.collect(), "in SUMMARY.md (left), in docs (right)");
}

#[test]
fn the_page_on_errors_lists_each_call_error_with_its_label() {
    let sources = sources();
    let (_, definition) = sources.split_once("pub enum CallError {\n").expect("the enum");
    let (definition, _) = definition.split_once("\n}").expect("the end of the enum");
    let variants: BTreeSet<_> = definition
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with(char::is_uppercase))
        .map(first_word)
        .collect();

    let page = read("docs/reference/errors.md");
    let mut listed = BTreeSet::new();
    for row in page.lines().filter_map(|line| line.strip_prefix("| `")) {
        let (variant, rest) = row.split_once("`, `").expect("an error and its label");
        let ending = format!("=> \"{}\",", first_word(rest));
        let mut arms = sources.lines().filter_map(|line| line.trim().strip_prefix("Self::"));
        let has_label = arms.any(|arm| first_word(arm) == variant && arm.ends_with(&ending));
        assert!(has_label, "the code has another label than this row: {row}");
        listed.insert(variant);
    }
    assert_eq!(listed, variants, "documented (left), in the code (right)");
}

/// The identifier with which `text` begins, which may be empty.
fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}
