#!/usr/bin/env bash
# Clusters of the last release are upgraded node by node, while clients write: see sharding/upgrade.py.
#
#   [TINYKV_RELEASED_BIN=PROGRAM] tests/suites/upgrade.sh
#
# Without that variable, the suite builds the release from the history of this repository.
. "$(dirname "$0")/lib.sh"

# Version 0.11.0.
RELEASE=a28f153b4d5009e3c79418dd6e1d6b7c78248a7b

# build_release PROGRAM: without optimisation, which would take longer than the tests. Only the program is kept.
build_release() {
    local source=$WORK/release
    echo "building the release $RELEASE"
    need git git
    # Root may run this in another user's clone.
    local git=(git -c "safe.directory=$ROOT" -C "$ROOT")
    "${git[@]}" cat-file -e "$RELEASE" 2>/dev/null || quietly "${git[@]}" fetch origin "$RELEASE"
    mkdir -p "$source" "$(dirname "$1")"
    "${git[@]}" archive "$RELEASE" | tar -x -C "$source"
    sed -i '/^\[profile.dev.package\]/,/^$/d' "$source/Cargo.toml"
    CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG_ASSERTIONS=false CARGO_PROFILE_DEV_OVERFLOW_CHECKS=false quietly nice \
        cargo build --locked --manifest-path "$source/Cargo.toml" --target-dir "$source/target" --package tinykv-server --bin tinykv-server
    # An interrupted copy must not count as the program.
    cp "$source/target/debug/tinykv-server" "$1.$$"
    mv "$1.$$" "$1"
}

need_redis_py
if [ -z "${TINYKV_RELEASED_BIN:-}" ]; then
    TINYKV_RELEASED_BIN=$CACHE/released/$RELEASE/tinykv-server
    [ -x "$TINYKV_RELEASED_BIN" ] || build_release "$TINYKV_RELEASED_BIN"
fi
begin_tests

LEVEL=$(sed -n 's/^pub const NEWEST: Level = Level(\([0-9]*\));$/\1/p' "$ROOT/storage/src/level.rs")
scenes=(plain sharded)
short_form "snapshots between the versions, and a placed cluster" || scenes+=(snapshots placed)
for scene in "${scenes[@]}"; do
    rm -rf "$WORK"/node-*
    fourth=()
    if [ "$scene" = placed ]; then
        free_port
        fourth=("$PORT")
    fi
    run_on_three_nodes sharding/upgrade.py "${fourth[@]}" --scene "$scene" --released "$TINYKV_RELEASED_BIN" --level "$LEVEL"
done
