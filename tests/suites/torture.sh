#!/usr/bin/env bash
# Nodes are killed, stopped, cut off, delayed and replaced, under a load whose history is checked: `trials torture`. First with proxies
# between the nodes. Then sharded, while slots move. Then for half the cycles with memory-only, and with a network namespace for each node,
# where the kernel drops packets.
#
#   tests/suites/torture.sh [CYCLES [SEED]]
#
# The default is 12 cycles. A long run: tests/suites/torture.sh 500 "$RANDOM"
. "$(dirname "$0")/lib.sh"

need ip iproute2
need nft nftables
need unshare util-linux
begin_tests

CYCLES=${1:-12}
if short_form "most cycles: 4 instead of 12"; then
    CYCLES=${1:-4}
fi

TORTURE=(torture --seed "${2:-1}" --seconds 3600)
trials "${TORTURE[@]}" --cycles "$CYCLES" || fail "with proxies, see above"
# The first cycles of this seed have kills.
trials torture --sharded --seed "${2:-2}" --cycles "$CYCLES" || fail "with sharding, see above"
trials "${TORTURE[@]}" --cycles $((CYCLES / 2)) --memory-only || fail "with memory-only, see above"

# Any of the checkers may be the first to notice a sabotage.
VIOLATION='a watched balance|balances of accounts|is not linearizable|a watched key has changed|not serializable'

# is_noticed SABOTAGE: a run with that option must fail with a violation.
is_noticed() {
    if TMPDIR=$WORK trials "${TORTURE[@]}" --cycles 5 "$1" >"$WORK/sabotaged" 2>&1; then
        fail "$1 is not noticed"
    fi
    grep -Eq "$VIOLATION" "$WORK/sabotaged" || { cat "$WORK/sabotaged"; fail "the run with $1 failed for another reason"; }
    echo "$1 is noticed"
}

is_noticed --ignore-watch
is_noticed --stale-reads
unshare --net --mount "$TINYKV_TRIALS" "${TORTURE[@]}" --cycles $((CYCLES / 2)) --namespaces || fail "in namespaces, see above"
