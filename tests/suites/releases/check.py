"""Opens what each release has written, and compares the contents with those that the release itself has reported.

An archive has one folder for each of `LAYOUTS` that its release supports, and the expected contents in contents.json. record.py writes one.
"""

import argparse
import json
import shutil
import sys
import tarfile
from pathlib import Path

from contents import describe
from nodes import Cluster, arguments

EXPECTED = "contents.json"
# The number of nodes that open each folder, and their options. With several nodes, the folder has a numbered directory for each.
LAYOUTS = {
    "killed": (1, []),
    "backups": (1, []),
    "sharded-backups": (1, []),
    "sharded": (3, []),
    "placed": (4, ["--shard-replicas", 3]),
    "memory-only": (3, ["--memory-only", "yes"]),
}


def start(given, layout, work, *options):
    """Starts the nodes of a layout. Their directories and logs are in `work`."""
    count, own_options = LAYOUTS[layout]
    nodes = argparse.Namespace(server=given.server, work=work, ports=given.ports[:count])
    return Cluster(nodes, "--regions-per-node", 2, *own_options, *options)


def directories(folder, work):
    """For each node, its directory in the layout's `folder`, and the one in `work` on which it runs."""
    count, _ = LAYOUTS[folder.name]
    return [(folder if count == 1 else folder / str(number), work / f"node-{number}") for number in range(1, count + 1)]


def contents_of(given, folder, work):
    is_backup = folder.name.endswith("backups")
    work.mkdir()
    if not is_backup:
        for archived, running in directories(folder, work):
            archived.rename(running)
    with start(given, folder.name, work, *(["--restore", folder] if is_backup else [])) as cluster:
        try:
            cluster.wait_until_ready()
            return describe(cluster.ports[-1])
        except Exception as error:
            error.add_note(cluster.nodes[-1].log.read_text()[-4000:])
            raise


def check(given, archive):
    """Returns whether all folders of the archive have the expected contents."""
    unpacked, is_whole = given.work / "unpacked", True
    with tarfile.open(archive) as opened:
        opened.extractall(unpacked)
    expected = json.loads((unpacked / EXPECTED).read_text())
    layouts = [layout for layout in given.only or LAYOUTS if (unpacked / layout).exists()]
    assert expected and layouts, f"{archive} has nothing to check"
    for layout in layouts:
        found = contents_of(given, unpacked / layout, unpacked / f"nodes of {layout}")
        different = sorted(name for name in expected | found if expected.get(name) != found.get(name))
        print(f"{archive.name}, {layout}: {len(different)} of {len(expected)} keys and queries differ")
        for name in different[:10]:
            print(f"  {name}: expected {expected.get(name)}, but found {found.get(name)}")
        is_whole &= not different
    shutil.rmtree(unpacked)
    return is_whole


def main():
    parser = arguments(__doc__)
    parser.add_argument("--archives", type=Path, nargs="+", required=True)
    parser.add_argument("--only", choices=LAYOUTS, action="append")
    given = parser.parse_args()
    results = [check(given, archive) for archive in given.archives]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
