"""Checks that the paths, checks and benchmarks that scripts and pages name exist.

Most full steps run rarely, so a path that a move left behind would otherwise stay unnoticed.
"""

import fnmatch
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath

FOLDERS = "bench|dashboard|deploy|docs|examples|native|scripts|test"
# A path starts a word, or follows the checkout's variable or `../`. It ends before a pattern or a
# variable, and then only has to be the beginning of a path.
PATH = re.compile(
    rf"(?:(?<![\w./}}@:-])|(?<=\$ROOT/)|(?<=\.\./)|(?<=\s\./))"
    rf"(?P<path>(?:{FOLDERS})/[\w./-]*)(?P<pattern>[*{{$<\[]|#\{{)?"
)
COMMAND = re.compile(r"scripts/(?P<entry>check|bench) (?P<name>[a-z][a-z0-9-]*)")
# In comments, the name of an entry point can also be followed by prose.
PROSE = {"and"}
CHECKED_SUFFIXES = {"", ".exs", ".md", ".py", ".sh", ".yml", ".in", ".toml"}
# The changelog describes earlier trees, and this check's test needs missing paths.
UNCHECKED = {"CHANGELOG.md", "scripts/lint/paths_test.py"}
# What builds and benchmarks create.
GENERATED = re.compile(r"/(_build|node_modules|results)\b")
# Files that name paths of another project or of a URL, and how those paths start.
FOREIGN = {
    "docs/guides/phoenix.md": "test/",
    "scripts/check.d/phoenix": "test/",
    "test/adapters/test/current/test_helper.exs": "test/",
    "test/adapters/test/nebulex_2/test_helper.exs": "test/",
    "test/ferricstore/cargo_compiler_test.exs": "native/",
    "test/ferricstore/notices_test.exs": "native/",
    "test/preload/test_preload.py": "dashboard/",
}


def with_folders(files: Iterable[str]) -> set[str]:
    paths = {PurePosixPath(file) for file in files}
    return {str(it) for path in paths for it in (path, *path.parents)}


def missing(file: str, line: str, known: set[str]) -> Iterator[str]:
    """Yields the missing paths of a line. A path may be relative to any folder above the file."""
    for match in PATH.finditer(line):
        path = match["path"] if match["pattern"] else match["path"].rstrip("./")
        if GENERATED.search(path) or path.startswith(FOREIGN.get(file, ())):
            continue
        candidates = tuple(str(folder / path) for folder in PurePosixPath(file).parents)
        if not known.isdisjoint(candidates):
            continue
        if not (match["pattern"] and any(it.startswith(candidates) for it in known)):
            yield path
    for match in COMMAND.finditer(line):
        script = f"scripts/{match['entry']}.d/{match['name']}"
        module = f"test/*/test_{match['name'].replace('-', '_')}.py"
        is_module = match["entry"] == "check" and fnmatch.filter(known, module)
        if script not in known and not is_module and match["name"] not in PROSE:
            yield script


def main() -> int:
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.check_output(listing, text=True).split("\0")
    files = [file for file in listed if Path(file).is_file()]
    known = with_folders(files)
    status = 0
    for file in files:
        if Path(file).suffix not in CHECKED_SUFFIXES or file in UNCHECKED:
            continue
        lines = Path(file).read_text(encoding="utf-8", errors="replace").splitlines()
        for number, line in enumerate(lines, 1):
            for path in missing(file, line, known):
                print(f"{file}:{number}: {path} does not exist", file=sys.stderr)
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
