"""The status page in headless Chromium."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Page, expect, sync_playwright

from nodes import MARKUP_KEY, Node


@contextmanager
def opened(node: Node) -> Iterator[Page]:
    origin = f"http://127.0.0.1:{node.http_port}/"
    wrong: list[str] = []
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
        )
        page = browser.new_page(http_credentials={"username": "watcher", "password": "pw"})
        page.on("pageerror", lambda error: wrong.append(str(error)))
        page.on(
            "request",
            lambda request: None if request.url.startswith(origin) else wrong.append(request.url),
        )
        page.goto(origin)
        yield page
    assert not wrong, wrong


def check_page(page: Page, pictures: Path) -> None:
    expect(page.locator("#members td", has_text="follower")).to_have_count(2)
    expect(page.locator("#members td", has_text="leader")).to_have_count(1)
    expect(page.locator("#headline")).to_contain_text("All 3 nodes are up to date")
    for table, heaviest in (
        ("clients", ["user=shop", "user=reports"]),
        ("keys", ["cart:7", MARKUP_KEY]),
    ):
        expect(page.locator(f"#{table} tr:nth-child(2) code")).to_contain_text(heaviest)
    expect(page.locator("img")).to_have_count(0)
    expect(page.locator("#totals .figure")).to_have_text([re.compile(it) for it in (r"^[1-9]", "B$", "B$", "%$")])
    write = page.locator("#slow details", has_text="replicate").first
    write.locator("summary").click()
    expect(page.locator("#slow [open] .bar")).to_be_visible()
    expect(page.locator("#writes path[d^=M]")).to_have_count(5)
    backgrounds = set()
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme)
        backgrounds.add(page.evaluate("getComputedStyle(document.body).backgroundColor"))
        for width in (1280, 360):
            page.set_viewport_size({"width": width, "height": 800})
            assert page.evaluate("document.documentElement.scrollWidth") <= width
            page.screenshot(path=pictures / f"page-{scheme}-{width}.png", full_page=True)
    assert len(backgrounds) == 2
    print("the page names programs and keys: light and dark, wide and narrow")


def await_text(page: Page, element: str, text: str) -> None:
    expect(page.locator(element)).to_contain_text(text)
