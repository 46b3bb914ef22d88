#!/usr/bin/env bash
# One node after the other fails for a few seconds. Clients of the others wait for no more than a failover: `trials torture outages`.
#
#   tests/suites/outages.sh [COUNT [SEED]]
#
# The default is 24 outages for each kind of cluster. It needs an idle machine, because election time-outs grow under overload.
. "$(dirname "$0")/lib.sh"

need ip iproute2
need nft nftables
need unshare util-linux
begin_tests

OUTAGES=(torture outages --seed "${2:-1}")
if short_form "most outages: 2 and 6 instead of 24 each"; then
    UNSHARDED=${1:-2} PLACED=${1:-6}
else
    UNSHARDED=${1:-24} PLACED=${1:-24}
fi

trials "${OUTAGES[@]}" --count "$UNSHARDED" || fail "with proxies, see above"
unshare --net --mount "$TINYKV_TRIALS" "${OUTAGES[@]}" --count "$PLACED" --placed --namespaces || fail "in namespaces, see above"
