//! Checks that there is no dependency cycle between the folders of `flock-proto`. To understand one folder in a cycle, a
//! reader would have to know all of them. `layers` does the same for `flock-actix`.
//!
//! The tests read the imports in the sources, and in the core the calls between files.

use std::collections::{BTreeMap, BTreeSet};

use crate::imports::{Module, on_circles, reached, source_of};

#[test]
fn no_files_of_different_folders_import_each_other_in_a_circle() {
    let files = source_of("flock-proto");
    let uses = files.modules.keys().map(|module| (module.clone(), files.used_by(module))).collect();
    let reached: BTreeMap<_, _> =
        files.modules.keys().map(|module| (module, reached(&uses, module))).collect();
    assert!(
        reached.values().filter(|others| !others.is_empty()).count() > 50,
        "few imports were found"
    );
    let mut circles = BTreeSet::new();
    for (module, others) in &reached {
        for other in others {
            if files.folder(module) != files.folder(other) && reached[other].contains(*module) {
                circles.insert(BTreeSet::from([module.join("/"), other.join("/")]));
            }
        }
    }
    assert!(circles.is_empty(), "circles of imports: {circles:#?}");
}

#[test]
fn the_folders_of_the_protocol_import_each_other_one_way() {
    let files = source_of("flock-proto");
    let mut edges: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for module in files.modules.keys() {
        for used in files.used_by(module).iter().filter(|used| !used.starts_with(module)) {
            // The import counts for the two modules at which the paths part.
            let depth = module.iter().zip(used).take_while(|(a, b)| a == b).count() + 1;
            let (from, to) = (&module[..depth], &used[..depth]);
            // The files of one folder are one component, and may share their types.
            if depth == 1 || (depth == 2 && module[0] == "nest") {
                edges.entry(from.to_vec()).or_default().insert(to.to_vec());
            }
        }
    }
    assert!(edges.len() > 20, "few imports were found");
    assert_eq!(on_circles(&edges), [""; 0]);
}

#[test]
fn a_component_of_the_core_imports_only_those_below_it_in_the_drawing() {
    let about_nests = ["membership", "connections", "io"];
    let about_birds = [
        "leave",
        "birds",
        "demand",
        "reminders",
        "requests",
        "agreement",
        "snapshots",
        "fencing",
        "moves",
        "instances",
        "replication",
        "owners",
        "io",
    ];
    let files = source_of("flock-proto");
    let component = |module: &Module| module.get(1).filter(|_| module[0] == "nest").cloned();
    let mut checked = 0;
    for side in [&about_nests[..], &about_birds] {
        for module in files.modules.keys() {
            let Some(at) = side.iter().position(|name| component(module).as_deref() == Some(name))
            else {
                continue;
            };
            for used in files.used_by(module).iter().filter_map(component) {
                assert!(side[at..].contains(&used.as_str()), "{module:?} imports {used}");
                checked += 1;
            }
        }
    }
    assert!(checked > 100, "few imports were found");
}

/// A method needs no import, so the test above can't see these calls.
#[test]
fn the_files_of_nest_and_birds_call_each_other_one_way() {
    let files = source_of("flock-proto");
    for owner in ["Nest", "Birds"] {
        let header = format!("\nimpl {owner} {{");
        let blocks = files.modules.iter().filter_map(|(module, code)| {
            let block = code.split_once(&header)?.1.split("\n}").next()?;
            Some((
                module,
                block.split_whitespace().collect::<Vec<_>>().join(" ").replace(" .", "."),
            ))
        });
        let blocks: Vec<(&Module, String)> = blocks.collect();
        let names_after = |block: &str, prefix: &str| -> BTreeSet<String> {
            let names =
                block.split(prefix).skip(1).filter_map(|rest| rest.split(['(', '<']).next());
            names.map(String::from).collect()
        };
        let edges = blocks.iter().map(|(module, block)| {
            let called = &names_after(block, "self.") | &names_after(block, "Self::");
            // A module is the parent of its folder's files, and may both call them and serve them.
            let callees = blocks.iter().filter(|(other, code)| {
                !module.starts_with(other) && !called.is_disjoint(&names_after(code, "fn "))
            });
            ((*module).clone(), callees.map(|(other, _)| (*other).clone()).collect())
        });
        let edges: BTreeMap<Module, BTreeSet<Module>> = edges.collect();
        assert!(
            edges.values().filter(|callees| !callees.is_empty()).count() > 8,
            "few calls were found"
        );
        assert_eq!(on_circles(&edges), [""; 0], "files of {owner}");
    }
}

#[test]
fn only_connections_and_membership_change_what_a_nest_knows_of_its_peers() {
    let allowed = ["io", "connections", "membership", "procedures", "frames"];
    let files = source_of("flock-proto");
    let writers = files.modules.iter().filter(|(_, code)| code.contains("peers_mut"));
    let (right, wrong): (Vec<_>, Vec<_>) = writers.map(|(module, _)| module).partition(|module| {
        module.get(1).is_some_and(|component| allowed.contains(&component.as_str()))
    });
    assert!(!right.is_empty() && wrong.is_empty(), "{wrong:?}");
}
