"""helm upgrade alone changes a cluster while a client writes, or refuses."""

import os
import re
import secrets

import pytest

import argo
from load import checked_load
from release import CACHED, PACKAGING, Release, until


def make_copying_slow(release: Release) -> None:
    password = release.secret("password")
    assert all(release.ask("SET", number, secrets.token_hex(100_000), password=password) == "OK" for number in range(100))
    release.ask_all("CONFIG", "SET", "snapshot-max-bytes-per-second", 10_000)


@pytest.mark.parametrize("release", [CACHED], indirect=True)
def test_no_values_and_the_usual_dns(release: Release) -> None:
    release.install()
    assert len({pod["spec"]["nodeName"] for pod in release.pods()}) == 3
    with checked_load(release):
        release.upgrade(config={"maxclients": 77})
    assert release.config("maxclients") == ["77"] * 3


def test_settings_a_rollback_a_restart_and_a_second_install(release: Release) -> None:
    release.install()
    secret, ids = release.get("secret/tinykv")["data"], release.info("raft_node_id")
    assert release.kubectl("exec tinykv-0 -- tinykv-cli SET greeting hello") == "OK\n"
    with checked_load(release):
        release.refuses("--maxclient:", config={"maxclient": 5})
        release.refuses("never leave", replicas=1)
        release.refuses("evict-stored-data", kind="cache")
        release.upgrade("--wait", memory="2Gi", kind="sessions", config={"client-output-buffer-limit": ["pubsub 1mb 1mb 7"]})
        assert release.config("maxmemory") == [str(1 << 30)] * 3 and release.config("appendfsync") == ["everysec"] * 3
        release.helm("rollback", "1")
        assert release.config("maxmemory") == [str(512 << 20)] * 3
        uids = release.uids()
        release.kubectl("rollout restart statefulset/tinykv")
        release.kubectl("rollout status statefulset/tinykv")
        assert set(release.uids()).isdisjoint(uids)
    release.helm("uninstall", "--wait", "--cascade=foreground")
    release.install()
    assert release.get("secret/tinykv")["data"] == secret and release.info("raft_node_id") == ids
    assert release.ask("GET", "greeting") == "hello"


def test_helm_3_changes_the_image_and_stops_at_a_pod_that_crashes(release: Release) -> None:
    release.program = os.environ["HELM3"]
    release.install(image={"tag": "released"})
    old, uids = release.info("tinykv_version")[0], release.uids()
    with checked_load(release):
        assert "tinykv-2 crashes" in release.failed_upgrade(image={"tag": "local"}, config={"logfile": "/missing/log"})
        release.helm("rollback", "1")
        assert release.uids()[:2] == uids[:2]
        release.upgrade(image={"tag": "local"})
        assert [pod["spec"]["containers"][0]["image"] for pod in release.pods()] == ["tinykv:local"] * 3
        if release.info("tinykv_version")[0].split(".")[:2] != old.split(".")[:2]:
            assert "Keep the newer image" in release.helm("rollback", "1", fails=True)


def test_a_held_upgrade_is_rolled_back_and_a_finalized_one_is_not(release: Release) -> None:
    release.install(image={"tag": "released"})
    old = release.info("tinykv_version")
    with checked_load(release):
        release.upgrade(image={"tag": "local"}, holdUpgrade=True)
        assert release.info("raft_rollback_release") == old
        release.upgrade(image={"tag": "released"}, holdUpgrade=False)
        assert release.info("tinykv_version") == old
        release.upgrade(image={"tag": "local"})
        until("the level rises", lambda: release.info("raft_rollback_release") == ["none"] * 3)
        release.refuses("Keep the newer image", image={"tag": "released"})


def test_an_upgrade_mends_pods_that_all_crash(release: Release) -> None:
    release.helm("install", PACKAGING / "helm", "--set", "config.logfile=/missing/log")
    until("they crash", lambda: release.kubectl("get pods").count(" ago)") == 3)
    release.upgrade("--wait", config={"cluster-enabled": True}, mode="sharded", auth={"users": {"shop": "+ping"}})
    release.await_nodes(3)


def test_corrected_values_reach_a_crashing_pod_in_the_order_of_argo_cd(release: Release) -> None:
    release.make_secret("tinykv", {"password": "the password", "cluster-secret": "the secret of the nodes"})
    release.values["auth"] = {"existingSecret": "tinykv"}
    assert argo.sync(release) == []
    release.await_nodes(3)
    uids = release.uids()
    with checked_load(release):
        assert argo.sync(release, config={"logfile": "/missing/log"}) == ["Job/tinykv-after"]
        assert release.uids()[:2] == uids[:2]
        assert argo.sync(release, config={"maxclients": 77}) == []
    assert release.config("maxclients") == ["77"] * 3
    # It has left the ready pods to the last Job.
    assert set(re.findall(r"tinykv-\d", release.kubectl("logs job/tinykv-unblock"))) == {"tinykv-2"}


def test_a_drain_a_lost_volume_and_larger_volumes(release: Release) -> None:
    release.install()
    machines, uids = [pod["spec"]["nodeName"] for pod in release.pods()], release.uids()
    with checked_load(release):
        # Its volume is on that machine, so the pod stays away. Neither a drain nor an upgrade stops a second one.
        release.kubectl(f"drain {machines[0]}")
        assert "disruption budget" in release.kubectl(f"drain {machines[1]} --timeout 6s", fails=True)
        assert "tinykv-2 waits for the others" in release.failed_upgrade("--timeout=30s", config={"maxclients": 77})
        # The Job does not go on behind Helm's back.
        release.kubectl("wait --for condition=Failed job/tinykv-after --timeout 2m")
        assert release.uids()[1:] == uids[1:]
        release.kubectl("uncordon", *machines)
        release.upgrade(config={"maxclients": 77})
        assert release.config("maxclients") == ["77"] * 3
        release.lose_volume(0)

        release.refuses("Grow a volume", persistence={"size": "20Gi"})
        uids = release.uids()
        for claim in release.kubectl("get pvc -l app.kubernetes.io/name=tinykv -o name").split():
            release.kubectl(f"patch {claim} -p", '{"spec": {"resources": {"requests": {"storage": "20Gi"}}}}')
        release.kubectl("delete statefulset tinykv --cascade=orphan")
        release.upgrade(persistence={"size": "20Gi"})
        claims = release.get("pvc")["items"] + release.get("statefulset/tinykv")["spec"]["volumeClaimTemplates"]
        assert [it["spec"]["resources"]["requests"]["storage"] for it in claims] == ["20Gi"] * 4
        assert release.uids() == uids


def test_it_grows_to_five_placed_nodes_in_zones_and_shrinks(release: Release) -> None:
    release.install(spread={"zones": True}, config={"regions-per-node": 2})
    with checked_load(release):
        release.upgrade(mode="placed", replicas=5)
        release.await_nodes(5)
        ids = release.info("raft_node_id")
        zones = dict(zip(ids, release.config("zone"), strict=True))
        regions = re.findall(r"is on nodes (\d+), (\d+), (\d+)", str(release.ask("RAFT.SHARD", "STATUS", "TEXT")))
        assert [sorted(zones[node] for node in nodes) for nodes in regions] == [list("abc")] * 10
        assert sorted(zones.values()) == list("aabbc") and release.info("raft_shard_replicas") == ["3"] * 5
        release.refuses("set mode=placed", mode="unsharded")
        release.lose_volume(3)

        # A removal that takes longer than Helm waits stops no pod, and the next upgrade finishes it.
        uids = release.uids()
        make_copying_slow(release)
        assert "UNCERTAIN" in release.failed_upgrade("--timeout=60s", replicas=3)
        assert release.uids() == uids
        release.ask_all("CONFIG", "SET", "snapshot-max-bytes-per-second", 0)
        release.upgrade(replicas=3)
        release.await_nodes(3)
        # Onto the volume of a removed node.
        release.upgrade(replicas=4)
        release.await_nodes(4)
    assert release.uids()[:3] == uids[:3] and release.ask("EXISTS", *range(100)) == 100


def test_placed_pods_leave_by_themselves_despite_a_change_of_mind_or_one_that_is_down(release: Release) -> None:
    release.install(mode="placed", replicas=5, config={"regions-per-node": 2})
    ids = release.info("raft_node_id")
    with checked_load(release):
        make_copying_slow(release)
        release.kubectl("scale statefulset tinykv --replicas 3")
        until("a removal takes long", lambda: "UNCERTAIN" in release.kubectl("logs tinykv-3"))
        release.kubectl("scale statefulset tinykv --replicas 5")
        release.ask_all("CONFIG", "SET", "snapshot-max-bytes-per-second", 0)
        release.await_nodes(5)
        assert [it for it in release.info("raft_node_id") if it in ids] == ids[:3]
        release.kubectl("drain", release.pods()[3]["spec"]["nodeName"])
        release.kubectl("scale statefulset tinykv --replicas 3")
        release.await_nodes(3)
