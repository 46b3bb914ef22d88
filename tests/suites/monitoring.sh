#!/usr/bin/env bash
# Three nodes under the load of three programs, as Prometheus, redis_exporter, redis-cli and a browser see them.
# Pictures of the status page are left in target/suites.
. "$(dirname "$0")/lib.sh"

need openssl openssl
need redis-cli redis-tools
need cc gcc
need promtool prometheus
need prometheus-redis-exporter prometheus-redis-exporter
need_redis_py
browser=()
if ! short_form "the status page in Chromium"; then
    need chromium chromium
    need_redis_py playwright
    browser=(--pictures "$CACHE")
fi
begin_tests

cc -shared -fPIC -O2 -o "$WORK/disk.so" "$ROOT/tests/suites/faults/disk.c"

ports=()
for _ in {1..8}; do
    free_port
    ports+=("$PORT")
done
nodes=()
mkdir "$WORK/backups"
# Gives the alert about certificates something to watch.
quietly openssl req -x509 -newkey ed25519 -nodes -days 365 -subj /CN=node -keyout "$WORK/node.key" -out "$WORK/node.crt"
for id in 1 2 3; do
    mkdir "$WORK/faults-$id"
    LD_PRELOAD=$WORK/disk.so DISK_FAULTS=$WORK/faults-$id launch "${ports[id - 1]}" "node-$id" --node-id "$id" \
        --metrics-port "${ports[id + 2]}" --latency-monitor-threshold 100 --cluster-secret suites \
        --backup-url "$WORK/backups" --backup-log-interval 1 --tls-cert-file "$WORK/node.crt" --tls-key-file "$WORK/node.key" \
        --election-timeout-min-ms 1000 --election-timeout-ms 2000 --election-hold-ms 10000 \
        --cluster-peers "1@127.0.0.1:${ports[0]},2@127.0.0.1:${ports[1]},3@127.0.0.1:${ports[2]}"
    nodes+=(--node "$id" "${ports[id - 1]}" "${ports[id + 2]}" "$PID")
done
for id in 1 2 3; do
    await "${ports[id - 1]}" "node-$id"
done
# The same for the alerts about change streams.
redis-cli -p "${ports[0]}" raft.changes add changes prefix watched: maxlen 100 | holds OK || fail "the rule is not added"

cat >"$WORK/prometheus.yml" <<END
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: ["$ROOT/docs/monitoring/alerts.yml"]
scrape_configs:
  - job_name: tinykv
    static_configs: [{targets: ["127.0.0.1:${ports[3]}", "127.0.0.1:${ports[4]}", "127.0.0.1:${ports[5]}"]}]
END
promtool test rules "$ROOT/tests/suites/monitoring/pods.yml"
promtool check config "$WORK/prometheus.yml"
prometheus --config.file "$WORK/prometheus.yml" --storage.tsdb.path "$WORK/prometheus" \
    --web.listen-address "127.0.0.1:${ports[6]}" >"$WORK/prometheus.log" 2>&1 &
PIDS+=($!)
prometheus-redis-exporter -redis.addr "127.0.0.1:${ports[0]}" -export-client-list -check-keys 'cart:*' \
    -web.listen-address "127.0.0.1:${ports[7]}" >"$WORK/exporter.log" 2>&1 &
PIDS+=($!)

timeout 600 "$PYTHON" -B "$ROOT/tests/suites/monitoring/main.py" "${nodes[@]}" --prometheus "${ports[6]}" --exporter "${ports[7]}" \
    --work "$WORK" "${browser[@]}"
if grep -i 'level=error' "$WORK/exporter.log"; then
    fail "redis_exporter has missed something"
fi
