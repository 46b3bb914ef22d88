#!/usr/bin/env bash
# Power cuts on real files, at thousands of moments: `trials powercut`.
#
#   tests/suites/powercut.sh [POINTS [SEED]]
#
# POINTS moments (1,500) of one node, and a fifth of that of three nodes. A long run: tests/suites/powercut.sh 20000 "$RANDOM"
. "$(dirname "$0")/lib.sh"

need cc gcc
need redis-cli redis-tools
begin_tests

POINTS=${1:-1500} SEED=${2:-1} COMMANDS=4000 UNSYNCED_POINTS=300
if short_form "most cuts: 60 moments instead of 1,500, in a quarter of the commands"; then
    POINTS=${1:-60} COMMANDS=1000 UNSYNCED_POINTS=30
fi

cut_power() {
    TMPDIR=$WORK trials powercut --seed "$SEED" --commands "$COMMANDS" "$@"
}

cut_power --points "$POINTS" || fail "see above"
# Values so long that the node which was away needs a snapshot.
cut_power --points $((POINTS / 5)) --nodes 3 --generations 2 --value-bytes 60000 || fail "see above"
if cut_power --points "$UNSYNCED_POINTS" --generations 1 --ignore-syncs >"$WORK/ignored"; then
    fail "a disk that forgets what was synced is not noticed"
fi
grep -q "^FAILED, cut" "$WORK/ignored" || { cat "$WORK/ignored"; fail "the run without syncs failed for another reason"; }
echo "a disk that forgets what was synced is noticed"
