"""A placed cluster for the tests of a client library, which start its first node as if it were their own server.

Nothing fails and no slot moves: those tests are not written for that. The cluster ends with this program, or with its first node.
"""

import shlex

from nodes import Cluster, arguments


def main():
    parser = arguments(__doc__)
    parser.add_argument("--first", type=shlex.split, required=True, metavar="OPTIONS", help="the first node restarts with these")
    given = parser.parse_args()
    with Cluster(given, "--enable-debug-command", "yes", "--shard-replicas", 3) as cluster:
        cluster.wait_until_ready()
        cluster.shard("ON")
        cluster.wait_for("balanced")
        first = cluster.nodes[0]
        first.process.terminate()
        first.process.wait()
        first.command += [*given.first, "--cluster-peers", "", "--cluster-port", first.port + 10000, "--dir", given.work / "node-1"]
        first.start()
        first.process.wait()


main()
