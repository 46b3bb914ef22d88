"""Writes the man page and the completions for bash, zsh and fish below FOLDER, from the server's own list of directives.

usage: tinykv-server --default-config | documents.py VERSION DATE FOLDER
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

FLAGS = {"help": "Print the usage", "version": "Print the version", "default-config": "Print all directives, explained"}
# Unlike FLAGS, these go together with directives.
MODES = {"playground": "Run a temporary cluster", "chaos": "Kill nodes of the playground under load"}


@dataclass
class Directive:
    """One directive of the default configuration, with the comment above it."""

    section: str
    name: str
    default: str
    text: str

    @property
    def summary(self) -> str:
        """The first clause, without the characters that a shell would need quoted."""
        return re.sub(r"[^\w ,./-]", "", re.split(r"[.;] ", self.text)[0])

    @property
    def is_switch(self) -> bool:
        """Whether its only values are yes and no."""
        return self.default == "yes" or (self.default == "no" and self.name != "supervised")


def parse(configuration: str) -> Iterator[Directive]:
    """The directives in the output of `--default-config`."""
    section = ""
    for paragraph in re.split(r"\n\n+", configuration.strip()):
        *comment, last = paragraph.splitlines()
        if heading := re.fullmatch(r"# ---- (.+) ----", last):
            section = heading[1]
        elif not last.startswith("# "):
            name, _, default = last.removeprefix("#").partition(" ")
            yield Directive(section, name, default, " ".join(line[2:] for line in comment))


def roff(text: str) -> str:
    """Escapes text for a man page."""
    return "\\&" + text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq")


def man_page(directives: list[Directive], version: str, date: str) -> str:
    """Fills in tinykv-server.1.in."""
    lines = []
    for section, members in groupby(directives, lambda directive: directive.section):
        lines.append(f".SS {roff(section)}")
        for directive in members:
            lines += [".TP", f"\\fB{roff(directive.name)}\\fR {roff(directive.default)}", roff(directive.text)]
    template = Path(__file__).with_name("tinykv-server.1.in").read_text()
    return template.format(version=version, date=date, directives="\n".join(lines))


def bash(directives: list[Directive]) -> str:
    """The completions for bash."""
    options = " ".join(f"--{name}" for name in [*FLAGS, *MODES, *(directive.name for directive in directives)])
    switches = "|".join(f"--{directive.name}" for directive in directives if directive.is_switch)
    return f"""_tinykv_server() {{
    local words=""
    case $3 in {switches}) words="yes no" ;; esac
    case $2 in -*) words="{options}" ;; esac
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$2")
}}
complete -o default -F _tinykv_server tinykv-server
"""


def zsh(directives: list[Directive]) -> str:
    """The completions for zsh."""
    specs = [f"(- *)--{name}[{text}]" for name, text in FLAGS.items()]
    specs += [f"--{name}[{text}]" for name, text in MODES.items()]
    for directive in directives:
        values = "(yes no)" if directive.is_switch else "_files"
        specs.append(f"--{directive.name}[{directive.summary}]:value:{values}")
    return "#compdef tinykv-server\n_arguments \\\n" + "".join(f"  '{spec}' \\\n" for spec in specs) + "  '*:file:_files'\n"


def fish(directives: list[Directive]) -> str:
    """The completions for fish."""
    specs = [f"-l {name} -d '{text}'" for name, text in (FLAGS | MODES).items()]
    for directive in directives:
        values = "-xa 'yes no'" if directive.is_switch else "-r"
        specs.append(f"-l {directive.name} {values} -d '{directive.summary}'")
    return "".join(f"complete -c tinykv-server {spec}\n" for spec in specs)


def main() -> None:
    """Writes the four files."""
    version, date, folder = sys.argv[1:]
    directives = list(parse(sys.stdin.read()))
    files = {
        "man/man1/tinykv-server.1": man_page(directives, version, date),
        "bash-completion/completions/tinykv-server": bash(directives),
        "zsh/site-functions/_tinykv-server": zsh(directives),
        "fish/vendor_completions.d/tinykv-server.fish": fish(directives),
    }
    for name, text in files.items():
        path = Path(folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


if __name__ == "__main__":
    main()
