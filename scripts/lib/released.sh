# shellcheck shell=bash
# Builds the release before this one from git, into the cache outside the checkout. Sourced after common.sh.

readonly RELEASED_VERSION=0.6.0 RELEASED_COMMIT=43c3fdce

# released_program PROFILE: prints the path of `primacy` of that release. Builds it with the profile
# `release` or `dev`, unless it is in the cache. True on success.
# The body is a subshell for its trap. Each step checks its own status, because `set -e` does not hold in $(...).
released_program() (
    home="${XDG_CACHE_HOME:-$HOME/.cache}/primacy/primacy-$RELEASED_COMMIT" profile=$1
    [[ $profile == release ]] || home+=-$profile
    if [[ ! -x $home/primacy ]]; then
        git -C "$ROOT" cat-file -e "$RELEASED_COMMIT^{commit}" 2>/dev/null ||
            die "this clone lacks the commit $RELEASED_COMMIT: run 'git fetch --unshallow', or clone the whole repository"
        say "building primacy $RELEASED_VERSION ($profile; some minutes, once)"
        mkdir -p "$home" || exit
        work=$(mktemp -d "$home/build.XXXXXX") || exit
        trap 'rm -rf "$work"' EXIT
        git -C "$ROOT" archive "$RELEASED_COMMIT" | tar -x -C "$work" || die "the commit $RELEASED_COMMIT cannot be unpacked in $work"
        # An earlier release names an earlier compiler, which this machine need not have.
        cp "$ROOT/rust-toolchain.toml" "$work" || exit
        (cd "$work" && cargo build --locked --profile "$profile" --target-dir target -p primacy-cli --bin primacy >&2) ||
            die "the commit $RELEASED_COMMIT cannot be built"
        mv "$work/target/${profile/dev/debug}/primacy" "$home/primacy" || exit
    fi
    printf '%s\n' "$home/primacy"
)
