#!/usr/bin/env bash
# Features with state outside the log meet kills, stops, freezes, restarts, joins, removals and changes of leader. This is a sample of
# the cases of `trials torture matrix`. First, each checker must notice forged histories, with the right message.
#
#   tests/suites/matrix.sh [SCENES [SEED]]
#
# Each group of workloads runs SCENES scenes: 4 by default, 24 at most. The queues also meet every kind of event.
. "$(dirname "$0")/lib.sh"

begin_tests

# With --busy, because other suites run beside this one.
MATRIX=(trials torture matrix --busy --patience 60 --seed "${2:-1}")
"${MATRIX[@]}" --forge '*/handover/third' || fail "with forged histories, see above"
if short_form "the random sample of events: it runs a handover, a kill and a stop"; then
    "${MATRIX[@]}" {queues,pubsub,events,tracking,watch}/kill/leader queues/stop/client || fail "see above"
else
    "${MATRIX[@]}" --sample "${1:-4}" || fail "in the sample, see above"
    "${MATRIX[@]}" --sample 8 queues || fail "with queues alone, see above"
fi
