# What `run` and `long` share: timed steps, the set-up of the machine, and the check of the tour.

# A clean checkout builds everything once, so incremental caches would only take several GB of disk. Later runs must
# choose the same, or cargo would build all crates of the workspace again.
compgen -G "${CARGO_TARGET_DIR:-target}/debug/incremental/*" >/dev/null || export CARGO_INCREMENTAL=0

times=()
failed=0

# Runs a command as a step with a title, and notes its time and result.
step() {
    local title=$1 begun=$SECONDS result=""
    shift
    printf '\n== %s\n' "$title"
    if ! "$@"; then
        printf '\n== %s: FAILED after %d s\n' "$title" $((SECONDS - begun)) >&2
        failed=1 result=": FAILED"
    fi
    times+=("$(printf '%5d s  %s%s' $((SECONDS - begun)) "$title" "$result")")
    [[ -z $result ]]
}

# Prints how long each step took. Fails if a step has failed.
summary() {
    if ((failed)); then printf '\n== red\n'; else printf '\n== green\n'; fi
    printf '%s\n' "${times[@]}"
    printf '%5d s  in all\n' $SECONDS
    return $failed
}

# Tests with network namespaces need root, `ip` and `iptables`. If these are available, a skipped test is a
# failure. Otherwise the tests are skipped with a message.
network_namespaces() {
    export FLOCK_TESTS_REQUIRE=""
    if [[ $(id -u) != 0 ]]; then
        echo "not root: the tests with network namespaces will be skipped" >&2
        return 0
    fi
    if ! command -v ip >/dev/null || ! command -v iptables >/dev/null; then
        if ! { apt-get update -qq && apt-get install -qq -y iproute2 iptables; } >/dev/null; then
            echo "iproute2 and iptables can't be installed: their tests will be skipped" >&2
            return 0
        fi
    fi
    local trial=flock-ci-$$
    if ! ip netns add "$trial"; then
        echo "network namespaces aren't allowed here: their tests will be skipped" >&2
        return 0
    fi
    local allowed=true
    {
        ip -n "$trial" link add hub type bridge &&
            ip -n "$trial" link add one type veth peer name other &&
            ip netns exec "$trial" iptables -w -A INPUT -m statistic --mode random --probability 0.5 -j DROP
    } || allowed=false
    ip netns delete "$trial"
    if $allowed; then
        export FLOCK_TESTS_REQUIRE="netns"
    else
        echo "bridges or iptables don't work here: their tests will be skipped" >&2
    fi
}

# The tests of the live page need Chromium and nginx, those of the metrics Prometheus and its Python client, and
# those of the bank and the stores PostgreSQL and PgBouncer. The inbox is tested with Django. ESLint needs Node.js,
# and the schemas, the book and the other lints Python.
programs() {
    local missing=()
    command -v chromedriver >/dev/null || missing+=(chromium chromium-driver fonts-liberation)
    [[ -x /usr/sbin/nginx ]] || command -v nginx >/dev/null || missing+=(nginx)
    command -v prometheus >/dev/null || missing+=(prometheus)
    /usr/bin/python3 -c 'import prometheus_client' 2>/dev/null || missing+=(python3-prometheus-client)
    /usr/bin/python3 -c 'import django, psycopg2' 2>/dev/null || missing+=(python3-django python3-psycopg2)
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || command -v initdb >/dev/null || missing+=(postgresql)
    command -v npm >/dev/null || missing+=(nodejs npm)
    [[ -x /usr/sbin/pgbouncer ]] || command -v pgbouncer >/dev/null || missing+=(pgbouncer)
    /usr/bin/python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
    command -v pgrep >/dev/null || missing+=(procps)
    command -v sqlite3 >/dev/null || missing+=(sqlite3)
    command -v curl >/dev/null || missing+=(curl)
    command -v openssl >/dev/null || missing+=(openssl)
    if ((${#missing[@]})); then
        echo "installing ${missing[*]}"
        { apt-get update -qq && apt-get install -qq -y --no-install-recommends "${missing[@]}"; } >/dev/null || return 1
    fi
}

# The tour checks its figures itself and reports the result in its exit status. This checks the output, too. The
# arguments are the command that starts the tour.
tour() {
    local figures pattern
    figures=$("$@" --once --json </dev/null | tail -n 1) || return 1
    echo "$figures"
    for pattern in \
        '^\{"nests":3,"birds":1000,"started_ms":[0-9]+,"calls_ok":1000,"share":\{' \
        '"kill":\{"recovered_ms":[0-9]{1,4},"lost":0,"doubled":0,"resumed":[1-9][0-9]*\}' \
        '"join":\{"moved":[1-9][0-9]*,"moved_between_old_nests":0,"lost":0,"doubled":0\}' \
        '"partition":\{"side_a":1000,"side_b":1000,"after_heal":1000,"doubled":0\},' \
        '"restart":\{"recovered_ms":[0-9]+,"lost":0,"doubled":0,"resumed":1000\}\}$'; do
        if ! [[ $figures =~ $pattern ]]; then
            echo "the figures don't match $pattern" >&2
            return 1
        fi
    done
}
