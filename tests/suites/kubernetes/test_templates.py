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

import argo
from release import PACKAGING, run

CHART = PACKAGING / "helm"
EVERYTHING = Path(__file__).with_name("everything.yaml")


def render_all(*options: str | Path, chart: Path = CHART) -> list[Any]:
    return [it for it in yaml.safe_load_all(run("helm", "template", "shop", chart, "-n", "web", *options)) if it]


def render(*options: str | Path, chart: Path = CHART) -> dict[str, Any]:
    """The last object of each kind."""
    return {it["kind"]: it for it in render_all(*options, chart=chart)}


def containers(objects: list[Any]) -> list[Any]:
    pods = [it["spec"]["template"]["spec"] for it in objects if it["kind"] in ("StatefulSet", "Job")]
    return [it for pod in pods for it in pod.get("initContainers", []) + pod["containers"]]


def server(objects: dict[str, Any]) -> Any:
    return objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]


def test_lint() -> None:
    run("helm", "lint", "--strict", CHART)
    run("helm", "lint", "--strict", CHART, "-f", EVERYTHING)


def test_a_standby_site_joins_the_other_release() -> None:
    values = "site=west,join={east-0.east-nodes.web.svc,east-1.east-nodes.web.svc},auth.existingSecret=east"
    other_site = "networkPolicy.enabled=true,networkPolicy.otherSite[0].ipBlock.cidr=10.0.0.0/16"
    objects = render("--set", values, "--set", other_site)
    args, env = server(objects)["args"], {it["name"]: it.get("value") for it in server(objects)["env"]}
    assert args[args.index("--site") + 1] == "west"
    assert env["TINYKV_JOIN"] == "east-0.east-nodes.web.svc east-1.east-nodes.web.svc"
    assert {"ipBlock": {"cidr": "10.0.0.0/16"}} in objects["NetworkPolicy"]["spec"]["ingress"][0]["from"]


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
    objects = render("--set", "tinykv.enabled=true,global.any=1,global.imageRegistry=mirror.example.com", chart=tmp_path)
    assert objects["StatefulSet"]["metadata"]["name"] == "shop-tinykv"
    assert server(objects)["image"] == "mirror.example.com/tinykv:local"


@pytest.mark.parametrize(
    ("registry", "repository", "expected"),
    [
        ("", "ghcr.io/shop/tinykv", "ghcr.io/shop/tinykv"),
        ("mirror.example.com", "ghcr.io/shop/tinykv", "mirror.example.com/shop/tinykv"),
        ("mirror.example.com/hub/", "shop/tinykv", "mirror.example.com/hub/shop/tinykv"),
        ("mirror:5000", "registry:5000/tinykv", "mirror:5000/tinykv"),
        ("mirror:5000", "localhost/tinykv", "mirror:5000/tinykv"),
    ],
)
def test_the_global_registry_applies_to_every_image(registry: str, repository: str, expected: str) -> None:
    found = containers(render_all("-f", EVERYTHING, "--set", f"global.imageRegistry={registry},image.repository={repository}"))
    # before.sh compares IMAGE with the images of the running pods.
    variables = [variable["value"] for it in found for variable in it["env"] if variable["name"] == "IMAGE"]
    assert [it["image"] for it in found] + variables == [f"{expected}:local"] * 8


@pytest.mark.parametrize(
    ("values", "fits"),
    [
        ("{memory: 16Gi, config: {maxmemory: 8gb}}", True),
        ("{kind: cache, memory: 8583Mi, config: {maxmemory: 7g}}", True),
        ("{memory: 1000Mi, config: {maxmemory: 800mb}}", True),
        ("{memory: 1000Mi, config: {maxmemory: 801MB}}", False),
        ("config: {maxmemory: 0}", True),
        ("config: {maxmemory: 2000000000}", False),
        ("config: {maxmemory: [8gb, 512mb]}", True),
        ("config: {maxmemory: [512mb, 1g]}", False),
    ],
)
def test_maxmemory_must_fit_the_pod(tmp_path: Path, values: str, fits: bool) -> None:
    (tmp_path / "values").write_text(values)
    assert ("does not fit in memory=" not in run("helm", "template", CHART, "-f", tmp_path / "values", fails=not fits)) == fits


@pytest.mark.parametrize(("value", "limit"), [("", None), ("2", 2), ("2.5", 2.5), ("2000m", "2000m")])
def test_the_cpu_limit_applies_to_every_container(value: str, limit: object) -> None:
    found = containers(render_all("-f", EVERYTHING, "--set", f"cpuLimit={value}"))
    assert [it["resources"]["limits"].get("cpu") for it in found] == [limit] * 5


def test_common_labels_change_only_the_labels_of_objects_and_pods() -> None:
    options = ["-f", str(EVERYTHING), "--set", "auth.password=,auth.existingSecret=ours"]
    common = {"owner": "42", "team": "all", "release": "all", "grafana_dashboard": "0"}
    labels = ["--set-json", f"commonLabels={json.dumps(common)}"]
    expected = render_all(*options)
    for it in expected:
        for part in [it, it["spec"]["template"]] if it["kind"] in ("StatefulSet", "Job") else [it]:
            part["metadata"]["labels"] = common | part["metadata"].get("labels", {})
    assert render_all(*options, *labels) == expected
    assert render(*labels)["Secret"]["metadata"]["labels"] == common


def test_source_ranges_apply_to_the_service_for_clients() -> None:
    objects = render_all("--set", "service.type=LoadBalancer,service.loadBalancerSourceRanges={10.0.0.0/8,2001:db8::/32}")
    ranges = {it["metadata"]["name"]: it["spec"].get("loadBalancerSourceRanges") for it in objects if it["kind"] == "Service"}
    assert ranges == {"shop-tinykv": ["10.0.0.0/8", "2001:db8::/32"], "shop-tinykv-nodes": None}


def test_the_recipe_for_kubectl_apply_is_repeatable_and_has_no_hooks() -> None:
    (values,) = re.findall(r"^helm template .* --set (\S+) \| kubectl apply", (PACKAGING.parent / "docs/kubernetes.md").read_text(), re.M)
    objects = render_all("--set", values)
    assert objects == render_all("--set", values) and "helm.sh/hook" not in json.dumps(objects)
    assert [it["spec"]["updateStrategy"] for it in objects if it["kind"] == "StatefulSet"] == [{"type": "OnDelete"}]


def test_a_rendering_that_is_unfit_for_kubectl_apply_says_so() -> None:
    documents = run("helm", "template", CHART).split("\n---\n")
    assert {yaml.safe_load(it)["kind"] for it in documents if "--set hooks=false" in it} == {"StatefulSet", "Job"}
    assert "--set hooks=false" in run("helm", "template", CHART, "--no-hooks")
    assert "--set hooks=false" not in run("helm", "template", CHART, "--set", "hooks=false")


def test_argo_cd_runs_a_job_before_it_waits_for_the_pods() -> None:
    waves = [[it["metadata"]["name"] for it in wave if it["kind"] in ("StatefulSet", "Job")] for wave in argo.waves(render_all())]
    # The empty waves create the account of the Jobs.
    assert waves == [[], ["shop-tinykv-before"], [], ["shop-tinykv", "shop-tinykv-unblock"], [], ["shop-tinykv-after"]]


def test_helm_never_runs_the_job_for_argo_cd() -> None:
    def events(*options: str) -> dict[str, str]:
        return {it["metadata"]["name"]: argo.annotations(it)["helm.sh/hook"] for it in render_all(*options) if it["kind"] == "Job"}

    assert events()["shop-tinykv-unblock"] == "post-upgrade"
    assert events("--is-upgrade").keys() == {"shop-tinykv-before", "shop-tinykv-after"}


@pytest.mark.parametrize(
    ("values", "directives"),
    [
        ("{kind: queue, memory: 3Gi}", "--maxmemory 1536mb"),
        ("{kind: sessions, mode: placed}", "--appendfsync everysec --maxmemory 512mb --shard-replicas 3 --sharding yes"),
        ("{kind: cache, memory: 1200Mi}", "--maxmemory 800mb --maxmemory-policy allkeys-lru --memory-only yes"),
        (
            "{kind: cache, mode: placed, memory: 1200Mi}",
            "--maxmemory 800mb --maxmemory-policy allkeys-lru --memory-only yes --shard-replicas 3 --sharding yes",
        ),
        ("holdUpgrade: true", "--hold-upgrade yes --maxmemory 512mb"),
        ("config: {maxmemory: 100000000, read-leases: no, timeout: 0, hz: null}", "--maxmemory 100000000 --read-leases no --timeout 0"),
    ],
)
def test_values_become_directives(tmp_path: Path, values: str, directives: str) -> None:
    (tmp_path / "values").write_text(values)
    assert server(render("-f", tmp_path / "values"))["args"][:-2] == directives.split()
    assert "command line: " not in run(os.environ["TINYKV_BIN"], "--backup", "list", *directives.split(), fails=True)


def test_dollar_signs_survive_the_expansion_by_kubernetes(tmp_path: Path) -> None:
    values = "{config: {masterauth: 'pa$$word$(NAMESPACE)$'}, backup: {url: 's3://a/$$b', role: instance}}"
    (tmp_path / "values").write_text(values)
    found = {it["name"]: it.get("args", []) for it in containers(render_all("-f", tmp_path / "values"))}
    for name in ("tinykv", "before"):
        assert "pa$$$$word$$(NAMESPACE)$$" in found[name]
    assert "--backup-url=s3://a/$$$$b" in found["tinykv"]


@pytest.mark.parametrize(("options", "value"), [([], "yes"), (["--set=encryptNodes=new"], "yes"), (["--set=encryptNodes=false"], "no")])
def test_links_are_encrypted_by_default(options: list[str], value: str) -> None:
    assert {"name": "TINYKV_CLUSTER_ENCRYPTION", "value": value} in server(render(*options))["env"]


def test_the_server_names_a_wrong_directive_as_the_hook_expects() -> None:
    assert "command line: " in run(os.environ["TINYKV_BIN"], "--backup", "list", "--maxclient", "5", fails=True)


@pytest.mark.parametrize(
    ("values", "name"),
    [
        ("tls.enabled=true", "shop-tinykv.web.svc"),
        ("config.metrics-tls=yes,metrics.serverName=kv.example.com", "kv.example.com"),
        ("config.metrics-tls=no", None),
        ("config.metrics-tls=false", None),
    ],
)
def test_prometheus_uses_https_if_the_server_does(values: str, name: str | None) -> None:
    objects = render("-f", EVERYTHING, "--set", values)
    [endpoint] = objects["ServiceMonitor"]["spec"]["endpoints"]
    assert endpoint.get("scheme") == (name and "https")
    if name:
        secret = {"name": objects["Certificate"]["spec"]["secretName"], "key": "ca.crt"}
        assert endpoint["tlsConfig"] == {"ca": {"secret": secret}, "serverName": name}


def test_prometheus_uses_http_without_tls() -> None:
    assert "scheme" not in render("--set", "metrics.serviceMonitor=true")["ServiceMonitor"]["spec"]["endpoints"][0]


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
        ("config.maxmemory=8gb", "Lower or remove config.maxmemory, or set memory=16384Mi"),
        ("cpuLimit=0.2", "at least the value of cpu"),
        ("cpu=10m,cpuLimit=20m", "at least 50m"),
        ("cpuLimit=two", "cpuLimit"),
        ("service.loadBalancerSourceRanges={10.0.0.0/8}", "service.type=LoadBalancer"),
        ("service.type=LoadBalancer,service.loadBalancerSourceRanges={10.0.0.1}", "loadBalancerSourceRanges"),
        (r"commonLabels.app\.kubernetes\.io/name=a", "Remove it from commonLabels"),
        ("commonLabels.tinykv/tls=only", "Remove it from commonLabels"),
        ("commonLabels.manager=a", "Remove it from commonLabels"),
        ("replicas=2", "3 or more"),
        ("fullnameOverride=a.b", "Set fullnameOverride"),
        ("kind=cache,backup.url=s3://bucket", "kind=sessions"),
        ("auth.password=a,auth.existingSecret=b", "only one"),
        ("auth.users.default=+get", "other names"),
        ("auth.users.shop=+get,hooks=false", "hooks=true"),
        ("tls.enabled=true", "tls.existingSecret"),
        ("tls.existingSecret=a", "tls.enabled"),
        ("config.metrics-tls=yes", "Set tls.enabled"),
        ("backup.url=s3://a/b", "backup.credentialsSecret"),
        ("backup.url=backups", "all pods share"),
        ("backup.keySecret=a", "without backup.url"),
        ("metrics.alerts=true", "metrics.serviceMonitor"),
        (r"podLabels.app\.kubernetes\.io/name=a", "Remove it from podLabels"),
        ("config.shard-replicas=3", "mode=placed"),
        ("config.requirepass=a", "values of auth"),
        ("config.site=a", "values join and site"),
        ("join={a.svc}", "With join, set site"),
        ("fullnameOverride=a,site=b,auth.existingSecret=a,join={a-0.a-nodes}", "different names"),
    ],
)
def test_it_refuses(values: str, advice: str) -> None:
    assert advice in run("helm", "template", CHART, "--set", values, fails=True).partition("Error:")[2]
