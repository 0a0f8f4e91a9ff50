# Runs the steps of `run` and `long`, and reports their times. A step is a function. Bash ignores `set -e` inside of it,
# so a step with several commands must return when one fails.

target=${CARGO_TARGET_DIR:-$PWD/target}

reports=$(mktemp -d)
touch "$reports/times"
background=""
stops_at_failure=true
trap 'end_background; rm -rf "$reports"' EXIT
trap 'exit 130' INT TERM HUP

# Runs a step with its arguments, and notes its time, its CPU time and its result.
step() {
    local timing real user system result="" TIMEFORMAT='%0R %0U %0S'
    timing=$(mktemp "$reports/timing-XXXXXX")
    printf '\n== %s\n' "$*"
    # In a shell of its own, whose only children are those of this step.
    (time "$@" 2>&3 3>&-) 3>&2 2>"$timing" || result=": FAILED"
    read -r real user system <"$timing"
    printf '== %s took %d s, and %d s of CPU%s\n' "$*" "$real" $((user + system)) "$result"
    printf '%5d s %5d s  %s\n' "$real" $((user + system)) "$*${note:+, $note}$result" >>"$reports/times"
    [[ -z $result ]] || touch "$reports/failed"
    [[ -z $result ]]
}

has_failed() {
    [[ -e $reports/failed ]]
}

# Succeeds if the script stops at its first failure, and a step has failed in the foreground or the background.
must_stop() {
    $stops_at_failure && has_failed
}

in_order() {
    local name
    for name; do
        must_stop || step "$name" || true
    done
}

# Starts these steps at the lowest priority, so that they get the processor time that the others leave. Each prints its
# output when it ends.
in_background() {
    # Job control gives them a process group.
    set -m
    (
        renice -n 19 -p $BASHPID >/dev/null
        note="in the background"
        for name; do
            step "$name" >"$reports/output" 2>&1 || true
            cat "$reports/output"
            ! must_stop || break
        done
    ) </dev/null &
    background=$!
    set +m
}

await_background() {
    wait
    background=""
}

end_background() {
    [[ -z $background ]] || kill -- "-$background" 2>/dev/null || true
    background=""
}

# Sorts the arguments into the arrays `chosen_steps` and `chosen_programs`. Exits if one is neither in the array `steps`
# nor the name of a test program.
choose() {
    local name programs
    chosen_steps=() chosen_programs=()
    for name; do
        if [[ " ${steps[*]} " == *" $name "* ]]; then
            chosen_steps+=("$name")
        elif [[ " ${programs:=$(tests/run --list | xargs)} " == *" $name "* ]]; then
            chosen_programs+=("$name")
        else
            printf '%s\n' "usage: $0 [STEP | PROGRAM]..." "" "steps: ${steps[*]}" "" "programs: $programs" | fold -s -w 120 >&2
            exit 2
        fi
    done
}

# Runs a command that runs tests. Fails if a test says that it was skipped, whatever it lacked.
without_skips() {
    local log=$target/tests.log
    mkdir -p "$target"
    "$@" 2>&1 | tee "$log" || return 1
    if grep -a SKIPPED "$log" >&2; then
        echo "these tests were skipped: \`.ci/run programs\` installs what they need" >&2
        return 1
    fi
}

# Waits for the steps in the background, and prints each step's times. Fails if a step has failed.
summary() {
    if must_stop; then end_background; else await_background; fi
    if has_failed; then printf '\n== red\n'; else printf '\n== green\n'; fi
    printf '%7s %7s\n' time CPU
    cat "$reports/times"
    printf '%5d s %5d s  in all\n' $SECONDS "$(awk '{ sum += $3 } END { print sum + 0 }' "$reports/times")"
    if has_failed; then
        echo "To repeat one step or one test program, name it: $0 NAME"
        return 1
    fi
}
