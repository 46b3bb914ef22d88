"""The code that the scripts in benches/ share, and the parts of compare.py and report.py.

A script starts a `session`, which knows the `contenders` and has a `launcher` for `servers`. It takes its samples by `turns` and
prints `tables`. It loads `data` over the `wire`, and sends its load with `redis_benchmark` or `connections`.

compare.py and report.py measure the `cases` in `speed` and `cluster`. The other parts of report.py have a module each, such as `latency`,
`failover` and `workloads`. report.py gets the other servers from `conda`, and writes its pages with `report`.
"""
