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
