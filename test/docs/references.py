"""Compares or rewrites the generated parts of the reference: `scripts/check references`."""

import argparse
import difflib
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support import Client, Server

from docs import errors

PAGES = Path(__file__).parents[2] / "docs/reference"
MARKER = "<!-- The rest is written by `scripts/check references --write`. -->\n"
# Where the manual explains each of our commands, by its name without the prefix.
GUIDES = {
    "archive": "[Archive](../operations/archive.md)",
    "backup": "[Backups](../operations/backup.md)",
    "changes": "[Change feed](../guides/change-feed.md#reading)",
    "checkpoint": "[Storage](../operations/storage.md#compaction-and-checkpoints)",
    "consumer": "[Change feed](../guides/change-feed.md#named-consumers)",
    "damaged": "[Data corruption](../operations/damage.md)",
    "export": "[Moving to Redis](../guides/moving-to-redis.md)",
    "follow": "[Live migration](../guides/live-migration.md)",
    "group": "[Sharding](../operations/sharding.md#run-several-groups)",
    "hotkeys": "[Monitoring](../operations/monitoring.md#hot-keys)",
    "erase": "[Erasing deleted data](../operations/erasure.md)",
    "merge": "[Storage](../operations/storage.md#compaction-and-checkpoints)",
    "once": "[Safe retries](../guides/retries.md)",
    "replay": "[Tools](tools.md#replaying-an-append-only-file)",
    "takeover": "[Who owns a bucket](../operations/copies.md#who-owns-a-bucket)",
    "token": "[Security](../operations/security.md#tokens)",
}
FORBIDDEN_IN = {"no_multi": "transactions", "noscript": "scripts"}


def as_map(reply: list[Any]) -> dict[str, Any]:
    return dict(zip(reply[::2], reply[1::2]))


def syntax(reply: list[Any]) -> str:
    """An argument of COMMAND DOCS, in the notation of Redis's manual."""
    argument = as_map(reply)
    flags = argument.get("flags", [])
    parts = [syntax(it) for it in argument.get("arguments", [])]
    forms = {"pure-token": "", "block": " ".join(parts), "oneof": f"<{' | '.join(parts)}>"}
    value = forms.get(argument["type"], argument["name"])
    text = f"{argument.get('token', '')} {value}".strip()
    if "multiple" in flags:
        text += f" [{text if 'multiple_token' in flags else value} ...]"
    return f"[{text}]" if "optional" in flags else text


def describe(client: Client, name: str, docs: dict[str, Any]) -> Iterator[str]:
    title = name.replace("|", " ").upper()
    yield f"{'###' if '|' in name else '##'} {title}"
    if "subcommands" not in docs:
        yield f"```\n{' '.join([title, *map(syntax, docs.get('arguments', []))])}\n```"
    guide = GUIDES.get(name.removeprefix("ferricstore."))
    yield docs["summary"] + (f" See {guide}." if guide else "")
    if "subcommands" in docs:
        for child, reply in sorted(as_map(docs["subcommands"]).items()):
            if not child.endswith("|help"):
                yield from describe(client, child, as_map(reply))
        return
    [[_, _, flags, _, _, _, categories, *_]] = client("COMMAND", "INFO", name)
    facts = [f"Complexity: {docs['complexity']}", f"ACL categories: `{' '.join(categories)}`"]
    if places := [place for flag, place in FORBIDDEN_IN.items() if flag in flags]:
        facts.append(f"Not allowed in {' or '.join(places)}")
    yield "\n".join(f"- {fact}" for fact in facts)


def commands(program: str) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        server = Server(program, Path(folder, "data")).launch()
        try:
            client = server.connect()
            for name, reply in sorted(as_map(client("COMMAND", "DOCS")).items()):
                if name == "once" or name.startswith("ferricstore."):
                    yield from describe(client, name, as_map(reply))
        finally:
            server.stop()


def tools(program: str) -> Iterator[str]:
    def help_of(command: str) -> str:
        return subprocess.check_output([program, *command.split(), "--help"], text=True)

    for title, listing in re.findall(r"(?m)^(.+):\n((?:    .+\n)+)", help_of("")):
        yield f"## {title}"
        parent = "cluster " if "`cluster`" in title else ""
        for line in listing.splitlines():
            command = parent + line.split()[0]
            # The settings have their own page.
            text = re.split(r"(?m)^.+:\n  --\S.*\n      \S", help_of(command))[0]
            # The page's introduction says how a command finds its server.
            selection = r"\nRun it as the server's user or as root.*\n(.+\n)*(\n(    --.+\n)+)?"
            text = re.sub(selection, "", text)
            yield f"### {command}\n\n```\n{text.rstrip()}\n```"


def main() -> str | None:
    parser = argparse.ArgumentParser(prog="scripts/check references")
    parser.add_argument("program")
    parser.add_argument("--write", action="store_true")
    options = parser.parse_args()
    pages = {
        "commands.md": commands(options.program),
        "command-line.md": tools(options.program),
        "errors.md": errors.sections(errors.read_sources(), errors.read_advice()),
    }
    stale = []
    for name, blocks in pages.items():
        generated = "\n\n".join(blocks)
        if not generated:
            return f"found nothing for {name}"
        old = (PAGES / name).read_text()
        new = f"{old[: old.index(MARKER)]}{MARKER}\n{generated}\n"
        if options.write:
            (PAGES / name).write_text(new)
        elif new != old:
            stale.append(name)
            sys.stdout.writelines(difflib.unified_diff(old.splitlines(True), new.splitlines(True)))
    return f"{', '.join(stale)}: run scripts/check references --write" if stale else None


if __name__ == "__main__":
    sys.exit(main())
