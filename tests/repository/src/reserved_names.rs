//! A method of `BirdRef` would silently hide a species' method of the same name.

use std::fs;

use crate::docs::{root, sources};

#[test]
fn the_macro_refuses_the_name_of_every_method_of_bird_ref() {
    let method =
        fs::read_to_string(root().join("flock-actix/macros/src/species/method.rs")).unwrap();
    let (_, rest) = method.split_once("const RESERVED").expect("the list");
    let reserved: Vec<_> = rest.split('"').nth(1).expect("its text").split_whitespace().collect();
    let code = sources();
    let is_inherent = |block: &&str| {
        block.lines().next().is_some_and(|header| header.ends_with("> BirdRef<B> {"))
    };
    let blocks =
        code.split("\nimpl").filter(is_inherent).filter_map(|block| block.split("\n}").next());
    let public = blocks.flat_map(str::lines).filter(|line| line.starts_with("    pub "));
    let names: Vec<_> =
        public.filter_map(|line| line.split_once("fn ")?.1.split(['(', '<']).next()).collect();
    assert!(names.len() >= 7, "only {names:?} were found");
    for name in names {
        assert!(reserved.contains(&name), "`BirdRef::{name}` would hide users' methods");
    }
}
