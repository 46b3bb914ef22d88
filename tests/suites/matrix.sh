#!/usr/bin/env bash
# Features with state outside the log meet kills, stops, freezes, restarts, joins, removals and changes of leader: a sample of the cases of
# `torture matrix`. Before that, each checker must notice forged histories, with the right message.
#
#   tests/suites/matrix.sh [SCENES [SEED]]
#
# Four scenes for each group of workloads unless told otherwise; 24 are all. The queues meet every kind of event besides.
. "$(dirname "$0")/lib.sh"

export TINYKV_BIN
(cd "$ROOT" && cargo build --release --locked --quiet --package tests --example torture)
# Other suites run beside this one.
MATRIX=("$ROOT/target/release/examples/torture" matrix --busy --patience 60 --seed "${2:-1}")
"${MATRIX[@]}" --forge '*/handover/third' || fail "with forged histories, see above"
"${MATRIX[@]}" --sample "${1:-4}" || fail "in the sample, see above"
"${MATRIX[@]}" --sample 8 queues || fail "with queues alone, see above"
