#!/usr/bin/env bash
# Disks are lost, rolled back, cloned and damaged, and secrets and addresses change, under load: `trials torture accidents`.
#
#   tests/suites/accidents.sh [CYCLES [SEED]]
#
# The default is 18 cycles in each mode, which is two of each accident.
. "$(dirname "$0")/lib.sh"

begin_tests

ACCIDENTS=(trials torture accidents --seed "${2:-1}")
if short_form "memory-only, sharded and placed clusters, and the second round of accidents"; then
    "${ACCIDENTS[@]}" --cycles "${1:-9}" || fail "see above"
    exit
fi
for mode in "" --memory-only --sharded "--sharded --placed"; do
    # shellcheck disable=SC2086 # A mode has up to two words.
    "${ACCIDENTS[@]}" --cycles "${1:-18}" $mode || fail "in the mode '$mode', see above"
done
