#!/usr/bin/env bash
# Features with state outside the log meet kills, stops, freezes, restarts, joins, removals and changes of leader. This is a sample of
# the cases of `trials torture matrix`. First, each checker must notice forged histories, with the right message.
#
#   tests/suites/matrix.sh [SCENES [SEED]]
#
# Each group of workloads runs SCENES scenes: 4 by default, 24 at most. The queues also meet every kind of event.
# The scenes run one at a time and without --busy, so a needless disconnection or an aborted transaction fails. That needs an idle machine.
# Only the cases of three sharded nodes tolerate these.
. "$(dirname "$0")/lib.sh"

begin_tests

MATRIX=(trials torture matrix --patience 60 --seed "${2:-1}")
PLACED=(--sharded --placed --nodes 5)
# Ten cases at once keep the machine busy.
"${MATRIX[@]}" --busy --forge '*/handover/third' || fail "with forged histories, see above"
"${MATRIX[@]}" --busy --sharded --forge '*/move/third' || fail "with forged histories of moves, see above"
MATRIX+=(--jobs 1)
if short_form "the random sample of events: it runs a handover, kills and stops"; then
    "${MATRIX[@]}" {queues,pubsub,events,tracking,watch}/kill/leader queues/stop/client || fail "see above"
    "${MATRIX[@]}" "${PLACED[@]}" {queues,pubsub,events,tracking}/{kill/leader,stop/third} {watch,search,types}/kill/third ||
        fail "in a placed cluster, see above"
else
    "${MATRIX[@]}" --sample "${1:-4}" || fail "in the sample, see above"
    "${MATRIX[@]}" --sample 8 queues || fail "with queues alone, see above"
    "${MATRIX[@]}" --busy --sharded '*/kill/leader' || fail "with a kill during moves, see above"
    "${MATRIX[@]}" --busy --sharded --sample "${1:-4}" || fail "in the sample of a sharded cluster, see above"
    "${MATRIX[@]}" "${PLACED[@]}" --sample "${1:-4}" || fail "in the sample of a placed cluster, see above"
fi
