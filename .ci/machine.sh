# Sets up the machine for `run` and `long`.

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
    command -v ip >/dev/null || missing+=(iproute2)
    command -v iptables >/dev/null || missing+=(iptables)
    command -v pgrep >/dev/null || missing+=(procps)
    command -v sqlite3 >/dev/null || missing+=(sqlite3)
    command -v curl >/dev/null || missing+=(curl)
    command -v openssl >/dev/null || missing+=(openssl)
    if ((${#missing[@]})); then
        echo "installing ${missing[*]}"
        { apt-get update -qq && apt-get install -qq -y --no-install-recommends "${missing[@]}"; } >/dev/null || return 1
    fi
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
        echo "there is no iproute2 or no iptables: their tests will be skipped" >&2
        return 0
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
