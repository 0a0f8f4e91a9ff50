//! Checks the Rust code in the pages for users: all of it is compiled, and none of it is hidden.
//!
//! A block is either a doctest, through `flock-actix/src/pages.rs`, or an excerpt from a program. An
//! excerpt is marked `rust,ignore`, and the line above it is `<!-- from PATH -->`.

use crate::docs::{pages, read, root};

/// A block of Rust code in a page.
struct Sample {
    /// The page's path from the repository's root.
    page: String,
    line_above: String,
    fence: String,
    code: String,
}

fn samples() -> Vec<Sample> {
    let mut samples = Vec::new();
    for page in pages() {
        let text = read(&page);
        let page = page.strip_prefix(root()).expect("a page of the repository").to_string_lossy();
        let is_in_book = page.starts_with("docs/") && !page.starts_with("docs/internals/");
        let others = ["README.md", "flock-actix/README.md", "examples/existing-database/README.md"];
        if !is_in_book && !others.contains(&&*page) {
            continue;
        }
        for (start, _) in text.match_indices("```rust") {
            let (fence, rest) = text[start..].split_once('\n').expect("code after the fence");
            samples.push(Sample {
                page: page.to_string(),
                line_above: text[..start].lines().last().unwrap_or_default().into(),
                fence: fence.into(),
                code: rest.split_once("```").expect("the end of the block").0.into(),
            });
        }
    }
    assert!(samples.len() > 30, "only {} samples were found", samples.len());
    samples
}

/// Without indentation and line breaks, so that an excerpt may be part of a function.
fn words(code: &str) -> String {
    code.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn each_sample_is_a_doctest_or_an_excerpt_from_a_program() {
    let doctests = read("flock-actix/src/pages.rs");
    for Sample { page, line_above, fence, code } in samples() {
        if fence.contains("ignore") {
            let source =
                line_above.strip_prefix("<!-- from ").and_then(|rest| rest.strip_suffix(" -->"));
            let source =
                source.unwrap_or_else(|| panic!("{page} has code that isn't compiled:\n{code}"));
            assert!(source.ends_with(".rs"), "{page}: {source} isn't a source file");
            assert!(
                words(&read(source)).contains(&words(&code)),
                "{source} lacks this from {page}:\n{code}"
            );
        } else {
            let path =
                page.strip_prefix("flock-actix/").map_or(format!("../{page}"), str::to_owned);
            assert!(
                doctests.contains(&format!("\"../{path}\"")),
                "add {page} to flock-actix/src/pages.rs"
            );
        }
    }
}

#[test]
fn no_sample_has_lines_that_only_rustdoc_would_hide() {
    for Sample { page, code, .. } in samples() {
        let hidden =
            code.lines().map(str::trim).find(|line| *line == "#" || line.starts_with("# "));
        assert_eq!(hidden, None, "{page} would show this as plain Markdown");
    }
}

#[test]
fn the_pages_on_feeds_and_sockets_show_the_scripts_and_the_proxy_that_the_tests_run() {
    let shown = [("feeds", "script.js"), ("sockets", "page.js"), ("sockets", "nginx.conf")];
    for (page, file) in shown {
        let code = read(format!("flock-actix/tests/{page}/guide/{file}"));
        assert!(
            read(format!("docs/durable/{page}.md")).contains(&code),
            "{page}.md differs from {file}"
        );
    }
}
