"""Prometheus with the manual's dashboard and alerts, and redis_exporter."""

import json
import re
import subprocess
from functools import partial
from pathlib import Path
from urllib.parse import quote

from nodes import Node, get, until

MANUAL = Path(__file__).parents[3] / "docs" / "monitoring"

# These names are released, and stay as they are.
RELEASED = re.compile(r"tinykv_(transport_|clock_ahead|checkpoint_seconds|raft_messages_dropped)")


def has_figures(port: int, query: str) -> bool:
    status, text = get(port, "/api/v1/query?query=" + quote(query))
    assert status in (200, 503), f"{query}: {text}"
    return status == 200 and any(series["value"][1] != "NaN" for series in json.loads(text)["data"]["result"])


def check_prometheus(port: int, node: Node) -> None:
    lines = get(node.http_port, "/metrics")[1].splitlines(keepends=True)
    newer = "".join(line for line in lines if not RELEASED.search(line))
    subprocess.run(["promtool", "check", "metrics"], input=newer, text=True, check=True)
    panels = json.loads((MANUAL / "dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    alerts = (MANUAL / "alerts.yml").read_text()
    # Without its threshold, the query of an alert has figures in a healthy cluster too.
    watched = re.findall(r"expr: (.*) [<>=]+ [\d.]+\n", alerts)
    assert len(watched) == alerts.count("- alert:")
    for query in queries + watched:
        query = query.replace("$job", "tinykv").replace("$__rate_interval", "1m")
        until(query, partial(has_figures, port, query))
    print(f"{len(queries)} queries of the dashboard and {len(watched)} of alerts have figures")


def await_alert(port: int, name: str) -> None:
    until(name, partial(has_figures, port, f'ALERTS{{alertname="{name}"}}'))


def check_exporter(port: int) -> None:
    text = get(port, "/metrics")[1]
    for wanted in (
        "redis_up 1",
        'redis_exporter_last_scrape_error{err=""} 0',
        "redis_slowlog_length",
        "redis_latency_spike_last",
        "redis_latency_percentiles_usec{",
        "redis_commands_total{",
        "redis_lazyfree_pending_objects",
        "redis_config_maxmemory",
        "redis_key_size{",
    ):
        assert "\n" + wanted in text, wanted
    print("redis_exporter finds what it asks for")
