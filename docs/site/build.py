#!/usr/bin/env python3
"""Makes the manual's site with mdBook, and fails if a page is left out or a link is broken.

mdBook reads one folder, but README.md and a few other pages lie outside docs. So this gathers them first, each at its usual path.
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
SUMMARY = HERE / "SUMMARY.md"
SITE = ROOT / "target/site"
# The file of a relative link. Code comes first, so that nothing in it counts as a link.
LINK = re.compile(r"```.*?```|`[^`]*`|(?<=\]\()([^):#]+)(?=[)#])", re.DOTALL)


def relink(page: Path, address: Callable[[Path], str | None]) -> str:
    """The text of a page with new links. `address` gets each target's path in the repository; None keeps the link."""

    def replace(link: re.Match[str]) -> str:
        if not link[1]:
            return link[0]
        target = (page.parent / link[1]).resolve()
        if not target.exists():
            sys.exit(f"{page}: {link[1]} does not exist")
        return address(target.relative_to(ROOT)) or link[0]

    return LINK.sub(replace, page.read_text())


def gather(folder: Path, sources: str) -> None:
    """Copies the pages and their pictures into `folder`. Links to other files lead below the URL `sources`."""
    summary = relink(SUMMARY, str)
    pages = {Path(name) for name in LINK.findall(summary) if name}
    for page in HERE.parent.rglob("*.md"):
        if page != SUMMARY and page.relative_to(ROOT) not in pages:
            sys.exit(f"{page} is not on the site: add it to {SUMMARY}")

    def place(path: Path) -> Path:
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        return folder / path

    def address(target: Path) -> str | None:
        if target.suffix in (".png", ".svg"):
            shutil.copy(ROOT / target, place(target))
            return None
        return None if target in pages else f"{sources}/{target}"

    for page in pages:
        place(page).write_text(relink(ROOT / page, address))
    (folder / SUMMARY.name).write_text(summary)


def broken_links() -> Iterator[str]:
    """The links within the site that lack their file or heading."""
    # The page for 404 has links from the server's root.
    texts = {page.resolve(): page.read_text() for page in SITE.rglob("*.html") if page.name != "404.html"}
    for page, text in texts.items():
        for link in map(urlsplit, re.findall(r'<[^<>]* (?:href|src)="([^"]+)"', text)):
            target = (page.parent / unquote(link.path)).resolve() if link.path else page
            has_heading = not link.fragment or f'id="{unquote(link.fragment)}"' in texts.get(target, "")
            if not link.scheme and not (target.exists() and has_heading):
                yield f"{page}: {link.geturl()} is broken"


def main() -> None:
    """Writes the site to target/site."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sources", metavar="URL", default=ROOT.as_uri(), help="where links to source files lead; default: this checkout")
    sources = parser.parse_args().sources
    if not shutil.which("mdbook"):
        sys.exit("mdbook is missing: install version 0.5 from conda-forge, or with `cargo install mdbook`")
    with tempfile.TemporaryDirectory() as book:
        for name in ("book.toml", "site.css"):
            shutil.copy(HERE / name, book)
        gather(Path(book, "src"), sources)
        subprocess.run(["mdbook", "build", book, "--dest-dir", SITE], check=True)
    if broken := list(broken_links()):
        sys.exit("\n".join(broken))
    print(f"no link is broken; open {SITE}/index.html")


if __name__ == "__main__":
    main()
