"""A sharded cluster for plain clients. Its slots move all the time, and its nodes are killed in turn, until this program is ended.

With more than three nodes it is placed. It prints "ready" when it is sharded, and at its end what has happened.
"""

import sys
import time
from itertools import cycle

from nodes import Cluster, Moves, arguments

# How long a killed node stays away.
AWAY_SECONDS = 1


def main():
    parser = arguments(__doc__)
    parser.add_argument("--spare", type=int, default=1, help="the first nodes have the clients, and are not killed")
    parser.add_argument("--kill-every", type=float, metavar="SECONDS", required=True)
    given = parser.parse_args()
    options = ["--enable-debug-command", "yes", *(["--shard-replicas", 3] if len(given.ports) > 3 else [])]
    with Cluster(given, *options) as cluster:
        cluster.wait_until_ready()
        cluster.shard("ON")
        cluster.wait_for("balanced")
        victims, first = cycle(cluster.nodes[given.spare :]), cluster.nodes[0]
        print("ready")
        try:
            with Moves(cluster) as operator:
                while not operator.done() and first.process.poll() is None:
                    time.sleep(given.kill_every)
                    with cluster.without(next(victims)):
                        time.sleep(AWAY_SECONDS)
            sys.exit("the first node has ended")
        finally:
            print(cluster.story())


main()
