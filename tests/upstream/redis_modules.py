"""The Redis modules whose tests the runner knows, and how their `loadmodule` arguments become directives of TinyKV."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Module:
    """What the tests of one module expect from the script that normally starts them."""

    # The directive for an argument is this prefix and the argument's name in lower case, with hyphens.
    prefix: str
    # The arguments whose directive has another name.
    renamed: dict[str, str] = field(default_factory=dict)
    # The arguments that tune the module's internals, such as its threads, and have no directive, with the number of their values.
    without_directive: dict[str, int] = field(default_factory=dict)
    # The arguments of every server, unless a test gives another value.
    default_arguments: str | None = None
    environment: dict[str, str] = field(default_factory=dict)

    def directives(self, arguments: list[str]) -> list[str]:
        """Returns command line options. A server rejects one that it does not know, so that no argument is ignored unnoticed."""
        options = []
        words = list(arguments)
        while words:
            name = words.pop(0).upper()
            if name in self.without_directive and len(words) >= self.without_directive[name]:
                del words[: self.without_directive[name]]
                continue
            directive = name[0].lower() + name[1:].lower().replace("_", "-")
            options.append("--" + self.renamed.get(name, self.prefix + directive.removeprefix(self.prefix)))
            if words:
                value = words.pop(0)
                options.append({"true": "yes", "false": "no"}.get(value.lower(), value))
        return options


MODULES = {
    "search": Module(
        prefix="search-",
        renamed={
            "MAXAGGREGATERESULTS": "search-max-aggregate-results",
            "MAXDOCTABLESIZE": "search-max-doctablesize",
            "MAXEXPANSIONS": "search-max-prefix-expansions",
            "MAXPREFIXEXPANSIONS": "search-max-prefix-expansions",
            "MAXSEARCHRESULTS": "search-max-search-results",
            "MINPREFIX": "search-min-prefix",
            "MINSTEMLEN": "search-min-stem-len",
            "SEARCH_IO_THREADS": "search-io-threads",
        },
        without_directive={"FORKGC_SLEEP_BEFORE_EXIT": 1, "GC_POLICY": 1, "MT_MODE": 1, "NOGC": 0, "WORKER_THREADS": 1},
        default_arguments="TIMEOUT 0; DEFAULT_DIALECT 2",
        environment={"REJSON": "1"},
    ),
    "timeseries": Module(
        prefix="ts-",
        renamed={"CHUNK_TYPE": "ts-encoding"},
        without_directive={"DONT_ASSERT_ON_FAILIURE": 1, "GLOBAL-PASSWORD": 1, "TS-TOPOLOGY-EVENTS": 1},
    ),
    "bloom": Module(prefix="bf-", renamed={"CF_MAX_EXPANSIONS": "cf-max-expansions"}),
    "json": Module(prefix="json-"),
}
