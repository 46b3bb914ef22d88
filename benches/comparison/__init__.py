"""The code that the scripts in benches/ share, and the parts of compare.py and report.py.

A script starts a `session`, which knows the `contenders` and has a `launcher` for `servers`. It takes its samples by `turns` and
prints `tables`. It loads `data` over the `wire`, and sends its load with `redis_benchmark` or `connections`.

compare.py measures the `cases` in `speed`, `memory` and `cluster`, and the `applications` in `workloads`. report.py adds `promise`,
`failover` and `beyond_memory`, gets the other servers from `conda`, and writes its pages with `report`.
"""
