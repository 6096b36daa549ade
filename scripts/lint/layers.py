"""Reports dependencies that contradict a crate's layers. Test code is exempt.

Rust lets a higher layer add methods to a type of a lower one, and calling them needs no import.
Such calls are found by name: a method that only higher layers define must not be called.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

# The folders in each crate's src, from the bottom up. OTHERS stands for all that are not named.
OTHERS = "*"
LAYERS = {
    "native/engine": "base format log keyspace store maintenance engine features open tools",
    "native/state": f"base {OTHERS}",
    "native/executor": "node execution",
    "native/server": "services features commands startup",
}
FEATURES = "features"
# One of these features may use those before it. The engine's features use no other.
FEATURE_ORDER = {"native/server": "search time_series archive feed replication groups erasure"}

LITERALS_AND_COMMENTS = re.compile(
    r"""//.*|\bb?r(\#*)"(?s:.*?)"\1|"(?:[^"\\]|\\(?s:.))*"|'(?:[^'\\\n]|\\.)'"""
)
TEST_FILE = re.compile(r"(^|[/_])tests?(/|\.rs$)|(^|/)testing(/|\.rs$)")
TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\n(pub\S* )?mod \w+ \{.*?^\}", re.MULTILINE | re.DOTALL)
IMPL = re.compile(r"^impl(?:<.*?>)? (\w+)(?:<.*?>)? \{\n((?s:.*?))^\}", re.MULTILINE)
METHOD = re.compile(r"\bpub\S* fn (\w+)(?:<.*?>)?\(\s*[^,:)]*self\b")

# The files that route and admit commands.
ROUTING = re.compile(
    r"node/(forward|groups)/|node/server/permit"
    r"|execution/(nested|redirect|executor/(admit|batch|divide|full_disk|groups|reads|route))"
)
NAME_TEST = re.compile(r"(?:command\.(?:name|group)|full_name)\s*(?:[=!]=|\.\w+_with\(|\.as_str|,)")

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


def rank(layers: list[str], name: str) -> int | None:
    return next((layers.index(it) for it in (name, OTHERS) if it in layers), None)


def may_use(layers: list[str], order: list[str], user: Module, used: Module) -> bool:
    if not used or (used_rank := rank(layers, used[0])) is None:
        return True
    if user[0] == used[0] == FEATURES and len(user) > 1:
        earlier = order[: order.index(user[1])] if user[1] in order else []
        return len(used) > 1 and used[1] in (user[1], *earlier)
    return used_rank <= (rank(layers, user[0]) or 0)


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


def violations(layers: list[str], order: list[str], files: dict[str, str]) -> Iterator[str]:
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
        if rank(layers, module[0]) is None:
            yield f"{name} is in no layer"
            continue
        for used in sorted({resolve(path, module, exports) for path in paths_in(code[module])}):
            if not may_use(layers, order, module, used):
                yield f"{name} uses {'::'.join(used)}"
        for method in sorted(methods.keys() & re.findall(r"\.(\w+)\(", code[module])):
            if not any(may_use(layers, order, module, home) for home in methods[method]):
                yield f"{name} calls {method}() of {'::'.join(methods[method][0])}"
        if ROUTING.match(name) and NAME_TEST.search(code[module]):
            yield f"{name} tests a command's name instead of the command table"


def main() -> int:
    problems = []
    for crate, layers in LAYERS.items():
        src = Path(crate, "src")
        files = {str(it.relative_to(src)): it.read_text() for it in src.rglob("*.rs")}
        order = FEATURE_ORDER.get(crate, "").split()
        problems += [f"{src}/{problem}" for problem in violations(layers.split(), order, files)]
    for problem in problems:
        print(problem, file=sys.stderr)
    if problems:
        print("Move the item down, or use a seam. See ARCHITECTURE.md.", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
