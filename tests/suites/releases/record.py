"""Writes the archive of a release for check.py. The same data goes into each of its layouts."""

import json
import subprocess
import time
from pathlib import Path

import fill
from check import EXPECTED, directories, start
from contents import describe, raw_client
from nodes import arguments, until

# The nodes make no checkpoint of their own accord, so the last writes are only in the log when they are killed.
RARE_CHECKPOINTS = ["--checkpoint-size", "4gb", "--checkpoint-interval-ms", 3_600_000]


def checkpoint(client):
    applied = client.info("raft")["raft_applied_index"]
    client.execute_command(*fill.CHECKPOINT)
    until("the checkpoint is written", lambda: client.info("raft")["raft_checkpoint_index"] >= applied)
    until("all Regions have written theirs", lambda: not client.info("persistence")["checkpoint_in_progress"])


def write(cluster):
    pipeline = raw_client(cluster.ports[0]).pipeline(transaction=False)
    for command in fill.commands():
        if command == fill.CHECKPOINT:
            pipeline.execute()
            checkpoint(cluster.nodes[0].client)
        else:
            pipeline.execute_command(*command)
    pipeline.execute()


def wait_for_upload(cluster):
    written = time.time()
    client = cluster.nodes[0].client
    until("the log is uploaded", lambda: client.info("persistence")["backup_log_time"] > written)


def record(given, layout, folder):
    """Writes the layout into `folder`, with its backups if check.py opens them. Returns its contents."""
    work = given.work / layout
    work.mkdir()
    backups = {"killed": "backups", "sharded": "sharded-backups"}.get(layout)
    options = ["--backup-url", folder / backups, "--backup-log-interval", 1] if backups else []
    with start(given, layout, work, *RARE_CHECKPOINTS, *options) as cluster:
        cluster.wait_until_ready()
        if layout in ("sharded", "placed"):
            cluster.shard("ON")
            cluster.wait_for("balanced")
        write(cluster)
        contents = describe(cluster.ports[0])
        if backups:
            wait_for_upload(cluster)
        if layout == "killed":
            raft = cluster.nodes[0].client.info("raft")
            assert raft["raft_checkpoint_index"] < raft["raft_applied_index"], "nothing is left in the log to be executed again"
        if layout == "sharded":
            # The nodes are killed in the middle of a move.
            cluster.shard("MOVE", "0-8191", max(row["id"] for row in cluster.nodes[0].regions()))
        if layout == "memory-only":
            # These nodes save their keys only when they stop in order.
            for node in cluster.nodes:
                node.process.terminate()
            for node in cluster.nodes:
                node.process.wait()
    for archived, running in directories(folder / layout, work):
        archived.parent.mkdir(exist_ok=True)
        running.rename(archived)
    return contents


def main():
    parser = arguments(__doc__)
    parser.add_argument("--archive", type=Path, required=True)
    given = parser.parse_args()
    folder = given.work / "archive"
    folder.mkdir()
    expected = record(given, "killed", folder)
    for layout in ("sharded", "placed", "memory-only"):
        assert record(given, layout, folder) == expected, f"the contents of {layout} differ from those of a single node"
    (folder / EXPECTED).write_text(json.dumps(expected, indent=1, sort_keys=True))
    # The replicas are alike, so a large dictionary stores their data only once.
    packing = ["--sparse", "--owner=0", "--group=0", "--use-compress-program", "xz --lzma2=preset=6,dict=64M"]
    subprocess.run(["tar", "--create", *packing, "--file", given.archive, "--directory", folder, "."], check=True)
    print(f"wrote {given.archive}: {given.archive.stat().st_size / 1e6:.1f} MB")


if __name__ == "__main__":
    main()
