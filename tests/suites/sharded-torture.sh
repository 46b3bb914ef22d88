#!/usr/bin/env bash
# The torture and the matrix on sharded clusters. Slots move while the faults strike, and in a placed cluster Regions change their nodes.
#
#   tests/suites/sharded-torture.sh [CYCLES [SEED [SCENES]]]
#
# The default is 12 cycles; the soaks of .ci/run have more.
# Each group of workloads meets a move, a kill during moves, and SCENES more: 4 by default, 27 at most.
. "$(dirname "$0")/lib.sh"

begin_tests

# The first cycles of this seed have kills.
TORTURE=(trials torture --sharded --seed "${2:-2}")
# With --busy, because other suites run beside this one.
MATRIX=(trials torture matrix --sharded --busy --patience 60 --seed "${2:-2}")
if short_form "most cycles and cases: 4 cycles instead of 12, no large collections, and one kill during moves"; then
    "${TORTURE[@]}" --placed --nodes 5 --root-voters 3 --cycles "${1:-4}" || fail "in the cycles of a placed cluster, see above"
    "${TORTURE[@]}" --cycles "${1:-4}" || fail "in the cycles, see above"
    "${TORTURE[@]}" --memory-only --no-collections --cycles "${1:-4}" || fail "with memory-only, see above"
    "${MATRIX[@]}" {queues,pubsub,events,tracking,watch,backups}/kill/leader || fail "in the matrix, see above"
else
    "${TORTURE[@]}" --cycles "${1:-12}" || fail "in the cycles, see above"
    "${TORTURE[@]}" --memory-only --cycles "${1:-12}" || fail "with memory-only, see above"
    "${MATRIX[@]}" --forge '*/move/third' || fail "with forged histories, see above"
    "${MATRIX[@]}" '*/kill/leader' || fail "with a kill during moves, see above"
    "${MATRIX[@]}" --sample "${3:-4}" || fail "in the sample, see above"
    for voters in 3 7; do
        "${TORTURE[@]}" --placed --nodes 7 --root-voters "$voters" --cycles $(((${1:-12} + 1) / 2)) ||
            fail "in the cycles of a placed cluster whose Root has $voters voters, see above"
    done
    # With three such clusters on two cores, jobs pile up faster than workers pop them across Regions.
    "${MATRIX[@]}" --placed --nodes 7 --jobs 1 --sample "${3:-4}" || fail "in the sample of a placed cluster, see above"
fi
