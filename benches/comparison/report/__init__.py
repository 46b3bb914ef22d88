"""The code of report.py.

It measures the `parts` and keeps their `samples` in files. From those it makes the `blocks` of docs/performance.md, the blocks of
individual `features`, README's `headline` and its `chart`, and writes them into the `pages`.
"""
