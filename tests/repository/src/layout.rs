//! Checks that there is no dependency cycle between the folders of a crate. To understand one
//! folder in a cycle, a reader would have to know all of them.
//!
//! The tests read the imports in the sources, and in the core the calls between files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// A module's path in its crate, such as `["nest", "requests", "owner"]`.
type Module = Vec<String>;

/// Modules for tests, which may use everything.
const FOR_TESTS: [&str; 6] = ["tests", "sim", "turmoil", "testing", "decoders", "pages"];

struct Crate {
    /// The code of each module, without comments, strings and unit tests.
    modules: BTreeMap<Module, String>,
    /// For each module, the items that it re-exports, and where each comes from.
    exports: BTreeMap<Module, BTreeMap<String, Module>>,
}

impl Crate {
    fn read(source: &Path) -> Self {
        let mut all = Self { modules: BTreeMap::new(), exports: BTreeMap::new() };
        all.read_folder(source, &[]);
        let modules = all.modules.clone();
        for (module, code) in &modules {
            let exports = imports(code).into_iter().filter(|(is_public, _)| *is_public);
            let paths = exports.flat_map(|(_, tree)| expand(&tree));
            let found = paths.filter_map(|path| all.absolute(module, &path));
            let named = found.filter_map(|path| Some((path.last()?.clone(), path)));
            all.exports.insert(module.clone(), named.collect());
        }
        all
    }

    fn read_folder(&mut self, folder: &Path, parent: &[String]) {
        for entry in fs::read_dir(folder).expect("a folder").flatten() {
            let path = entry.path();
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if FOR_TESTS.contains(&name.as_str()) {
                continue;
            }
            let module = match name.as_str() {
                "lib" => Vec::new(),
                _ => [parent, &[name]].concat(),
            };
            if path.is_dir() {
                self.read_folder(&path, &module);
            } else {
                let text = fs::read_to_string(&path).expect("a source file");
                self.modules.insert(module, code_of(&text));
            }
        }
    }

    /// Resolves `path`, as written in `module`, to a path from the crate's root. Returns `None` if
    /// the path leads to another crate.
    fn absolute(&self, module: &[String], path: &str) -> Option<Module> {
        let mut parts: Vec<String> = path.split("::").map(|part| part.trim().to_owned()).collect();
        let mut base = module.to_vec();
        match parts.first()?.as_str() {
            "crate" => base.clear(),
            "self" => {}
            "super" => {
                while parts.get(1).is_some_and(|next| next == "super") {
                    base.pop();
                    parts.remove(0);
                }
                base.pop();
            }
            first => {
                base.push(first.to_owned());
                if !self.modules.contains_key(&base) {
                    return None;
                }
            }
        }
        base.extend(parts.into_iter().skip(1));
        Some(base)
    }

    /// The module that defines an item, found through re-exports.
    fn home(&self, path: &[String], steps: usize) -> Option<Module> {
        let length = (0..=path.len()).rev().find(|&n| self.modules.contains_key(&path[..n]))?;
        let (module, rest) = path.split_at(length);
        let export = self.exports.get(module).and_then(|exports| exports.get(rest.first()?));
        match export {
            Some(target) if steps > 0 && target != path => {
                self.home(&[target, &rest[1..]].concat(), steps - 1)
            }
            _ => Some(module.to_vec()),
        }
    }

    /// The modules that `module` uses. Its own ancestors don't count, because they contain
    /// `module`.
    fn used_by(&self, module: &[String]) -> BTreeSet<Module> {
        let code = &self.modules[module];
        let private = imports(code).into_iter().filter(|(is_public, _)| !is_public);
        let mut paths: Vec<String> = private.flat_map(|(_, tree)| expand(&tree)).collect();
        paths.extend(inline_paths(code));
        let found = paths.iter().filter_map(|path| self.absolute(module, path));
        let homes = found.filter_map(|path| self.home(&path, 6));
        homes.filter(|home| !module.starts_with(home)).collect()
    }

    /// The folder that a module belongs to. A module with submodules has a folder of its own.
    fn folder<'a>(&self, module: &'a [String]) -> &'a [String] {
        let is_folder =
            self.modules.keys().any(|it| it.len() > module.len() && it.starts_with(module));
        if is_folder { module } else { module.split_last().map_or(module, |(_, parent)| parent) }
    }
}

fn reached(edges: &BTreeMap<Module, BTreeSet<Module>>, from: &Module) -> BTreeSet<Module> {
    let (mut open, mut reached) = (vec![from], BTreeSet::new());
    while let Some(node) = open.pop() {
        open.extend(
            edges.get(node).into_iter().flatten().filter(|it| reached.insert((*it).clone())),
        );
    }
    reached
}

/// Removes comments, strings and unit tests.
fn code_of(text: &str) -> String {
    let is_comment = |line: &&str| !line.trim_start().starts_with("//");
    let lines: Vec<_> = text.lines().filter(is_comment).collect();
    let text = lines.join("\n");
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let parts = code.split('"').enumerate().filter(|(n, _)| n % 2 == 0);
    parts.map(|(_, part)| part).collect()
}

/// Returns a pair for each `use` declaration: whether it is a re-export, and the text between `use`
/// and `;`.
fn imports(code: &str) -> Vec<(bool, String)> {
    let parts: Vec<_> = code.split("use ").collect();
    let pairs = parts.windows(2).filter_map(|pair| {
        let before = pair[0].rsplit('\n').next().unwrap_or_default().trim_start();
        // Not a name that ends in these letters, such as `Cause`.
        let is_public = before.starts_with("pub") && before.ends_with(' ');
        let (tree, _) = pair[1].split_once(';')?;
        (is_public || before.is_empty()).then(|| (is_public, tree.to_owned()))
    });
    pairs.collect()
}

/// Paths in the code itself, such as `crate::codec::encode`.
fn inline_paths(code: &str) -> Vec<String> {
    let is_path = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':');
    let words = code.split(|c| !is_path(c));
    let starts = ["crate::", "super::", "self::"];
    let paths = words.filter(|word| starts.iter().any(|start| word.starts_with(start)));
    paths.map(|path| path.trim_end_matches(':').to_owned()).collect()
}

/// Expands a `use` tree into paths: `a::{b, c::d}` becomes `a::b` and `a::c::d`.
fn expand(tree: &str) -> Vec<String> {
    let tree = tree.trim().trim_end_matches(',');
    let Some((prefix, rest)) = tree.split_once('{') else {
        return vec![tree.split(" as ").next().unwrap_or_default().trim().to_owned()];
    };
    let (mut depth, mut branch, mut branches) = (0, String::new(), Vec::new());
    for c in rest.trim_end().trim_end_matches('}').chars() {
        match c {
            ',' if depth == 0 => branches.push(std::mem::take(&mut branch)),
            _ => {
                depth += i32::from(c == '{') - i32::from(c == '}');
                branch.push(c);
            }
        }
    }
    branches.push(branch);
    // `trim_end_matches` above may also have removed the last branch's closing braces. Restore
    // them.
    let whole = |branch: &String| {
        let missing = branch.matches('{').count() - branch.matches('}').count();
        format!("{branch}{}", "}".repeat(missing))
    };
    let branches = branches.iter().filter(|branch| !branch.trim().is_empty()).map(whole);
    branches
        .flat_map(|branch| expand(&branch))
        .map(|path| format!("{}{path}", prefix.trim()))
        .collect()
}

#[test]
fn no_files_of_different_folders_import_each_other_in_a_circle() {
    let mut circles = BTreeSet::new();
    for name in ["flock-proto", "flock-actix"] {
        let files = source_of(name);
        let uses =
            files.modules.keys().map(|module| (module.clone(), files.used_by(module))).collect();
        let reached: BTreeMap<_, _> =
            files.modules.keys().map(|module| (module, reached(&uses, module))).collect();
        assert!(
            reached.values().filter(|it| !it.is_empty()).count() > 50,
            "few imports were found"
        );
        for (module, others) in &reached {
            for other in others {
                if files.folder(module) != files.folder(other) && reached[other].contains(*module) {
                    let mut pair = [module.join("/"), other.join("/")];
                    pair.sort();
                    circles.insert(format!("{name}: {} and {}", pair[0], pair[1]));
                }
            }
        }
    }
    let circles: Vec<_> = circles.into_iter().collect();
    assert!(circles.is_empty(), "circles of imports:\n{}", circles.join("\n"));
}

fn engine_files_used_by(folder: &str) -> BTreeSet<String> {
    let files = source_of("flock-actix");
    let own = files.modules.keys().filter(|module| module.first().is_some_and(|it| it == folder));
    let used = own.flat_map(|module| files.used_by(module));
    used.map(|module| module.join("/")).filter(|it| it.starts_with("durable")).collect()
}

/// The compiler keeps all other files from the participants, because `durable::turns` is private.
#[test]
fn delivery_knows_nothing_of_the_engine_and_supervision_only_its_interface() {
    assert_eq!(engine_files_used_by("delivery"), BTreeSet::new());
    let interface = ["durable/engine", "durable/life/stored_bird"].map(String::from);
    assert_eq!(engine_files_used_by("supervision"), interface.into());
}

#[test]
fn the_store_and_all_that_it_imports_stay_below_the_engine() {
    let files = source_of("flock-actix");
    let mut edges: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for module in files.modules.keys().filter(|it| !it.is_empty()) {
        let used = files.used_by(module).into_iter().map(|it| it[..1].to_vec());
        edges.entry(module[..1].to_vec()).or_default().extend(used);
    }
    let below: Vec<_> = reached(&edges, &vec!["store".into()]).into_iter().flatten().collect();
    assert_eq!(below, ["collections", "runtime", "store"]);
}

/// The parts of `durable` that belong to no feature, and that operators' code may use directly.
const SHARED_WITH_OPERATORS: [&str; 11] = [
    "storage",
    "signals",
    "life::row_end",
    "format::record",
    "format::copies",
    "format::effects",
    "format::key_space",
    "format::time",
    "failing",
    "retry",
    "unreachable_birds",
];

/// The features' fields in `Storage` and `Record`. A field needs no import.
const FEATURE_FIELDS: [&str; 6] = ["jobs", "reminders", "outbox", "logs", "views", "inbox"];

#[test]
fn operators_use_a_feature_of_the_engine_only_through_its_module_for_them() {
    let files = source_of("flock-actix");
    let mut through_doors = 0;
    let mut bypasses = BTreeSet::new();
    for (module, code) in &files.modules {
        if !module.first().is_some_and(|it| ["repair", "inspector", "monitor"].contains(&&**it)) {
            continue;
        }
        let file = module.join("/");
        // The paths as they are written, because a door may export a type of an inner module.
        let imported = imports(code).into_iter().flat_map(|(_, tree)| expand(&tree));
        for path in imported.chain(inline_paths(code)) {
            let Some(path) = files.absolute(module, &path) else { continue };
            let [folder, inner @ ..] = &path[..] else { continue };
            let is_within = |part: &&str| inner.join("::").starts_with(part);
            match inner {
                _ if folder != "durable" || SHARED_WITH_OPERATORS.iter().any(is_within) => {}
                [_, door, ..] if door == "operators" => through_doors += 1,
                _ => _ = bypasses.insert(format!("{file}: {}", path.join("::"))),
            }
        }
        let code: String = code.split_whitespace().collect();
        for owner in ["storage", "record"] {
            let fields = FEATURE_FIELDS.iter().map(|field| format!("{owner}.{field}"));
            let used = fields.filter(|it| code.contains(it));
            bypasses.extend(used.map(|it| format!("{file}: {it}")));
        }
    }
    assert!(bypasses.is_empty(), "use the feature's module `operators` for {bypasses:#?}");
    assert!(through_doors > 30, "few imports were found");
}

#[test]
fn no_circle_of_imports_on_the_durable_side_has_more_than_three_files() {
    let files = source_of("flock-actix");
    // A type in a folder's own file, such as `Storage`, can close a circle, too.
    let imported = |module: &Module| -> BTreeSet<Module> {
        let private = imports(&files.modules[module]).into_iter().filter(|it| !it.0);
        let paths = private.flat_map(|(_, tree)| expand(&tree));
        let homes = paths.filter_map(|path| files.home(&files.absolute(module, &path)?, 6));
        homes.filter(|home| home.first().is_some_and(|it| it == "durable")).collect()
    };
    let uses: BTreeMap<_, _> = files.modules.keys().map(|it| (it.clone(), imported(it))).collect();
    assert!(uses.values().filter(|it| !it.is_empty()).count() > 50, "few imports were found");
    for module in uses.keys() {
        let leads_back = |other: &Module| reached(&uses, other).contains(module);
        let circle: Vec<_> = reached(&uses, module).into_iter().filter(leads_back).collect();
        assert!(circle.len() <= 3, "{circle:?}");
    }
}

fn source_of(name: &str) -> Crate {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    Crate::read(&root.join(name).join("src"))
}

fn on_circles(edges: &BTreeMap<Module, BTreeSet<Module>>) -> Vec<String> {
    let on_circle = edges.keys().filter(|node| reached(edges, node).contains(*node));
    on_circle.map(|node| node.join("/")).collect()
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
            let Some(at) = side.iter().position(|it| component(module).as_deref() == Some(it))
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
        assert!(edges.values().filter(|it| !it.is_empty()).count() > 8, "few calls were found");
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
