# shellcheck shell=bash
# The commands `t`, `test` and `upgrade-test` of ./dev, which sources this file. The default filter in
# .config/nextest.toml defines the quick tier, and EXTENDED_TESTS the extended one. The slow tier has every other test.

# The programs that tests start as processes.
TESTED_PROGRAMS=(bosingakd bosingakd-next bosingak bosingak-{executor,loadtest,fakes,demo})

# The quick tier has no test of these packages, so it does not compile them.
SLOW_PACKAGES=(bosingak-{chaos,conformance,sim})

# These tests check our own tools, or repeat a check of a release. `./dev check-release` runs them, and CI does not.
EXTENDED_TESTS='
    (binary_id(bosingak-sim::bugs) - test(=every_injected_bug_has_a_test))
    | (binary_id(bosingak-sim::openraft) & test(=a_sweep_breaks_nothing_and_is_not_vacuous))
    | (binary_id(bosingak-chaos::short) & test(/^(every_fault_of_six|a_sick_node|a_disk|a_move|the_drill)_/))
    | (binary_id(bosingak-e2e::cluster) & (
        test(/^loadtest::(churn|mixed|quiet_team|soak|valentine)_is_good/)
        | test(/^loadtest::a_flash_sale_sells_exactly_its_stock/)
        | test(=loadtest::the_scenarios_of_tickets_are_good)
    ))'

# The slow tier has three stages: the end-to-end tests, the tests that inject faults, and those that need every core.
DEMANDING_TESTS='test(/in_a_browser$/) | (package(bosingak-sim) & test(a_sweep_breaks_nothing))'
FAULT_TESTS="(package(bosingak-chaos) | package(bosingak-sim)) - ($DEMANDING_TESTS)"

# These Rust tests start a cluster, and run tests of the clients.
CONFORMANCE_TESTS='binary_id(bosingak-conformance::conformance)'
PYTHON_TESTS='binary_id(bosingak-e2e::cluster) & test(/^python::/)'

# The number of seeds of `./dev test --properties`. All other commands use the one in .cargo/config.toml.
FRESH_SEEDS=50

# ---- the tools that tests need ---------------------------------------------------------------------------------------

# The tests that need each optional tool, as a pattern for "PROGRAM TEST". A test fails without its tool. So if the tool
# is unavailable, nextest must skip the test.
TOOLS=(python java typescript go prometheus nginx browser chaos)
declare -A NEEDED_BY=(
    [python]='^bosingak-conformance::|^bosingak-e2e::(workers |[a-z]+ (python::|checkout::|dashboards::committed))'
    [java]='^bosingak-conformance::|^bosingak-e2e::workers '
    [typescript]='^bosingak-conformance::'
    [go]='^bosingak-e2e::cluster go::the_example'
    [prometheus]='^bosingak-e2e::grafana (faults::|healthy::|tonight::|rules::promtool|rules::amtool)'
    [nginx]='^bosingak-e2e::gift proxy::'
    [browser]='in_a_browser$'
    [chaos]='^bosingak-chaos::short (every_fault|a_disk|a_crash|a_move|a_sick)'
)
NEEDED_BY[python]+='|^bosingak-chaos::short a_sick'

# install_into NAME GROUP FOLDER: installs tools into the cache, unless BOSINGAK_NAME names their folder already.
install_into() {
    local variable=BOSINGAK_${1^^}
    [ -n "${!variable:-}" ] || { install_optional "$2" && export "$variable=$CACHE/$3"; }
}

# Chaos tests need network namespaces and loop devices, which the kernel may deny.
is_chaos_permitted() {
    local output code=0
    REASON="it needs root"
    [ "$(id -u)" -eq 0 ] && install_optional chaos || return 1
    output=$("$PROGRAMS/bosingak-chaos" --is-permitted --dir "${TMPDIR:-/tmp}" 2>&1) || code=$?
    [ "$code" -eq 0 ] || [ "$code" -eq 3 ] || die "bosingak-chaos --is-permitted: $output"
    REASON=${output#error: }
    [ "$code" -eq 0 ]
}

# The tests in tests/e2e and tests/conformance start Java programs from these classes.
compile_java() {
    stage "Java: compile" maven --quiet test-compile --projects tests --also-make || die "Java did not compile"
}

compile_typescript() {
    stage "TypeScript: compile" tests/conformance/drivers/typescript/compile || die "TypeScript did not compile"
}

# The test builds a copy of the example. This fills Go's cache, so that it does not compile gRPC beside running clusters.
compile_go() {
    stage "Go: compile" env --chdir clients/go/example sh -c 'go generate && go test -c -o /dev/null' ||
        die "Go did not compile"
}

# provide TOOL: makes an optional tool ready, or sets REASON and fails.
provide() {
    is_wanted "$1" || return 1
    case $1 in
        python) install_into python python-tools python ;;
        java) install_optional java && compile_java ;;
        typescript) install_optional typescript && compile_typescript ;;
        go) install_optional go && compile_go ;;
        prometheus) install_into prometheus prometheus prometheus/usr/bin ;;
        nginx) install_into nginx nginx nginx/usr/sbin ;;
        browser) install_into browser browser browser ;;
        databases) install_into databases databases databases ;;
        gradle) install_into gradle gradle gradle ;;
        chaos) is_chaos_permitted ;;
    esac
}

# ---- nextest ---------------------------------------------------------------------------------------------------------

# The cargo arguments that select test programs, and a filter expression for their tests.
TARGETS=()
FILTER='all()'

# Only plain `cargo test` skips the tests that are marked as ignored.
nextest() {
    cargo nextest "$1" --cargo-profile "$PROFILE" "${TARGETS[@]}" --ignore-default-filter --run-ignored all "${@:2}"
}

# prepare_tests MESSAGE: compiles the selected tests and provides their tools. Takes the tests whose tool is unavailable
# out of FILTER, and records them. Ends with the message if nothing is selected.
prepare_tests() {
    local selected tool needing program name
    stage "tests: compile" nextest run --no-run --filterset "$FILTER"
    selected=$(nextest list --cargo-quiet --color never --message-format oneline --filterset "$FILTER")
    [ -n "$selected" ] || die "$1"
    for tool in "${TOOLS[@]}"; do
        needing=$(grep --extended-regexp "${NEEDED_BY[$tool]}" <<<"$selected") || continue
        ! provide "$tool" || continue
        while read -r program name; do
            UNCHECKED+=("$program $name was skipped: $REASON")
            FILTER="($FILTER) - (binary_id(=$program) & test(=$name))"
        done <<<"$needing"
        selected=$(grep --invert-match --extended-regexp "${NEEDED_BY[$tool]}" <<<"$selected") ||
            die "every selected test was skipped"
    done
}

# is_selected FILTER: succeeds if a selected test matches.
is_selected() {
    local matching
    matching=$(nextest list --cargo-quiet --message-format oneline --filterset "($FILTER) & ($1)") ||
        die "nextest could not list $1"
    [ -n "$matching" ]
}

# run_tests [STAGE FILTER]: runs the selected tests, or a part of them. The subshell keeps the CPU time of the clients'
# tests, which may end meanwhile, out of this stage.
run_tests() (stage "${1:-tests: run}" nextest run --cargo-quiet --filterset "($FILTER) & (${2:-all()})")

run_doc_tests() { stage "doc tests" cargo test --profile "$PROFILE" --doc --quiet "$@"; }

# ---- Java ------------------------------------------------------------------------------------------------------------

# JUnit itself reports the tests as skipped.
provide_java_tools() {
    if ! provide databases; then
        export BOSINGAK_DATABASES=skip
        UNCHECKED+=("the outbox on MySQL and PostgreSQL: $REASON")
    fi
    if ! provide gradle; then
        export BOSINGAK_GRADLE=skip
        UNCHECKED+=("the Gradle build and virtual threads: $REASON")
    fi
}

test_java() {
    [ $# -le 1 ] || die "usage: ./dev t clients/java [NAME], as in ./dev t clients/java Worker"
    scripts/install-tools java
    provide_java_tools
    setup
    build bosingakd bosingak bosingak-executor
    rm -rf clients/java/*/target/surefire-reports
    stage "Java tests" maven test ${1:+"-Dtest=*$1*,#*$1*"}
    compgen -G 'clients/java/*/target/surefire-reports/TEST-*' >/dev/null || die "no Java test matches $*"
}

# ---- TypeScript ------------------------------------------------------------------------------------------------------

# One test needs PostgreSQL. Node.js itself reports it as skipped.
provide_typescript_tools() {
    optional unpacked-postgresql "the recipe for node-postgres" databases || export BOSINGAK_DATABASES=skip
}

# Reduces TAP output to the failed tests and the totals, so that a shortened log still shows the cause.
without_passed_tests() {
    awk '/^ *ok [0-9]+/ { passed = 1 } !passed && !/^ *# Subtest: / { print } /^ *\.\.\.$/ { passed = 0 }'
}

# run_typescript_tests [FILE]...
run_typescript_tests() (
    cd clients/typescript || return
    export BOSINGAKD=$PROGRAMS/bosingakd
    [ $# -gt 0 ] || set -- test/*.test.mjs
    set -o pipefail
    npm run --silent build && node --test --test-reporter=tap "$@" | without_passed_tests
)

test_typescript() {
    [ $# -le 1 ] || die "usage: ./dev t clients/typescript [NAME], as in ./dev t clients/typescript worker"
    local files=()
    if [ $# -eq 1 ]; then
        files=("$PWD"/clients/typescript/test/*"$1"*.test.mjs)
        [ -f "${files[0]}" ] || die "no file in clients/typescript/test matches $1"
    fi
    scripts/install-tools typescript
    provide_typescript_tools
    setup
    build bosingakd bosingak
    stage "TypeScript tests" run_typescript_tests "${files[@]}"
}

# ---- the clients' tests in the slow tier -----------------------------------------------------------------------------

# Their process group and their log, while they run in the background.
CLIENT_TESTS=
CLIENT_LOG=$CARGO_TARGET_DIR/client-tests.log

# The suites that run beside the end-to-end tests, and those that run beside chaos. The latter need little processor
# time. Each list takes about as long as its stage.
BUSY_SUITES=()
LIGHT_SUITES=()

# Provides the tools of the suites, and lists those that can run.
prepare_client_tests() {
    # prepare_tests has already recorded the Rust tests whose tools are missing.
    if is_selected "$CONFORMANCE_TESTS"; then BUSY_SUITES+=(conformance); fi
    if is_selected "$PYTHON_TESTS"; then LIGHT_SUITES+=(Python); fi
    if optional java "the Java tests"; then provide_java_tools && BUSY_SUITES+=(Java); fi
    if optional typescript "the TypeScript tests"; then provide_typescript_tools && LIGHT_SUITES+=(TypeScript); fi
}

# run_client_tests SUITE...: a failure does not stop the other suites.
run_client_tests() {
    local suite failed=0
    for suite in "$@"; do
        case $suite in
            conformance) run_tests "conformance tests" "$CONFORMANCE_TESTS" ;;
            Python) run_tests "Python tests" "$PYTHON_TESTS" ;;
            Java) stage "Java tests" maven test ;;
            TypeScript) stage "TypeScript tests" run_typescript_tests ;;
        esac || { say "failed: $suite tests" && failed=1; }
    done
    return $failed
}

# start_client_tests SUITE...: they mostly wait, so they run beside the Rust tests, one suite at a time.
start_client_tests() {
    say "the clients' tests: running in the background, with their output in $CLIENT_LOG"
    set -m
    run_client_tests "$@" </dev/null >"$CLIENT_LOG" 2>&1 &
    CLIENT_TESTS=$!
    set +m
}

# Prints the totals, or the whole log after a failure.
wait_for_client_tests() {
    local code=0
    say "the clients' tests"
    wait "$CLIENT_TESTS" || code=$?
    CLIENT_TESTS=
    [ "$code" -eq 0 ] || { cat "$CLIENT_LOG" && return 1; }
    sed -nE '/Tests run: .*Skipped: [0-9]+$|^# (pass|skipped) | PASS \[|    [A-Za-z]+ tests: /p' "$CLIENT_LOG"
}

stop_client_tests() {
    [ -z "$CLIENT_TESTS" ] || kill -- "-$CLIENT_TESTS" 2>/dev/null || true
}

# ---- commands --------------------------------------------------------------------------------------------------------

RELEASE_CHECKS="the extended tests, rustdoc, upgrades, long simulation and chaos runs, packages: ./dev check-release"
QUICK_PACKAGES=(--workspace "${SLOW_PACKAGES[@]/#/--exclude=}")

# Prints a filter expression for the functions in all `proptest!` blocks.
property_tests() {
    local names
    # shellcheck disable=SC2016  # awk expands these
    names=$(git ls-files -z '*.rs' | xargs -0 awk '
        /^ *proptest! \{$/ { indent = substr($0, 1, index($0, "p") - 1); inside = 1 }
        inside && $0 == indent "}" { inside = 0 }
        inside && index($0, indent "    fn ") == 1 { sub(/\(.*/, "", $2); print $2 }
    ' | paste --serial --delimiters '|')
    echo "test(/(^|::)($names)\$/)"
}

# prepare_tier TIER [FILTER]: selects the tests of a tier, compiles them and provides their tools.
prepare_tier() {
    # --tests leaves out the examples, which clippy checks.
    TARGETS=(--workspace --tests)
    case $1 in
        quick) FILTER='default()' TARGETS=("${QUICK_PACKAGES[@]}" --tests) ;;
        slow) FILTER="(not default()) - ($EXTENDED_TESTS)" ;;
        extended) FILTER=$EXTENDED_TESTS ;;
        properties) FILTER=$(property_tests) ;;
    esac
    FILTER="($FILTER) & (${2:-all()})"
    prepare_tests "no $1 test matches ${2:-}. ./dev help lists the other tiers"
}

test_quick() {
    run_tests || die "failed: Rust tests"
    run_doc_tests "${QUICK_PACKAGES[@]}" || die "failed: doc tests"
    say "the quick tests passed"
    UNCHECKED+=(
        "most end-to-end tests, simulation, chaos, browsers, Prometheus and the clients: ./dev test --slow"
        "$RELEASE_CHECKS"
    )
}

# A failure of one part does not stop the others.
test_slow() {
    local failed=() others="($FAULT_TESTS) | $DEMANDING_TESTS | $CONFORMANCE_TESTS | ($PYTHON_TESTS)"
    start_client_tests "${BUSY_SUITES[@]}"
    run_tests "end-to-end tests" "all() - ($others)" || failed+=("end-to-end tests")
    run_doc_tests "${SLOW_PACKAGES[@]/#/--package=}" "${FEATURES[@]}" || failed+=("doc tests")
    if optional python "the tests of scripts"; then
        stage "tests of scripts" python3 -B -m unittest discover --quiet --start-directory loadtest/bench ||
            failed+=("tests of scripts")
    fi
    wait_for_client_tests || failed+=("conformance or Java tests")

    start_client_tests "${LIGHT_SUITES[@]}"
    run_tests "chaos and simulation" "$FAULT_TESTS" || failed+=("chaos or simulation")
    wait_for_client_tests || failed+=("Python or TypeScript tests")

    run_tests "sweeps and browsers" "$DEMANDING_TESTS" || failed+=("sweeps or browsers")
    [ ${#failed[@]} -eq 0 ] || die "failed: $(printf '%s, ' "${failed[@]}" | head -c -2)"
    say "the slow tests passed"
    UNCHECKED+=("the quick tests: ./dev test" "$RELEASE_CHECKS")
}

# Checks the documentation of the product's crates, not that of the test tools.
rustdoc() {
    local manifest excluded=()
    for manifest in tests/{,support/}*/Cargo.toml {demos,loadtest}/Cargo.toml; do
        # These two stay, so that rustdoc reuses the dependencies that clippy has checked.
        [[ $manifest != tests/support/features/* && $manifest != tests/support/golden/* ]] || continue
        excluded+=(--exclude "$(sed -n 's/^name = "\(.*\)"/\1/p' "$manifest" | head -n 1)")
    done
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace "${TEST_FEATURES[@]}" "${excluded[@]}" \
        --lib --bins --no-deps --quiet
}

test_extended() {
    local failed=()
    run_tests || failed+=("Rust tests")
    stage "rustdoc" rustdoc || failed+=("rustdoc")
    [ ${#failed[@]} -eq 0 ] || die "failed: $(printf '%s, ' "${failed[@]}" | head -c -2)"
    say "the extended tests passed"
}

# A failure does not stop the other seeds.
test_properties() {
    local seed failed=()
    for seed in $(shuf --input-range 2-4294967295 --head-count "$FRESH_SEEDS"); do
        PROPTEST_RNG_SEED=$seed NEXTEST_STATUS_LEVEL=fail run_tests "PROPTEST_RNG_SEED=$seed" || failed+=("$seed")
    done
    [ ${#failed[@]} -eq 0 ] || die "failed with the seeds ${failed[*]}. Set PROPTEST_RNG_SEED to repeat a failure"
    say "the property tests passed under $FRESH_SEEDS seeds"
}

test_tier() {
    local tier=quick only_compiles=false argument filters=()
    for argument in "$@"; do
        case $argument in
            --slow | --extended | --properties) tier=${argument#--} ;;
            --no-run) only_compiles=true ;;
            -h | --help) usage && return ;;
            -*) die "./dev test has no option $argument. See ./dev help" ;;
            *) filters+=("$argument") ;;
        esac
    done
    [[ ${#filters[@]} -eq 0 || (${#filters[@]} -eq 1 && ${filters[0]} == *\(*) ]] ||
        die "usage: ./dev test [OPTION]... [FILTER], as in ./dev test 'package(bosingak-raft) & test(snapshot)'"
    setup
    scripts/install-tools nextest curl
    build "${TESTED_PROGRAMS[@]}"
    prepare_tier "$tier" "${filters[@]}"
    if [[ $tier == slow && ${#filters[@]} -eq 0 ]]; then prepare_client_tests; fi
    if $only_compiles; then return; fi
    if [[ ${#filters[@]} -eq 0 || $tier == properties ]]; then "test_$tier"; else run_tests; fi
}

# The edit loop, for tests of all tiers. It installs neither a browser nor Prometheus.
test_crate() {
    [ $# -gt 0 ] || die "usage: ./dev t CRATE [--lib | --test PROGRAM] [NAME]..., as in ./dev t raft drained"
    local crate=$1 only=(--tests) name
    shift
    if [[ ${crate%/} =~ ^clients/(java|typescript)$ ]]; then
        "test_${BASH_REMATCH[1]}" "$@"
        return
    fi
    case "${1:-}" in
        --lib) only=(--lib) && shift ;;
        --test)
            [ $# -gt 1 ] || die "--test needs the name of a test program, such as all"
            only=(--test "$2") && shift 2
            ;;
    esac
    [ ! -f "$crate/Cargo.toml" ] || crate=$(sed -n 's/^name = "\(.*\)"/\1/p' "$crate/Cargo.toml" | head -n 1)
    export BOSINGAK_BROWSER=${BOSINGAK_BROWSER:-skip} BOSINGAK_PROMETHEUS=${BOSINGAK_PROMETHEUS:-skip}
    case "$crate" in
        bosingak-e2e | bosingak-chaos | bosingak-conformance)
            setup
            scripts/install-tools curl
            build "${TESTED_PROGRAMS[@]}"
            ;;
        *) setup "$crate" ;;
    esac
    scripts/install-tools nextest
    TARGETS=(--package "$crate" "${FEATURES[@]}" "${only[@]}")
    [ $# -eq 0 ] || FILTER='none()'
    for name in "$@"; do
        [[ $name =~ ^[A-Za-z0-9_:]+$ ]] || die "$name: expected a part of a test's name, such as sale::over_http"
        FILTER+=" | test(~$name)"
    done
    prepare_tests "no test of $crate matches $*"
    run_tests
}

upgrade_test() {
    [ $# -eq 0 ] || die "usage: ./dev upgrade-test. A rolling upgrade works only from release $PREVIOUS_RELEASE"
    scripts/install-tools git
    scripts/build-old-release --check "$PREVIOUS_RELEASE"
    setup
    scripts/install-tools nextest
    BOSINGAK_RELEASED=$(stage "release $PREVIOUS_RELEASE" scripts/build-old-release "$PREVIOUS_RELEASE")
    export BOSINGAK_RELEASED
    build bosingakd bosingak bosingak-executor
    TARGETS=(--package bosingak-e2e "${FEATURES[@]}" --test cluster --test gift)
    FILTER='test(/^migrate::/)'
    prepare_tests "the upgrade tests were not found"
    run_tests
}
