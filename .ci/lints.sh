# The lints of `run`.

# Includes the packages that aren't in the workspace.
format() {
    local package
    cargo fmt --all --check || return 1
    for package in tests/exploration/fuzz tests/performance/peers/{common,dbos,elfo,kameo,ractor-cluster}; do
        cargo fmt --manifest-path "$package/Cargo.toml" --check || return 1
    done
}

# Installs ESLint and TypeScript when their lock file has changed.
javascript() {
    local lint=tests/repository/lint
    if ! command -v npm >/dev/null; then
        echo "ESLint needs Node.js and npm" >&2
        return 1
    fi
    if ! [[ $lint/node_modules -nt $lint/package-lock.json ]]; then
        (cd "$lint" && npm ci --ignore-scripts --no-audit --no-fund) || return 1
    fi
    "$lint/node_modules/.bin/eslint" --config "$lint/eslint.config.js" --max-warnings 0 . || return 1
    "$lint/node_modules/.bin/tsc" --project "$lint" || return 1
    # The declarations are committed, so that a path installs the client without a build.
    if ! diff flock-actix/client/client.d.ts target/client/client.d.ts; then
        echo "the client's declarations are outdated: cp target/client/client.d.ts flock-actix/client" >&2
        return 1
    fi
}

# Django has no type annotations, so mypy skips its imports.
python_files() {
    local tools=target/python files
    mapfile -t files < <(git ls-files '*.py')
    /usr/bin/python3 -m venv "$tools" || return 1
    "$tools/bin/pip" install --quiet ruff==0.17.8 mypy==2.5.0 || return 1
    "$tools/bin/ruff" check --no-cache "${files[@]}" || return 1
    "$tools/bin/mypy" --cache-dir "$tools/cache" --disallow-untyped-defs --ignore-missing-imports "${files[@]}"
}

# Checks the starter's files for containers against the published schemas, which these two packages contain.
schemas() {
    local tools=target/schemas
    /usr/bin/python3 -m venv "$tools" || return 1
    "$tools/bin/pip" install --quiet check-jsonschema==0.40.0 kubernetes-validate==1.37.0 || return 1
    "$tools/bin/check-jsonschema" --builtin-schema vendor.compose-spec examples/starter/compose.yaml || return 1
    "$tools/bin/kubernetes-validate" --strict examples/starter/kubernetes/*.yaml
}

# Uses cargo-deny if it is installed. A test in `cargo test` checks licences and sources, too.
licences() {
    if command -v cargo-deny >/dev/null; then
        cargo deny check licenses bans sources
    else
        echo "cargo-deny isn't installed: only the test program \`repository\` has checked licences and sources"
    fi
}

fuzz_lock() {
    cargo tree --locked --depth 0 --manifest-path tests/exploration/fuzz/Cargo.toml
}

book() {
    tests/repository/book/run
}

# The lints below compile. They have a folder of their own, because cargo locks a folder while it builds, and they run
# beside the other builds.
lint() {
    CARGO_TARGET_DIR=$target/lints cargo "$@"
}

# `--all-targets` leaves out the programs with `test = false`.
clippy() {
    lint clippy --workspace --all-targets --all-features -- -D warnings &&
        lint clippy --workspace --test '*' --all-features -- -D warnings
}

# The published crates, and the manual's links to their pages. `.ci/long` takes all packages.
rustdoc() {
    local pages
    mapfile -t pages < <(git ls-files '*.md')
    RUSTDOCFLAGS="-D warnings" lint doc -p flock-actix -p flock-actix-macros -p flock-proto --no-deps --all-features &&
        python3 tests/repository/book/check_api_links.py "$target/lints/doc" "${pages[@]}"
}

dbos_peer() {
    lint clippy --locked --manifest-path tests/performance/peers/dbos/Cargo.toml -- -D warnings
}
