"""What the chart renders and refuses. These tests need no cluster."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from release import PACKAGING, run

CHART = PACKAGING / "helm"
EVERYTHING = Path(__file__).with_name("everything.yaml")


def render(*options: str | Path, chart: Path = CHART) -> dict[str, Any]:
    """The last object of each kind."""
    return {it["kind"]: it for it in yaml.safe_load_all(run("helm", "template", "shop", chart, "-n", "web", *options)) if it}


def server(objects: dict[str, Any]) -> Any:
    return objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]


def test_lint() -> None:
    run("helm", "lint", "--strict", CHART)
    run("helm", "lint", "--strict", CHART, "-f", EVERYTHING)


def test_the_manifest_is_current() -> None:
    made = run(PACKAGING / "chart", "manifest")
    assert (PACKAGING / "kubernetes.yaml").read_text() == made, "run packaging/chart manifest >packaging/kubernetes.yaml"


def test_a_packed_chart_runs_the_image_of_its_release(tmp_path: Path) -> None:
    subprocess.run([PACKAGING / "chart", "package", "1.2.3-rc1", "example.com/tinykv"], cwd=tmp_path, check=True)
    objects = render("-f", EVERYTHING, chart=tmp_path / "tinykv-1.2.3-rc1.tgz")
    assert server(objects)["image"] == "example.com/tinykv:1.2.3-rc1"
    assert json.loads(objects["ConfigMap"]["data"]["tinykv.json"])["panels"]


def test_it_can_be_a_subchart(tmp_path: Path) -> None:
    shutil.copytree(CHART, tmp_path / "charts/tinykv")
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    assert render("--set", "tinykv.enabled=true,global.any=1", chart=tmp_path)["StatefulSet"]["metadata"]["name"] == "shop-tinykv"


@pytest.mark.parametrize(
    ("values", "directives"),
    [
        ("{kind: queue, memory: 3Gi}", "--maxmemory 1536mb"),
        ("{kind: sessions, mode: placed}", "--appendfsync everysec --maxmemory 512mb --shard-replicas 3 --sharding yes"),
        ("{kind: cache, memory: 1200Mi}", "--maxmemory 800mb --maxmemory-policy allkeys-lru --memory-only yes"),
        ("holdUpgrade: true", "--hold-upgrade yes --maxmemory 512mb"),
        ("config: {maxmemory: 100000000, read-leases: no, timeout: 0, hz: null}", "--maxmemory 100000000 --read-leases no --timeout 0"),
    ],
)
def test_values_become_directives(tmp_path: Path, values: str, directives: str) -> None:
    (tmp_path / "values").write_text(values)
    assert server(render("-f", tmp_path / "values"))["args"][:-2] == directives.split()
    assert "command line: " not in run(os.environ["TINYKV_BIN"], "--backup", "list", *directives.split(), fails=True)


def test_the_server_names_a_wrong_directive_as_the_hook_expects() -> None:
    assert "command line: " in run(os.environ["TINYKV_BIN"], "--backup", "list", "--maxclient", "5", fails=True)


def test_objects_for_other_operators_fit_the_pods() -> None:
    objects = render("-f", EVERYTHING)
    monitor, certificate = objects["ServiceMonitor"]["spec"], objects["Certificate"]["spec"]
    assert monitor["selector"]["matchLabels"] == objects["Service"]["metadata"]["labels"]
    assert monitor["endpoints"][0]["relabelings"][0]["replacement"] == "web/shop-tinykv"
    for rule in objects["PrometheusRule"]["spec"]["groups"][0]["rules"]:
        assert set(re.findall(r"tinykv_\w+([^,}]*)", rule["expr"])) == {'{job="web/shop-tinykv"'} and "}{" not in rule["expr"]
    volumes = objects["StatefulSet"]["spec"]["template"]["spec"]["volumes"]
    assert {"name": "tls", "secret": {"secretName": certificate["secretName"]}} in volumes
    assert {"shop-tinykv.web.svc", "*.shop-tinykv-nodes.web.svc", "kv.example.com"} <= set(certificate["dnsNames"])
    # The empty list of scrapers opens nothing.
    own, clients = objects["NetworkPolicy"]["spec"]["ingress"]
    for peer, kind in zip(own["from"], ["StatefulSet", "Job"], strict=True):
        assert peer["podSelector"]["matchLabels"].items() <= objects[kind]["spec"]["template"]["metadata"]["labels"].items()
    assert clients == {"from": [{"podSelector": {}}], "ports": [{"port": 6380}]}


@pytest.mark.parametrize(
    ("values", "advice"),
    [
        ("architecture=standalone", "architecture"),
        ("auth.enabled=false", "enabled"),
        ("memory=1G", "memory"),
        ("memory=128Mi", "256Mi or more"),
        ("replicas=2", "3 or more"),
        ("fullnameOverride=a.b", "Set fullnameOverride"),
        ("kind=cache,mode=placed", "kind=sessions"),
        ("auth.password=a,auth.existingSecret=b", "only one"),
        ("auth.users.default=+get", "other names"),
        ("auth.users.shop=+get,hooks=false", "hooks=true"),
        ("tls.enabled=true", "tls.existingSecret"),
        ("tls.existingSecret=a", "tls.enabled"),
        ("backup.url=s3://a/b", "backup.credentialsSecret"),
        ("backup.url=backups", "all pods share"),
        ("backup.keySecret=a", "without backup.url"),
        ("metrics.alerts=true", "metrics.serviceMonitor"),
        (r"podLabels.app\.kubernetes\.io/name=a", "Remove it from podLabels"),
        ("config.shard-replicas=3", "mode=placed"),
        ("config.requirepass=a", "values of auth"),
    ],
)
def test_it_refuses(values: str, advice: str) -> None:
    assert advice in run("helm", "template", CHART, "--set", values, fails=True).partition("Error:")[2]
