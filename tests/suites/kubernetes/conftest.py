import itertools
import json
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from release import Release

STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": True,
}
VOLUMES_PER_MACHINE = 4


def volume(folder: Path, machine: str) -> dict[str, Any]:
    (folder / "lost+found").mkdir(0o700, parents=True)
    on_machine = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]}
    spec = {"storageClassName": "local", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": str(folder)}}
    spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [on_machine]}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": spec}


@pytest.fixture
def release(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Release]:
    """Not installed yet. Its namespace admits only restricted pods. Prints the ends of the logs, which pytest shows for a failed test."""
    release = Release(getattr(request, "param", f"shop-{secrets.token_hex(2)}"))
    assert release.kubectl("config current-context") == "tinykv-suite\n", "run tests/suites/kubernetes.sh, which makes its own cluster"
    release.kubectl(f"create namespace {release.namespace}")
    release.kubectl(f"label namespace {release.namespace} pod-security.kubernetes.io/enforce=restricted")
    machines = [it["metadata"]["name"] for it in release.get("nodes")["items"]]
    places = itertools.product(machines, range(VOLUMES_PER_MACHINE))
    volumes = [volume(tmp_path / f"{release.namespace}-{machine}-{number}", machine) for machine, number in places]
    release.kubectl("apply -f -", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": [STORAGE_CLASS, *volumes]}))
    yield release
    for words in ("get pods -o wide", "events --types Warning", "logs -l app.kubernetes.io/name --prefix --tail 20 --ignore-errors"):
        subprocess.run(["kubectl", "-n", release.namespace, *words.split()], check=False)
    release.kubectl("uncordon", *machines)
    release.kubectl("delete statefulsets,jobs --all --cascade=orphan")
    release.kubectl("delete pods --all --now")
    release.kubectl("delete pvc,pv,services --all --wait=false")
    shutil.rmtree(tmp_path)
