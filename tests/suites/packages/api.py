"""Stands in for the Kubernetes API. It tells the scale of the StatefulSet over TLS, if the manifest's Role allows that."""

import json
import re
import secrets
import ssl
import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

from engine import HUB


class Handler(BaseHTTPRequestHandler):
    server: "Api"

    def do_GET(self) -> None:
        if self.server.is_down:
            return
        status, body = self.server.answer(self.path, self.headers["Authorization"])
        self.server.readers.add(self.client_address[0])
        self.send_response(status)
        text = json.dumps(body, indent=2).encode()
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_: object) -> None:
        pass


class Api(ThreadingHTTPServer):
    def __init__(self, folder: Path, namespace: str, rules: list[dict[str, list[str]]], spec: dict[str, Any]) -> None:
        super().__init__((HUB, 0), Handler)
        self.namespace, self.rules, self.spec = namespace, rules, spec
        # While it is down, it closes connections without an answer.
        self.is_down = False
        # The addresses that it has answered.
        self.readers: set[str] = set()
        self.token = secrets.token_hex()
        # The files that a pod gets.
        self.account = folder / "account"
        self.account.mkdir(parents=True)
        (self.account / "token").write_text(self.token)
        (self.account / "namespace").write_text(namespace)
        certificate, key = self.account / "ca.crt", folder / "key"
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=api -addext subjectAltName=IP:{HUB}"
        subprocess.run([*command.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        Thread(target=self.serve_forever).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def variables(self) -> dict[str, str]:
        return {"KUBERNETES_SERVICE_HOST": HUB, "KUBERNETES_SERVICE_PORT": str(self.server_port)}

    def answer(self, path: str, authorization: str) -> tuple[int, dict[str, Any]]:
        if authorization != f"Bearer {self.token}":
            return 401, {"kind": "Status"}
        asked = re.fullmatch(rf"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/(\w+)/scale", path)
        needed = {"apiGroups": "apps", "resources": "statefulsets/scale", "resourceNames": asked and asked[1], "verbs": "get"}
        if not any(all(value in rule[key] for key, value in needed.items()) for rule in self.rules):
            return 403, {"kind": "Status"}
        # The real API leaves out a zero too. The status counts the pods that exist, and must not be read.
        replicas = self.spec["replicas"]
        return 200, {"kind": "Scale", "spec": {"replicas": replicas} if replicas else {}, "status": {"replicas": 4}}
