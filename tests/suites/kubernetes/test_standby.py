"""A second release as the standby site of the first."""

import json

from release import PACKAGING, Release, until


def join(primary: Release, site: str) -> Release:
    standby = Release(primary.namespace, f"tinykv-{site}")
    hosts = [f"{primary.name}-{ordinal}.{primary.name}-nodes.{primary.namespace}.svc" for ordinal in range(3)]
    standby.values |= {"site": site, "join": hosts, "auth": {"existingSecret": "tinykv"}, "memory": "256Mi", "cpu": "50m"}
    standby.secret = primary.secret  # type: ignore[method-assign]
    standby.helm("install", PACKAGING / "helm", "--wait", "-f", "-", stdin=json.dumps(standby.values))
    until("the standby site is ready", lambda: standby.info("standby_status") == ["ok"] * 3)
    return standby


def test_a_standby_site_takes_over_and_gets_a_standby_site_of_its_own(release: Release) -> None:
    release.install(site="east", memory="256Mi", cpu="50m")
    west = join(release, "west")
    assert release.ask("SET", "greeting", "hello") == "OK"
    assert release.info("raft_num_voting_nodes") == ["3"] * 3
    until("the standby site has the key", lambda: west.ask("GET", "greeting") == "hello")

    release.helm("uninstall", "--wait")
    until("the primary site is gone", lambda: not release.pods())
    until("the promotion", lambda: str(west.ask("RAFT.RECOVER", "LOSE-WRITES", "SECRET", west.secret("cluster-secret"))).startswith("OK"))
    west.await_nodes(3)
    assert west.ask("GET", "greeting") == "hello"

    north = join(west, "north")
    assert north.ask("RAFT.SWITCH") == "OK"
    until("the sites are exchanged", lambda: west.info("raft_primary_site") == ["north"] * 3)
