# Actions are pinned to commits, because a tag can be moved. This proposes their updates.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
