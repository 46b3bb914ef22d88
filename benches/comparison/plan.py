"""How much compare.py and report.py measure."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Plan:
    """The sizes of a run. compare.py has an option for most fields."""

    rounds: int = 5
    rows: tuple[str, ...] = ("*",)
    literal: bool = False
    requests: int = 100_000
    keys: int = 100_000
    large_elements: int = 1_000_000
    many_keys: int = 10_000_000
    joining_bytes: int = 2_000_000_000
    # Requests of each short run while a node joins, and the number of such runs before.
    joining_requests: int = 10_000
    joining_rounds: int = 10
    memory_keys: tuple[int, ...] = (100_000, 1_000_000)
    items: int = 1_000_000
    start_keys: int = 1_000_000
    # How long a server must be idle before its memory is read. TinyKV gives memory back after two pauses of a second.
    idle_seconds: float = 2.5
    # How long the CPU time of idle servers is watched in each round.
    watched_seconds: float = 5
    # The length of each sample at the same promise.
    promise_seconds: float = 1.5
    # The request rates at which latency is measured, and the length of each sample.
    latency_rates: tuple[int, ...] = (1000, 4000)
    latency_seconds: float = 6
    # How long clients write before the primary fails.
    writing_seconds: float = 0.5
    # For data beyond memory: what a server may take, and the size of the data.
    memory_mb: int = 64
    data_mb: int = 512
    # Divides the sizes of the workloads of applications.
    workload_divisor: int = 1

    @property
    def random_keys(self) -> int | None:
        """redis-benchmark's -r, if it gets one."""
        return None if self.literal else self.keys


SMOKE = Plan(
    rounds=1,
    requests=500,
    keys=1000,
    large_elements=1000,
    many_keys=3000,
    joining_bytes=1_000_000,
    joining_requests=200,
    joining_rounds=1,
    memory_keys=(2000,),
    items=2000,
    start_keys=2000,
    idle_seconds=0,
    watched_seconds=0.1,
    promise_seconds=0.1,
    latency_rates=(200,),
    latency_seconds=0.5,
    writing_seconds=0.1,
    data_mb=2,
    workload_divisor=200,
)
