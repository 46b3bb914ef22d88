"""Reads compose.yaml and kubernetes.yaml, and makes the containers that they describe."""

import os
import re
import signal
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import redis
import yaml

from api import Api
from engine import Container, Engine

PACKAGING = Path(__file__).resolve().parents[3] / "packaging"
PASSWORD = "a \"quoted\" \\n & $pass 'word' #é"
SECRET = "the secret of the nodes"


def ask(container: Container, *command: str | int, password: str | None = PASSWORD) -> Any:
    """The reply or the error, from one attempt."""
    connection = redis.Connection(host=container.address, password=password, socket_timeout=20, decode_responses=True, protocol=2)
    try:
        connection.send_command(*command)
        return connection.read_response()
    except redis.RedisError as error:
        return error
    finally:
        connection.disconnect()


class Deployment(ABC):
    def __init__(self, engine: Engine) -> None:
        self.engine = engine

    @abstractmethod
    def containers(self) -> list[Container]: ...

    @abstractmethod
    def is_ready(self, container: Container) -> bool: ...

    def stop(self, container: Container) -> None:
        assert self.engine.stop(container) == 0


class Compose(Deployment):
    services = yaml.safe_load((PACKAGING / "compose.yaml").read_text())["services"]

    def containers(self) -> list[Container]:
        dotenv = {"TINYKV_PASSWORD": PASSWORD, "TINYKV_CLUSTER_SECRET": SECRET}
        containers = []
        for name, service in self.services.items():
            assert service["hostname"] == name
            assert (PACKAGING / service["build"]["context"] / service["build"]["dockerfile"]).exists()
            environment = {key: re.sub(r"\$\{(\w+):\?.*}", lambda it: dotenv[it[1]], text) for key, text in service["environment"].items()}
            mounts = {path: self.engine.volume(volume) for volume, path in (line.split(":") for line in service["volumes"])}
            containers.append(Container(name, service.get("command", []), environment, mounts, restarts="restart" in service))
        return containers

    def is_ready(self, container: Container) -> bool:
        return container.execute(self.services[container.name]["healthcheck"]["test"][1:])


class Kubernetes(Deployment):
    NAMESPACE = "shop"

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        documents = {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all((PACKAGING / "kubernetes.yaml").read_text())}
        specs = {key: document["spec"] for key, document in documents.items() if "spec" in document}
        self.set = specs["StatefulSet", "tinykv"]
        self.pod = self.set["template"]["spec"]
        [self.spec] = self.pod["containers"]
        self.ports = {port["name"]: port["containerPort"] for port in self.spec["ports"]}
        for spec in specs.values():
            assert spec["selector"].get("matchLabels", spec["selector"]) == self.set["template"]["metadata"]["labels"]
            assert all(self.ports[port["targetPort"]] == port["port"] for port in spec.get("ports", []))
        # The engine takes both for granted.
        assert specs["Service", self.set["serviceName"]]["publishNotReadyAddresses"]
        assert self.set["podManagementPolicy"] == "Parallel"
        # Only the disruption budget stops one pod at a time, and only a required rule keeps pods apart after a drain.
        assert self.set["updateStrategy"]["type"] == "OnDelete" and specs["PodDisruptionBudget", "tinykv"]["maxUnavailable"] == 1
        assert specs["PodDisruptionBudget", "tinykv"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow"
        # Karpenter ignores the budget if this does not fit into its limit for a drain.
        assert self.pod["terminationGracePeriodSeconds"] <= 600
        [apart] = self.pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        assert apart == {"topologyKey": "kubernetes.io/hostname", "labelSelector": self.set["selector"]}
        account, binding = self.pod["serviceAccountName"], documents["RoleBinding", "tinykv"]
        assert ("ServiceAccount", account) in documents and binding["subjects"] == [{"kind": "ServiceAccount", "name": account}]
        rules = documents["Role", binding["roleRef"]["name"]]["rules"]
        self.api = engine.cleanup.enter_context(closing(Api(engine.folder / "api", self.NAMESPACE, rules, self.set)))

    def volume(self, name: str, pod: str) -> Path:
        path = self.engine.folder / f"{name}-{pod}"
        if path.exists():
            return path
        path.mkdir()
        if any(volume["name"] == name and "secret" in volume for volume in self.pod["volumes"]):
            (path / "password").write_text(PASSWORD)
            (path / "cluster-secret").write_text(SECRET)
        else:
            assert any(claim["metadata"]["name"] == name for claim in self.set["volumeClaimTemplates"])
            (path / "lost+found").mkdir(0o700)
            os.chown(path, 0, self.pod["securityContext"]["fsGroup"])
            path.chmod(0o2775)
        return path

    def containers(self) -> list[Container]:
        environment = self.api.variables()
        for variable in self.spec["env"]:
            text = variable.get("value") or {"metadata.namespace": self.NAMESPACE}[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            environment[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda it: environment[it[1]], text)
        user = "{runAsUser}:{runAsGroup}".format(**self.pod["securityContext"])
        containers = []
        for pod in (f"tinykv-{ordinal}" for ordinal in range(self.set["replicas"])):
            mounts = {mount["mountPath"]: self.volume(mount["name"], pod) for mount in self.spec["volumeMounts"]}
            if self.pod.get("automountServiceAccountToken", True):
                # /var/run is a link to /run.
                mounts["/run/secrets/kubernetes.io/serviceaccount"] = self.api.account
            name = f"{pod}.{self.set['serviceName']}.{self.NAMESPACE}.svc"
            containers.append(Container(name, self.spec["args"], environment, mounts, user, restarts=True))
        return containers

    def is_ready(self, container: Container) -> bool:
        return all(self.probe(container, **self.spec[f"{kind}Probe"]["httpGet"]) for kind in ("startup", "liveness", "readiness"))

    def probe(self, container: Container, path: str, port: str) -> bool:
        with closing(HTTPConnection(container.address, self.ports[port], timeout=2)) as connection:
            try:
                connection.request("GET", path)
                return connection.getresponse().status == 200
            except OSError:
                return False

    def stop(self, container: Container) -> None:
        assert container.execute(self.spec["lifecycle"]["preStop"]["exec"]["command"])
        super().stop(container)

    def delete(self, pods: list[Container]) -> None:
        """Begins to stop the pods, all at once. Their containers are not restarted, and keep their names until they end."""

        def terminate(pod: Container) -> None:
            pod.restarts = False
            assert pod.execute(self.spec["lifecycle"]["preStop"]["exec"]["command"])
            os.kill(pod.pid, signal.SIGTERM)

        with ThreadPoolExecutor(len(pods) or 1) as pool:
            list(pool.map(terminate, pods))


class FixedKubernetes(Kubernetes):
    """A manifest that does not scale: without TINYKV_STATEFULSET, and without a token."""

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.pod["automountServiceAccountToken"] = False
        self.spec["env"] = [variable for variable in self.spec["env"] if variable["name"] != "TINYKV_STATEFULSET"]
