//! Checks the layers of `flock-actix`, which `docs/internals/architecture.md` draws.

use std::collections::{BTreeMap, BTreeSet};

use crate::imports::{Module, on_circles, source_of};

const DURABLE: &[&str] = &["durable"];

/// From the bottom up. All other modules are the public API, which is on top.
const LAYERS: [&[&str]; 6] = [&["base"], &["store"], &["cluster"], &["engine"], DURABLE, &["ops"]];

/// The one module that may import from the layer above it.
const DURABILITY: &[&str] = &["engine", "durability"];

fn layer_of(path: &[String]) -> usize {
    LAYERS.iter().rposition(|layer| is_within(path, layer)).unwrap_or(LAYERS.len())
}

fn is_within(module: &[String], folder: &[&str]) -> bool {
    module.get(..folder.len()).is_some_and(|start| start == folder)
}

#[test]
fn no_import_runs_upwards() {
    let files = source_of("flock-actix");
    let mut downwards = 0;
    let mut upwards = BTreeSet::new();
    for module in files.modules.keys() {
        // A macro that is exported stands at the root, and its expansion names public paths.
        let is_module = |path: &Module| path.len() > 1 && files.modules.contains_key(&path[..1]);
        for path in files.paths_in(module).into_iter().filter(is_module) {
            let is_expansion = layer_of(&path) == LAYERS.len()
                && files.modules[module].contains(&format!("$crate::{}", path.join("::")));
            let is_exception = is_expansion || (module == DURABILITY && is_within(&path, DURABLE));
            if layer_of(&path) > layer_of(module) && !is_exception {
                upwards.insert(format!("{}: {}", module.join("/"), path.join("::")));
            }
            downwards += usize::from(layer_of(&path) < layer_of(module));
        }
    }
    assert!(upwards.is_empty(), "move these down, or call them through a trait: {upwards:#?}");
    assert!(downwards > 1000, "few imports were found");
}

/// Unlike the test above, this one follows re-exports, such as `crate::Stored`. It also finds the fields of `Storage`,
/// which need no import.
#[test]
fn the_engine_reaches_durable_only_through_one_small_module() {
    let files = source_of("flock-actix");
    let is_in_engine =
        |module: &Module| is_within(module, &["engine"]) && !is_within(module, DURABLE);
    let mut through_durability = 0;
    let mut bypasses = BTreeSet::new();
    for (module, code) in &files.modules {
        if !is_in_engine(module) || module == DURABILITY {
            continue;
        }
        let file = module.join("/");
        for path in files.paths_in(module) {
            if is_within(&path, DURABILITY) {
                through_durability += 1;
            } else if files.home_of(&path).is_some_and(|home| is_within(&home, DURABLE)) {
                bypasses.insert(format!("{file}: {}", path.join("::")));
            }
        }
        let code: String = code.split_whitespace().collect();
        for rest in code.split("storage.").skip(1) {
            let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
            if !after.starts_with('(') {
                bypasses.insert(format!("{file}: storage.{}", &rest[..rest.len() - after.len()]));
            }
        }
    }
    assert!(bypasses.is_empty(), "move the code that uses these into `durable`: {bypasses:#?}");
    assert!(through_durability > 20, "few imports were found");
    let paths = files.paths_in(&Vec::from_iter(DURABILITY.iter().map(ToString::to_string)));
    let items = paths.iter().filter(|path| !files.modules.contains_key(*path));
    let names = Vec::from_iter(items.map(|path| path.join("::")));
    assert!(names.len() <= 15, "`durability` must not grow: {names:#?}");
}

/// `durable` is on the circle, because the other four call it through `durability`.
#[test]
fn only_four_modules_of_the_engine_and_durable_import_each_other() {
    let files = source_of("flock-actix");
    let top_module = |path: &Module| {
        let depth = match LAYERS.get(layer_of(path)) {
            Some(&layer) if layer == ["store"] || layer == DURABLE => layer.len(),
            Some(_) => 2,
            None => 1,
        };
        path.get(..depth).map(<[_]>::to_vec)
    };
    let mut edges: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for module in files.modules.keys() {
        let Some(from) = top_module(module) else { continue };
        let used = files.used_by(module);
        let others = used.iter().filter_map(top_module).filter(|to| *to != from);
        edges.entry(from.clone()).or_default().extend(others);
    }
    let four = ["bird", "calls", "feeds", "flock"].map(|name| format!("engine/{name}"));
    let allowed =
        BTreeSet::from_iter(four.into_iter().chain([DURABILITY.join("/"), DURABLE.join("/")]));
    assert_eq!(BTreeSet::from_iter(on_circles(&edges)), allowed);
}

/// Behind `dyn Any`, the cluster could refer to the engine without an import.
#[test]
fn the_data_plane_has_one_link_to_the_engine_that_can_be_cast() {
    let files = source_of("flock-actix");
    let can_be_cast =
        |code: &str| code.lines().any(|line| line.contains("trait ") && line.contains(": Any"));
    let traits = files
        .modules
        .iter()
        .filter(|(module, code)| is_within(module, &["cluster"]) && can_be_cast(code));
    assert_eq!(
        Vec::from_iter(traits.map(|(module, _)| module.join("/"))),
        ["cluster/delivery/service"]
    );
    let data_plane = &files.modules[&["cluster", "delivery"].map(String::from)[..]];
    assert!(!data_plane.contains("Any"), "add a field to `NestServices` instead");
}

/// The compiler keeps all other files from the participants, because `durable::turns` is private.
#[test]
fn supervision_uses_durable_birds_through_two_files() {
    let files = source_of("flock-actix");
    let own = files.modules.keys().filter(|module| is_within(module, &["engine", "supervision"]));
    let used = own.flat_map(|module| files.used_by(module)).filter(|used| is_within(used, DURABLE));
    let used = BTreeSet::from_iter(used.map(|module| module[DURABLE.len()..].join("/")));
    assert_eq!(used, ["engine", "life/stored_bird"].map(String::from).into());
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
fn operators_use_a_feature_of_durable_only_through_its_module_for_them() {
    let files = source_of("flock-actix");
    let mut through_operators = 0;
    let mut bypasses = BTreeSet::new();
    for (module, code) in &files.modules {
        if !["repair", "inspector", "monitor"].iter().any(|name| is_within(module, &["ops", name]))
        {
            continue;
        }
        let file = module.join("/");
        for path in files.paths_in(module).iter().filter(|path| is_within(path, DURABLE)) {
            let is_shared = |part: &&str| path[DURABLE.len()..].join("::").starts_with(part);
            if path.get(DURABLE.len() + 1).is_some_and(|name| name == "operators") {
                through_operators += 1;
            } else if !SHARED_WITH_OPERATORS.iter().any(is_shared) {
                bypasses.insert(format!("{file}: {}", path.join("::")));
            }
        }
        let code: String = code.split_whitespace().collect();
        for owner in ["storage", "record"] {
            let fields = FEATURE_FIELDS.iter().map(|field| format!("{owner}.{field}"));
            let used = fields.filter(|field| code.contains(field));
            bypasses.extend(used.map(|field| format!("{file}: {field}")));
        }
    }
    assert!(bypasses.is_empty(), "use the feature's module `operators` for {bypasses:#?}");
    assert!(through_operators > 30, "few imports were found");
}
