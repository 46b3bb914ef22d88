"""How much compare.py and report.py measure."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Plan:
    """The sizes of a run. compare.py has an option for some fields."""

    rounds: int = 5
    rows: tuple[str, ...] = ("*",)
    literal: bool = False
    requests: int = 100_000
    keys: int = 100_000
    large_elements: int = 1_000_000
    items: int = 1_000_000
    # How long a server must be idle before its memory is read. TinyKV gives memory back after two pauses of a second.
    idle_seconds: float = 2.5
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
    # The payload of all jobs in a backlog.
    backlog_mb: int = 1024
    vectors: int = 50_000
    # For the hit rate with `maxdisk`: the reads of each run, and how often the leader is killed meanwhile.
    maxdisk_requests: int = 4_000_000
    maxdisk_kills: int = 8
    # Divides the sizes of the workloads of applications, of cross-Region transactions, and the keys of the cache with `maxdisk`.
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
    items=2000,
    idle_seconds=0,
    promise_seconds=0.1,
    latency_rates=(200,),
    latency_seconds=0.5,
    writing_seconds=0.1,
    data_mb=2,
    backlog_mb=4,
    vectors=1200,
    maxdisk_requests=20_000,
    maxdisk_kills=1,
    workload_divisor=200,
)
