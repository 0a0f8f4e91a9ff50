# Sets up the machine for `run` and `long`.

# The tests of the live page need Chromium and nginx, those of the metrics Prometheus and its Python client, and
# those of the bank and the stores PostgreSQL and PgBouncer. The inbox is tested with Django. The schemas, the
# book and the other lints need Python. Node.js 26 must be installed already, because Debian's is too old.
programs() {
    local missing=()
    # `command -v` would take a step, such as `pgbouncer`, for the program of the same name.
    type -P chromedriver >/dev/null || missing+=(chromium chromium-driver fonts-liberation)
    [[ -x /usr/sbin/nginx ]] || type -P nginx >/dev/null || missing+=(nginx)
    type -P prometheus >/dev/null || missing+=(prometheus)
    /usr/bin/python3 -c 'import prometheus_client' 2>/dev/null || missing+=(python3-prometheus-client)
    /usr/bin/python3 -c 'import django, psycopg2' 2>/dev/null || missing+=(python3-django python3-psycopg2)
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || type -P initdb >/dev/null || missing+=(postgresql)
    [[ -x /usr/sbin/pgbouncer ]] || type -P pgbouncer >/dev/null || missing+=(pgbouncer)
    /usr/bin/python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
    type -P ip >/dev/null || missing+=(iproute2)
    type -P iptables >/dev/null || missing+=(iptables)
    type -P pgrep >/dev/null || missing+=(procps)
    type -P sqlite3 >/dev/null || missing+=(sqlite3)
    type -P curl >/dev/null || missing+=(curl)
    type -P openssl >/dev/null || missing+=(openssl)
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
    if ! type -P ip >/dev/null || ! type -P iptables >/dev/null; then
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
