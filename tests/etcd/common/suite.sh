# shellcheck shell=bash
# Runs a package of etcd's own tests with kuberaft as the etcd binary. Sourced by tests/etcd/common/run and tests/etcd/e2e/run.

usage() {
    cat <<HELP
usage: tests/etcd/$package/run [PROGRAM [TEST...]]

Runs the package tests/$package of etcd. PROGRAM (default: \$KUBERAFT, or the newest build) is linked as \`etcd\`; there is no wrapper.
The suite uses fixed ports, so each test gets a network namespace of its own, with loopback only. Needs Go, curl, ip and unshare.

Exits with 0 if the results match the lists in tests/etcd/$package: \`differences\` has the cases that pass on etcd and fail on
kuberaft, and \`environment\`, if present, those that fail on etcd too in this set-up.

  CASE    must fail; list its parents too
  ?TEST   may fail
  -CASE   is not run, because it would hang or crash the test program; a whole test still runs if it is given as TEST

  TIMEOUT  limit for each test (default: $timeout)
  LOGS     directory in which to keep each test's output
HELP
}

# Builds the test program and etcd's tools into the current directory, unless they are there.
build() {
    local tool
    [ -f go.mod ] || printf 'module suite\n\ngo 1.27.0\n' >go.mod
    for tool in "${tools[@]}"; do
        [ ! -x "$tool" ] || continue
        go get "go.etcd.io/etcd/tests/v3@$version" "go.etcd.io/etcd/$tool/v3@$version"
        go build -o "$tool" "go.etcd.io/etcd/$tool/v3"
    done
    [ -x "$package.test" ] || go test -vet=off -tags e2e -c -o "$package.test" "go.etcd.io/etcd/tests/v3/$package"
}

# Prints the directory of the module that `build` compiles. Its tests read their fixtures from there.
suite_directory() {
    go mod download -json "go.etcd.io/etcd/tests/v3@$version" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p'
}

# Runs each of $tests. Some write into their working directory, so each has its own, beside the fixtures as in etcd's tree.
# The PID namespace ends the servers that a failed test leaves behind.
run_tests() {
    local skipped
    skipped=$(sed -n '/^-.*\//{s/^-/^/; s|/|$/^|g; s/$/$/; p}' <<<"$listed" | paste -sd'|')
    # shellcheck disable=SC2016 # the inner shell expands them
    TMPDIR=$work xargs --max-procs=3 -I{} "$root/tests/harness/unshare" --net --pid --kill-child --mount-proc sh -c \
        'exec >"$1" 2>&1; shift; mkdir "$0" && cd "$0" && ip link set lo up && "$@" || true' "$work/tests/{}" "$logs/{}.log" \
        "$built/$package.test" -bin-dir "$work" -test.v -test.timeout "${TIMEOUT:-$timeout}" \
        -test.run '^{}$' -test.skip "$skipped" <<<"$tests"
}

count() {
    xargs -I{} cat "$logs/{}.log" <<<"$tests" | grep -ac "^ *--- $1: " || true
}

# Fails unless the results of $tests are those that are listed.
compare() {
    local status=0 test log failed expected
    echo "$(count PASS) passed, $(count FAIL) failed, $(count SKIP) skipped by the suite itself"
    [ $(($(count PASS) + $(count FAIL))) -gt 0 ] || { echo 'no test ran' >&2; status=1; }
    for test in $tests; do
        grep -qxF "?$test" <<<"$listed" && continue
        log=$logs/$test.log
        failed=$(sed -n 's/^ *--- FAIL: \([^ ]*\).*/\1/p' "$log" | sort)
        expected=$(grep -E "^$test(/|\$)" <<<"$listed" | sort || true)
        if [ "$failed" != "$expected" ] || ! grep -aq "^--- [A-Z]*: $test " "$log"; then
            printf '\nUNEXPECTED: %s\nfailed:\n%s\nexpected to fail:\n%s\n' "$test" "$failed" "$expected"
            grep -a -m 3 -A 6 'Error Trace:\|^panic:\|could not start' "$log" | cut -c1-600 || tail -n 20 "$log"
            status=1
        fi
    done
    return $status
}

# run_suite PACKAGE TIMEOUT 'TOOL...' [PROGRAM [TEST...]]
run_suite() {
    package=$1 timeout=$2
    read -ra tools <<<"$3"
    shift 3
    case ${1:-} in -h | --help) usage; return ;; esac
    local root program tool sources
    root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
    program=$("$root/tests/harness/program" "${1:-}" debug release)
    version=$(sed -n 's|.*go\.etcd\.io/etcd/server/v3 \(v[^ ]*\).*|\1|p' "$root/bench/etcd/go.mod")
    listed=$(find "$root/tests/etcd/$package" \( -name differences -o -name environment \) -exec cat {} +)

    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    logs=$(realpath -m "${LOGS:-$work}")
    built=${XDG_CACHE_HOME:-$HOME/.cache}/kuberaft/etcd-common-$version
    mkdir -p "$built" "$logs" "$work/tests"
    cd "$built" || return
    # The flags of scripts/etcd, so that both share compiled packages.
    export CGO_ENABLED=0 GOFLAGS="${GOFLAGS:-} -trimpath -mod=mod"
    # Both suites, and shards of one, share the directory.
    { flock 9; build; } 9>lock

    ln -s "$program" "$work/etcd"
    for tool in "${tools[@]}"; do ln -s "$built/$tool" "$work"; done
    ln -s "$root/tests/etcd/e2e/config.yaml" "$work/etcd.conf.yml.sample"
    sources=$(suite_directory)
    ln -s "$sources/fixtures" "$work/tests"
    cd "$sources/$package" || return
    if [ $# -gt 1 ]; then
        tests=$(printf '%s\n' "${@:2}")
    else
        tests=$("$built/$package.test" -test.list . | grep '^Test' | grep -vxFf <(sed -n 's/^-//p' <<<"$listed"))
    fi
    run_tests
    compare
}
