#!/usr/bin/env bash
# The programs of frameworks.sh, with plain clients and without hash tags, on three sharded nodes and on seven placed ones.
# Slots move all the time, and nodes are killed.
#
#   tests/suites/sharded-frameworks.sh [NAME...]
set -e
SHARDED_NODES=3 "$(dirname "$0")/frameworks.sh" "$@"
SHARDED_NODES=7 "$(dirname "$0")/frameworks.sh" "$@"
