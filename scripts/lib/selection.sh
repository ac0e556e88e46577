# shellcheck shell=bash
# Chooses the packages and test programs that scripts/test builds. Sourced after common.sh.

# crate_of FILE: prints the folder of the crate whose tests cover that file, if there is one.
crate_of() {
    local folder=$1
    case $1 in
    tests/e2e/* | deploy/* | README.md) folder=crates/cli ;;
    proto/*) folder=crates/wire ;;
    tests/scenarios/*) folder=crates/rules ;;
    tests/conformance/*) folder=tests/sim ;;
    tests/fuzz/*) folder=tests/fuzz ;;
    esac
    while [[ ! -f $folder/Cargo.toml && $folder == */* ]]; do folder=${folder%/*}; done
    [[ ! -f $folder/Cargo.toml ]] || echo "$folder"
}

# names_in FOLDER TABLE: prints the names in the tables of a crate's manifest, such as `package` or `test`.
names_in() {
    sed -nE "/^\[+$2\]/,/^$/s/^name = \"(.*)\"/\1/p" "$1/Cargo.toml"
}

# targets_with NAME...: prints cargo's options for the test programs whose sources have one of the names.
targets_with() {
    local name file crate files
    mapfile -t files < <(grep -rlE '#\[(tokio::)?test' crates tests --include='*.rs' --exclude-dir=target)
    for name in "$@"; do
        name=${name%::}
        name=${name%::tests}
        name=${name##*::}
        printf '%s\n' "${files[@]}" | grep -F "$name" || true
        # The other two forms are names that are given to a macro.
        grep -lE "(fn|mod) \w*$name|^ *\w*$name\w*:$|^ *\w+::\w*$name\w*,$" "${files[@]}" || true
    done | while read -r file; do
        crate=$(crate_of "$file")
        echo "--package=$(names_in "$crate" package)"
        case $file in
        tests/e2e/*) echo --test=e2e ;;
        */src/*) if [[ -f $crate/src/lib.rs ]]; then echo --lib; else echo --bins; fi ;;
        *) programs_of "$crate" ;;
        esac
    done | sort -u
}

# programs_of FOLDER: prints cargo's options for the programs in the tests/ of a crate.
programs_of() {
    local file
    if grep -qx 'autotests = false' "$1/Cargo.toml"; then
        names_in "$1" test | sed '/^e2e$/d; s/^/--test=/'
        return
    fi
    for file in "$1"/tests/*.rs "$1"/tests/*/main.rs; do
        [[ -f $file ]] || continue
        file=${file#"$1"/tests/}
        echo "--test=${file%%[/.]*}"
    done
}

# changed_files [COMMIT]: prints the files that differ from that commit, also new and deleted ones. Without a commit,
# from what was pushed last, or else from main.
changed_files() {
    local base commit candidates=("$@")
    [[ $# -gt 0 ]] || candidates=('@{upstream}' origin/HEAD main)
    for commit in "${candidates[@]}"; do
        base=$(git merge-base HEAD "$commit" 2>/dev/null) && break
    done
    [[ -n $base ]] || die "there is no commit $commit; name one, as in --changed HEAD~1"
    say "comparing with $commit (${base:0:8})"
    git -c core.quotePath=false diff --name-only --no-renames "$base" -- &&
        git -c core.quotePath=false ls-files --others --exclude-standard
}

# packages_of: reads files, and prints cargo's options for the packages with their tests.
packages_of() {
    local file crate
    while read -r file; do
        crate=$(crate_of "$file")
        [[ -z $crate ]] || echo "--package=$(names_in "$crate" package)"
        [[ $file != deploy/example/* ]] || echo --package=primacy-fuzz
        # Most tests of these crates are in a crate above them.
        case $crate in
        crates/base | crates/core) printf '%s\n' --package=primacy-{core,rules} ;;
        crates/canary/protocol) echo --package=primacy-canary ;;
        crates/kafka/link) echo --package=primacy-kafka-mirror ;;
        crates/node/*) echo --package=primacy-node-api ;;
        crates/raft/no-histogram) echo --package=primacy-consensus ;;
        esac
    done | sort -u
}

# filter_of: reads files, and prints nextest's filter that leaves out the end-to-end tests of all other files.
# An end-to-end file without tests of its own is a helper, and stands for its folder.
filter_of() {
    local file module filter='not binary_id(primacy-cli::e2e)'
    while read -r file; do
        [[ -f $file && $file == tests/e2e/*.rs && $file != tests/e2e/main.rs ]] || continue
        module=${file%.rs}/
        [[ $file != */mod.rs ]] && grep -qE '#\[(tokio::)?test' "$file" || module=${file%/*}/
        module=${module#tests/e2e/}
        filter+=" | test(/^${module//\//::}/)"
    done
    echo "$filter"
}
