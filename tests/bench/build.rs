//! Passes the optimisation level to the benches, which measure only fully optimised code.

fn main() {
    let level = std::env::var("OPT_LEVEL").expect("cargo sets this variable");
    println!("cargo::rustc-env=FLOCK_OPT_LEVEL={level}");
    println!("cargo::rerun-if-changed=build.rs");
}
