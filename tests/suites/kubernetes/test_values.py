"""The values that need more than a directive: TLS, users, backups, a cache and a single node."""

import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

import pytest
import redis
import yaml

from load import checked_load
from release import PACKAGING, Release, run, until

# This process, as pods reach it.
HUB = "10.0.0.1"


@pytest.fixture
def bucket() -> Iterator[str]:
    """The endpoint of moto's imitation of S3, with the bucket `backups`."""
    with subprocess.Popen([sys.executable, "-m", "moto.server", "--host", HUB, "--port", "9000"], stderr=subprocess.DEVNULL) as server:
        try:
            until("moto listens", lambda: socket.socket().connect_ex((HUB, 9000)) == 0)
            connection = HTTPConnection(HUB, 9000)
            connection.request("PUT", "/backups")
            assert connection.getresponse().status == 200
            yield f"http://{HUB}:9000"
        finally:
            server.kill()


def make_certificates(release: Release, folder: Path) -> dict[str, str]:
    """Puts them into the Secret `certificates`, and returns the options of a client."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    run(*f"{new} -keyout {folder}/ca.key -out {folder}/ca.crt -subj /CN=authority -addext keyUsage=keyCertSign".split())
    new += f" -CA {folder}/ca.crt -CAkey {folder}/ca.key -addext basicConstraints=CA:FALSE"
    new += f" -addext subjectAltName=DNS:tinykv.{release.namespace}.svc -addext extendedKeyUsage=serverAuth,clientAuth"
    run(*f"{new} -keyout {folder}/tls.key -out {folder}/tls.crt -subj /CN=node".split())
    release.make_secret("certificates", {name: (folder / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")})
    return {"ssl_ca_certs": f"{folder}/ca.crt", "ssl_certfile": f"{folder}/tls.crt", "ssl_keyfile": f"{folder}/tls.key"}


def test_a_cache_changes_to_tls_and_keeps_its_keys(release: Release, tmp_path: Path) -> None:
    client = make_certificates(release, tmp_path)
    tls = {"enabled": True, "existingSecret": "certificates", "authClients": True}
    release.install(kind="cache", memory="300Mi", replicas=4, networkPolicy={"enabled": True}, metrics={"dashboard": True})
    assert release.config("maxmemory") == [str(80 << 20)] * 4
    with checked_load(release):
        release.refuses("tls.only=false", tls=tls)
        release.upgrade(tls=tls | {"only": False})
    release.tls = client
    with checked_load(release):
        release.upgrade(tls=tls)
        until("no initial member leads", lambda: release.ask("RAFT.TRANSFER_LEADER", release.info("raft_node_id")[3]) == "OK")
        release.lose_volume(1)
        release.upgrade(replicas=3)
        release.await_nodes(3)
    assert release.config("port") == ["0"] * 3 and release.config("tls-cluster") == ["yes"] * 3
    assert release.info("memory_only") == ["1"] * 3
    release.tls = {"ssl_ca_certs": client["ssl_ca_certs"]}
    assert isinstance(release.ask("PING"), redis.ConnectionError)


def test_a_placed_cache_grows_and_keeps_its_keys(release: Release) -> None:
    release.install(kind="cache", mode="placed", memory="300Mi", config={"regions-per-node": 1})
    with checked_load(release):
        release.upgrade(replicas=4)
        release.await_nodes(4)
        until("the new node has its share", lambda: release.info("raft_sharding") == ["balanced"] * 4)
        release.lose_volume(1)
    assert release.info("memory_only") == ["1"] * 4 and release.info("memory_only_resets") == ["0"] * 4


def test_users_and_a_new_password_with_tls_and_shards(release: Release, tmp_path: Path) -> None:
    release.tls = {"ssl_ca_certs": make_certificates(release, tmp_path)["ssl_ca_certs"]}
    users = {"shop": "~shop:* +@all (~$$* +get)", "old": "+ping"}
    release.install(auth={"users": users}, tls={"enabled": True, "existingSecret": "certificates"}, mode="sharded", replicas=4)
    shop = {"username": "shop", "password": release.secret("user-shop")}
    assert release.ask("SET", "shop:open", "yes", **shop) == "OK" and release.ask("GET", "$$", **shop) is None
    assert "No permissions" in str(release.ask("GET", "$", **shop))
    assert release.ask("ACL", "SETUSER", "manual") == "OK"
    auth = {"password": "a \"quoted\" \\n & $pass 'word' #é", "users": {"shop": "~shop:* +get", "new": "+ping"}}
    release.refuses("an upgrade of its own", auth=auth, replicas=5)
    release.upgrade(auth=auth)
    assert sorted(release.ask("ACL", "USERS", password=auth["password"])) == ["default", "manual", "new", "shop"]
    assert release.ask("PING", username="new", password=release.secret("user-new")) == "PONG"
    assert release.ask("GET", "shop:open", **shop) == "yes" and "no permissions" in str(release.ask("DEL", "shop:open", **shop))
    assert release.info("raft_sharding") == ["balanced"] * 4


def test_kubectl_apply_and_the_scripts_change_a_cluster_that_serves_only_tls(release: Release, tmp_path: Path) -> None:
    def apply(**values: object) -> None:
        options = ("-f", "-", "--set", "hooks=false,auth.existingSecret=tinykv")
        rendered = release.helm("template", PACKAGING / "helm", *options, stdin=json.dumps(release.values | values))
        release.kubectl("apply -f -", stdin=rendered)
        run(PACKAGING / "kubernetes-upgrade", "-n", release.namespace)

    release.tls = make_certificates(release, tmp_path)
    release.make_secret("tinykv", {"password": "the password", "cluster-secret": "the secret of the nodes"})
    release.values["tls"] = {"enabled": True, "existingSecret": "certificates", "authClients": True}
    apply(replicas=4)
    release.await_nodes(4)
    with checked_load(release):
        assert "RAFT.NODE REMOVE" in run(PACKAGING / "kubernetes-scale", "3", "-n", release.namespace)
        release.await_nodes(3)
        apply(config={"maxclients": 77})
    assert release.config("maxclients") == ["77"] * 3 and release.config("port") == ["0"] * 3


def test_a_single_node_is_restored_from_a_bucket_and_moves_into_three(release: Release, bucket: str) -> None:
    release.make_secret("s3", {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key"})
    release.make_secret("key", {"backup.key": "12" * 32})
    access = {"endpoint": bucket, "region": "us-east-1", "credentialsSecret": "s3", "keySecret": "key"}
    release.install(replicas=1)
    assert release.ask("SET", "greeting", "hello") == "OK"
    release.refuses("A single node cannot grow", replicas=3)
    release.upgrade(backup=access | {"url": "s3://backups/shop"})
    until("it has a backup", lambda: release.info("backup_status") == ["ok"])

    release.make_secret("source", {"tinykv.conf": f"masterauth {release.secret('password')}"})
    three = Release(release.namespace, "tinykv-three")
    one_machine = {"spread": {"machines": False}, "nodeSelector": {"kubernetes.io/hostname": "machine-1"}}
    three.install(backup=access, config={"restore": "s3://backups/shop"}, configSecret="source", **one_machine)
    assert three.ask("GET", "greeting") == "hello"

    assert release.ask("APPEND", "greeting", "!") == 6
    assert three.ask("REPLICAOF", "tinykv", 6379) == "OK"
    until("the copy runs", lambda: "up" in three.info("master_link_status"))
    assert three.ask("RAFT.SWITCH", "SKIP-USERS") == "OK"
    assert three.ask("APPEND", "greeting", "!") == 7


def test_the_api_accepts_the_objects_of_all_values(release: Release) -> None:
    objects = yaml.safe_load_all(release.helm("template", PACKAGING / "helm", "-f", Path(__file__).with_name("everything.yaml")))
    built_in = [it for it in objects if it["kind"] not in ("Certificate", "ServiceMonitor", "PrometheusRule")]
    release.kubectl("create --dry-run=server --validate=strict --warnings-as-errors -f -", stdin=yaml.safe_dump_all(built_in))
