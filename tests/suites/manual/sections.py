"""Makes shell scripts of the recipes in pages of the manual, one for each section that has any.

usage: sections.py FOLDER PAGE...

Every line of a page becomes a line of the script, so that errors name the line of the page. Blocks that begin with ```sh are taken as they
are, other text is left empty. Comments, which readers do not see, say the rest:

    <!-- not run: REASON -->     the next block is left out; at the top of a page, all of its blocks
    <!-- run: COMMAND -->        what the text takes for granted, or a check of what it promises
    <!-- input of: COMMAND -->   the next block is no shell: it goes to this command
    <!-- one recipe: REASON -->  at the top of a page: all its sections run as one

The lines between `<!-- figures: NAME -->` and `<!-- /figures -->` are written by benches/report.py. These two comments mean nothing here.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

MARK = re.compile(r"<!-- (not run|run|input of|one recipe): (.+) -->")
FIGURES = re.compile(r"<!-- (figures: .+|/figures) -->")
# Waits until the servers that a block has started accept connections.
AFTER_BLOCK = "settle"


def sections(page: Path) -> Iterator[tuple[str, str]]:
    """The title and the script of each section with recipes."""
    title, script, has_recipes = "", [], False
    # The end of the block that the line is in.
    end: str | None = None
    marks: dict[str, str] = {}
    whole_page: dict[str, str] = {}
    for number, line in enumerate(page.read_text().splitlines(), start=1):
        translated = ""
        if end is not None:
            if line == "```":
                translated, end = end, None
            elif end:
                translated = line
        elif line.startswith("```"):
            marks = whole_page | marks
            is_recipe = line == "```sh" or "input of" in marks
            end = ""
            if is_recipe and "not run" in marks:
                print(f"{page}, line {number}: not run ({marks['not run']})")
            elif "input of" in marks:
                translated, end, has_recipes = f"{marks['input of']} <<'END'", "END", True
            elif is_recipe:
                end, has_recipes = AFTER_BLOCK, True
            marks = {}
        elif mark := MARK.fullmatch(line):
            kind, text = mark.groups()
            if kind == "run":
                translated = text
            elif number == 1:
                whole_page[kind] = text
            else:
                marks[kind] = text
        elif line.startswith("<!--") and not FIGURES.fullmatch(line):
            sys.exit(f"{page}, line {number}: nobody understands this comment: {line}")
        elif line.startswith("#") and not (title and "one recipe" in whole_page):
            if has_recipes:
                yield title, "\n".join(script)
            title, script, has_recipes = line.lstrip("# "), [""] * len(script), False
        script.append(translated)
    if has_recipes:
        yield title, "\n".join(script)


def main() -> None:
    folder, *pages = map(Path, sys.argv[1:])
    count = 0
    for page in pages:
        for title, script in sections(page):
            count += 1
            section = folder / f"{count:02}"
            section.mkdir()
            (section / page.name).write_text(f"{script}\n{AFTER_BLOCK}\n")
            (section / "title").write_text(title)


if __name__ == "__main__":
    main()
