"""Reports dependencies that contradict a crate's layers. Test code is exempt.

Rust lets a higher layer add methods to a type of a lower one, and calling them needs no import.
Such calls are found by name: a method that only higher layers define must not be called.

The server has further rules, which keep features out of its core; see `core_violations`.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

# The folders in each crate's src, from the bottom up.
LAYERS = {
    "native/engine": "base format log keyspace store maintenance engine features open tools",
    "native/server": "base state node execution features commands startup",
}
# The crates that hold the lower layers of another one.
LOWER_CRATES = {"native/server": ["native/state", "native/executor"]}
FEATURES = "features"

LITERALS_AND_COMMENTS = re.compile(
    r"""//.*|\bb?r(\#*)"(?s:.*?)"\1|"(?:[^"\\]|\\(?s:.))*"|'(?:[^'\\\n]|\\.)'"""
)
TEST_FILE = re.compile(r"(^|[/_])tests?(/|\.rs$)|(^|/)testing(/|\.rs$)")
TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\n(pub\S* )?mod \w+ \{.*?^\}", re.MULTILINE | re.DOTALL)
IMPL = re.compile(r"^impl(?:<.*?>)? (\w+)(?:<.*?>)? \{\n((?s:.*?))^\}", re.MULTILINE)
METHOD = re.compile(r"\bpub\S* fn (\w+)(?:<.*?>)?\(\s*[^,:)]*self\b")

# The executor, scripts and forwarding.
CORE = ("execution/", "node/forward/")
FEATURE_NAME = re.compile(
    r"(?<![a-z])(?<!binary_)(?:search|indexer|archiv(?:e|ing)|replicaof|migration|export(?:ing)?)(?![a-z])"
    r"|Search|Archiv|Migration|Export|\bfeed::|::feed\b|\.feed\(\)"
)
# The files that route and admit commands.
ROUTING = re.compile(
    r"node/(forward|groups)/|node/server/permit"
    r"|execution/(nested|redirect|executor/(admit|batch|divide|full_disk|groups|reads|route))"
)
NAME_TEST = re.compile(r"(?:command\.(?:name|group)|full_name)\s*(?:[=!]=|\.\w+_with\(|\.as_str|,)")
ANY_METHOD = re.compile(r"^    (?:pub\S* )?fn ", re.MULTILINE)
MAX_SERVER_METHODS = 126

Module = tuple[str, ...]


def code_of(text: str) -> str:
    return TEST_MODULE.sub("", LITERALS_AND_COMMENTS.sub("", text))


def paths_in(code: str) -> Iterator[list[str]]:
    """Every path with at least two names, after expanding groups such as `a::{b, c::d}`."""

    def expand(group: re.Match[str]) -> str:
        return ", ".join(group[1] + member.strip() for member in group[2].split(","))

    while (expanded := re.sub(r"((?:\w+::)+)\{([^{}]*)\}", expand, code)) != code:
        code = expanded
    return (path.split("::") for path in re.findall(r"\w+(?:::\w+)+", code))


def resolve(path: list[str], module: Module, exports: dict[str, Module]) -> Module:
    """The path from the crate's root; empty if it starts at neither `crate` nor `super`."""
    if path[0] not in ("crate", "super"):
        return ()
    ups = path.count("super")
    target = (*module[:-ups], *path[ups:]) if ups else tuple(path[1:])
    return exports.get(target[0], target) if target else ()


def may_use(layers: list[str], user: Module, used: Module) -> bool:
    if not used or used[0] not in layers:
        return True
    if user[0] == used[0] == FEATURES:
        return len(user) == 1 or user[1:2] == used[1:2]
    return layers.index(used[0]) <= layers.index(user[0])


def added_methods(code: dict[Module, str]) -> dict[str, list[Module]]:
    """The names of methods on other layers' types, each with all the modules that define one."""
    types = {
        (module[0], name)
        for module, text in code.items()
        for name in re.findall(r"\b(?:struct|enum) (\w+)", text)
    }
    definitions: dict[str, list[Module]] = {}
    added: set[str] = set()
    for module, text in code.items():
        for name in re.findall(r"\bfn (\w+)", text):
            definitions.setdefault(name, []).append(module)
        for owner, body in IMPL.findall(text):
            if (module[0], owner) not in types:
                added.update(METHOD.findall(body))
    return {name: definitions[name] for name in added}


def violations(layers: list[str], files: dict[str, str]) -> Iterator[str]:
    """Checks the sources of one crate, which are given by their paths under src."""
    root_paths = paths_in(code_of(files["lib.rs"]).replace("crate::", ""))
    exports = {path[-1]: tuple(path) for path in root_paths if path[0] in layers}
    modules = {
        name: tuple(name.removesuffix(".rs").removesuffix("/mod").split("/"))
        for name in sorted(files)
        if name != "lib.rs" and not TEST_FILE.search(name)
    }
    code = {module: code_of(files[name]) for name, module in modules.items()}
    methods = added_methods(code)
    for name, module in modules.items():
        if module[0] not in layers:
            yield f"{name} is in no layer"
            continue
        for used in sorted({resolve(path, module, exports) for path in paths_in(code[module])}):
            if not may_use(layers, module, used):
                yield f"{name} uses {'::'.join(used)}"
        for method in sorted(methods.keys() & re.findall(r"\.(\w+)\(", code[module])):
            if not any(may_use(layers, module, home) for home in methods[method]):
                yield f"{name} calls {method}() of {'::'.join(methods[method][0])}"


def core_violations(files: dict[str, str]) -> Iterator[str]:
    """Checks that the server's core names no feature, and that features stay off `Server`."""
    count = 0
    for name in sorted(name for name in files if not TEST_FILE.search(name)):
        code = code_of(files[name])
        if name.startswith(CORE):
            for word in sorted(set(FEATURE_NAME.findall(code))):
                yield f"{name} names a feature: {word}"
        if ROUTING.match(name) and NAME_TEST.search(code):
            yield f"{name} tests a command's name instead of the command table"
        bodies = [body for owner, body in IMPL.findall(code) if owner == "Server"]
        if bodies and name.startswith(f"{FEATURES}/"):
            yield f"{name} adds methods to Server"
        count += sum(len(ANY_METHOD.findall(body)) for body in bodies)
    if count > MAX_SERVER_METHODS:
        yield f"node/server: Server has {count} methods, more than {MAX_SERVER_METHODS}"


def main() -> int:
    problems = []
    for crate, layers in LAYERS.items():
        # The crate itself comes last, so that its lib.rs counts.
        roots = [Path(it, "src") for it in (*LOWER_CRATES.get(crate, ()), crate)]
        files = {str(it.relative_to(src)): it.read_text() for src in roots for it in src.rglob("*.rs")}
        found = list(violations(layers.split(), files))
        if crate == "native/server":
            found += core_violations(files)
        homes = {folder.name: src for src in roots for folder in src.iterdir()}
        problems += [f"{homes[re.split('[/ ]', problem)[0]]}/{problem}" for problem in found]
    for problem in problems:
        print(problem, file=sys.stderr)
    if problems:
        print("Move the item down, or use a seam. See ARCHITECTURE.md.", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
