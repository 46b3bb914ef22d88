"""Cluster clients work through moves, and then through moves and kills. sharded-clients.sh runs it."""

import subprocess

from nodes import CLUSTER_ENABLED, PATIENCE_SECONDS, Cluster, Moves, arguments
from programs import HERE, REDIS_PY, Programs

REQUESTS = 5000


def benchmark(cluster):
    """Runs redis-benchmark, and returns how many INCRs must have counted. After MOVED it reads the slots anew, but drops the request."""
    for node in cluster.living():
        node.client.config_resetstat()
    command = f"redis-benchmark --cluster -h 127.0.0.1 -p {cluster.living()[0].port} -t incr -n {REQUESTS} -c 12 -q"
    ran = subprocess.run(command.split(), check=False, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert ran.returncode == 0 and "requests per second" in ran.stdout, ran
    errors = [error for node in cluster.living() for error in node.client.info("errorstats").items()]
    assert all(name == "errorstat_MOVED" for name, _ in errors), errors
    return REQUESTS - sum(row["count"] for _, row in errors)


def run_benchmarks(cluster, moves):
    """redis-benchmark exits when a connection breaks. So it runs through moves, and again while a node is down."""
    counted = []
    with moves:
        moves.for_a_lap(lambda: counted.append(benchmark(cluster)))
    with cluster.without(cluster.nodes[0]):
        cluster.wait_until_all_lead()
        counted.append(benchmark(cluster))
    cluster.wait_until_all_lead()
    client = cluster.cluster_client()
    total = sum(map(int, client.mget_nonatomic(list(set(client.scan_iter("counter:*", count=1000))))))
    assert total == sum(counted) > 0, f"redis-benchmark: the counters come to {total}, but {counted} INCRs were acknowledged"
    print(f"redis-benchmark: {total} INCRs have counted once, {len(counted) * REQUESTS - total} got MOVED")


def run_libraries(cluster, moves, commands, kills):
    with Programs(cluster, {name: (command, cluster.ports) for name, command in commands.items()}) as programs:
        programs.get_on()
        cluster.shard("ON")
        cluster.wait_for("balanced")
        with moves:
            for kill in range(kills):
                moves.for_a_lap(programs.get_on)
                programs.outlive(cluster.nodes[kill % len(cluster.nodes)])
            moves.for_a_lap(programs.get_on)
    cluster.wait_until_all_lead()
    programs.check(cluster.cluster_client())


def main():
    parser = arguments(__doc__)
    parser.add_argument("--kills", type=int, required=True)
    parser.add_argument("--redis-rs", help="the program `rounds`")
    given = parser.parse_args()
    commands = {"redis-py": REDIS_PY} | {name: ["node", HERE / "rounds.js"] for name in ("ioredis", "node-redis", "bullmq")}
    if given.redis_rs:
        commands["redis-rs"] = [given.redis_rs]
    with Cluster(given, *CLUSTER_ENABLED) as cluster:
        cluster.wait_until_ready()
        moves = Moves(cluster)
        run_libraries(cluster, moves, commands, given.kills)
        run_benchmarks(cluster, moves)
        cluster.check_digests()
        print(cluster.story())


main()
