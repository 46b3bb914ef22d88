"""An imitation of a sync by Argo CD 3, written from its manual and the source of its sync engine. Argo CD itself does not run.

It keeps the rules that the chart relies on:

- The chart is rendered by `helm template`, so always as an installation.
- An object's own phases take precedence over those that its Helm hooks map to. An object that is no hook belongs to the phase Sync.
- Objects are applied by phase, then by wave, then by kind. Jobs come after StatefulSets.
- The next wave starts when the Jobs of this wave have ended and its StatefulSets are healthy. A failed Job ends the sync only then.
"""

import json
from typing import Any

import yaml

from release import PACKAGING, Release, until

PHASES = ["PreSync", "Sync", "PostSync"]
PHASE_OF_HELM_HOOK = {"pre-install": "PreSync", "pre-upgrade": "PreSync", "post-install": "PostSync", "post-upgrade": "PostSync"}


def annotations(item: Any) -> dict[str, str]:
    return item["metadata"].get("annotations", {})


def phases(item: Any) -> set[str]:
    if own := annotations(item).get("argocd.argoproj.io/hook"):
        return set(own.split(","))
    if events := annotations(item).get("helm.sh/hook"):
        return {PHASE_OF_HELM_HOOK[event] for event in events.split(",") if event in PHASE_OF_HELM_HOOK}
    return {"Sync"}


def waves(objects: list[Any]) -> list[list[Any]]:
    """In the order of a sync. Helm has already sorted the objects by kind, with the hooks last."""
    found: dict[tuple[int, int], list[Any]] = {}
    for item in objects:
        for phase in phases(item):
            found.setdefault((PHASES.index(phase), int(annotations(item).get("helm.sh/hook-weight", 0))), []).append(item)
    return [found[key] for key in sorted(found)]


def outcome(live: Any) -> str:
    """Complete or Failed; empty while the sync waits for the object."""
    status = live["status"]
    if live["kind"] == "Job":
        return next((it["type"] for it in status.get("conditions", []) if it["type"] in ("Complete", "Failed")), "")
    is_observed = status.get("observedGeneration") == live["metadata"]["generation"]
    return "Complete" if is_observed and status.get("readyReplicas", 0) >= live["spec"]["replicas"] else ""


def await_outcome(release: Release, name: str) -> str:
    until(f"{name} is healthy or has failed", lambda: outcome(release.get(name)))
    return outcome(release.get(name))


def sync(release: Release, **values: Any) -> list[str]:
    """Returns the Jobs that have failed."""
    rendered = release.helm("template", PACKAGING / "helm", "-f", "-", stdin=json.dumps(release.values | values))
    for wave in waves([it for it in yaml.safe_load_all(rendered) if it]):
        if hooks := [it for it in wave if "helm.sh/hook" in annotations(it)]:
            release.kubectl("delete --ignore-not-found -f -", stdin=yaml.safe_dump_all(hooks))
        release.kubectl("apply -f -", stdin=yaml.safe_dump_all(wave))
        names = [f"{it['kind']}/{it['metadata']['name']}" for it in wave if it["kind"] in ("StatefulSet", "Job")]
        if failed := [name for name in names if await_outcome(release, name) == "Failed"]:
            return failed
    return []
