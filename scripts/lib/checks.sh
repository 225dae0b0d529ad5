# The steps of scripts/test: their logs, jobs beside them, and the report at the end. Sourced after scripts/common.sh.

begin_checks() { # NAME [WHAT_IS_OMITTED]
    records="$PWD/.build/test-logs/$1" omitted="${2:-}" jobs_beside=() has_ended="" shows_all=""
    rm -rf "$records"
    mkdir -p "$records"
    touch "$records"/{times,failed}
    trap report_checks EXIT
}

end_checks() {
    has_ended=1
    stop_if_failed
}

stop_if_failed() { [[ ! -s "$records/failed" ]] || exit 1; }

# Omits the lines that only report a passing unit test or a compiled file.
without_progress() { grep -avE '^(◇|✔) (Test case|Test "|Test [a-z]\w*\(|Suite )|^\[[0-9]+/[0-9]+\] |^remark: Incremental' "$1" || true; }

# The totals of pytest, Swift Testing, Node and the compiler. Of another program, the last line.
summarize() { # LOG
    { grep -aE '[0-9]+ passed.* in [0-9]|^✔ Test run with|^(ℹ|#) pass |^Build .*complete!' "$1" || sed 1d "$1" | tail -n 1; } |
        tail -n 3 | cut -c 1-160 | sed 's/^/   /'
}

# check NAME COMMAND...: runs a step and keeps its output. It prints that output only if the step fails, or if
# `shows_all` is set. After a failure, the later steps still run.
check() {
    local log="$records/${1// /-}.log"
    if [[ -n "$shows_all" ]]; then
        timed_step "$@" 2>&1 | tee "$log" || echo "$1" >>"$records/failed"
    elif echo "== $1" && timed_step "$@" >"$log" 2>&1; then
        summarize "$log"
    else
        without_progress "$log" | sed 1d
        echo "$1" >>"$records/failed"
    fi
}

timed_step() (
    trap 'printf "%s\n" "${step_times[@]}" >>"$records/times"' EXIT
    step "$@"
)

# require NAME COMMAND...: runs a step that the later ones need, and exits if it fails.
require() {
    check "$@"
    ! has_failed "$1" || exit 1
}

has_failed() { grep -qxF "$1" "$records/failed"; } # NAME

# Starts a function beside the following steps. Its own process group lets `stop_beside` end all of it.
beside() {
    set -m
    (set +m && "$@") </dev/null >"$records/beside-${#jobs_beside[@]}" 2>&1 &
    jobs_beside+=($!)
    set +m
}

# Waits for the job that was started last.
wait_beside() { # WHAT
    local status=0
    echo "== waiting for $1; the logs are in $records"
    wait "${jobs_beside[-1]}" || status=1
    unset 'jobs_beside[-1]'
    cat "$records/beside-${#jobs_beside[@]}"
    return "$status"
}

# SwiftPM ends its compilers only after SIGINT. A shell that ignores that signal gets SIGTERM.
stop_beside() {
    local job
    for job in "${jobs_beside[@]}"; do
        kill -INT -- "-$job" 2>/dev/null || continue
        kill -TERM "$job" 2>/dev/null || true
        wait "$job" 2>/dev/null || true
    done
}

# Repeats what matters, since the end of the output is what a reader sees and what CI keeps.
report_failures() { # DIRECTORY
    local name log
    while read -r name; do
        log="$1/${name// /-}.log"
        printf '\n%s\n' "-- failed: $name; its whole output is in $log"
        { grep -E '^(✘|✖|(SUB)?FAILED|ERROR |MESHNODE=|    the logs of)|\berror: ' "$log" || tail -n 15 "$log"; } |
            cut -c 1-300 | tail -n 60
    done <"$1/failed"
}

report_checks() {
    local status=$?
    [[ -s "$records/times" ]] || return 0 # a mistake in the arguments
    mapfile -t step_times <"$records/times"
    # The steps that `stop_beside` interrupts have not failed.
    local failures
    failures="$(report_failures "$records")"
    stop_beside
    report_times
    grep -h '^SKIPPED' "$records"/*.log | cut -c 1-240 | sed '1i\\' || true
    [[ -z "$failures" ]] || echo "$failures"
    echo
    # After a signal, the status is that of the last command that had ended.
    if ((status == 0)) && [[ -n "$has_ended" ]]; then
        echo "$0: every step passed."
    elif [[ -n "$has_ended" ]]; then
        echo "$0: FAILED."
    else
        echo "$0: FAILED, and the remaining steps did not run."
    fi
    [[ -z "$omitted" ]] || echo "$omitted"
}
