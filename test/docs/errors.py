"""The reference of errors: their texts and classes from the sources, the advice from errors.toml."""

import re
import textwrap
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import NotRequired, TypedDict

ROOT = Path(__file__).parents[2]
CRATES = ["commands", "executor", "net", "search", "server", "state"]
SOURCES = ["lib/**/*.ex", *(f"native/{it}/src/**/*.rs" for it in CRATES)]
# Every error with one of these codes needs advice, as do those in the server's table of errors.
OTHER_CODES = ["CROSSSLOT", "DENIED", "LOCKED", "NOCURSOR"]
RETRY = {
    "Unavailable": "**Safe to retry.**",
    "Refused": "**A retry alone does not help.**",
    "UnknownOutcome": "**Not safe to retry: a write may have been applied.**",
}


class Entry(TypedDict):
    starts: list[str]
    advice: str
    title: NotRequired[str]
    retry: NotRequired[str]


def read_advice() -> list[Entry]:
    return tomllib.loads(Path(__file__).with_suffix(".toml").read_text())["error"]


def read_sources() -> str:
    paths = sorted(path for pattern in SOURCES for path in ROOT.glob(pattern))
    is_test = re.compile(r"(\b|_)test(s|ing)?(\b|_)").search
    return "".join(
        normalize(path.read_text()) for path in paths if not is_test(str(path.relative_to(ROOT)))
    )


def normalize(source: str) -> str:
    """Drops tests and documentation, puts each text on one line, and shows its variables as `…`."""
    source = re.split(r"#\[cfg\(test\)\]\nmod \w+ \{", source)[0]
    source = re.sub(r'(?ms)doc """.*?"""|^ *(//|# )[^\n]*', "", source)
    source = re.sub(r'\\\n *|" <>\s+"|\\r\\n', "", source)
    return re.sub(r"#\{[^{}\n]*\}|\{[\w:.?]*\}", "…", source)


def literals(sources: str, start: str) -> set[str]:
    return set(re.findall(rf'"-?({re.escape(start)}(?:[^"\\\n]|\\.)*)"', sources))


def texts_of(sources: str, start: str) -> list[str]:
    """Some errors get their code in another place than the rest of their text."""
    code, _, rest = start.partition(" ")
    texts = literals(sources, start)
    if rest and not texts:
        texts = {f"{code} {it}" for it in literals(sources, rest)}
    if not texts:
        raise SystemExit(f"test/docs/errors.toml: no error starts with {start!r}")
    return [start] if start in texts else sorted(texts)


def classes_of(sources: str) -> dict[str, str]:
    """The class of each error that needs advice."""
    [unavailable] = re.findall(r"const UNAVAILABLE_CODES.*=\s+\[([^\]]+)\]", sources)
    codes = dict.fromkeys(OTHER_CODES, "Refused")
    codes |= dict.fromkeys(re.findall(r"\w+", unavailable), "Unavailable")
    classes = {text: codes[code] for code in codes for text in literals(sources, f"{code} ")}
    [table] = re.findall(r"(?ms)^own_errors! \{(.*?)^\}", sources)
    return classes | {text: kind for kind, text in re.findall(r'\w+: (\w+),\s+"(.*)";', table)}


def sections(sources: str, entries: list[Entry]) -> Iterator[str]:
    classes = classes_of(sources)
    # Without a word after the code, a text is only a prefix or a pattern.
    unexplained = {text for text in classes if re.search(r" .*[a-z]", text)}
    titled = [(title_of(sources, entry), entry) for entry in entries]
    previous_code = None
    for title, entry in sorted(titled, key=lambda it: it[0].lower()):
        texts = [text for start in entry["starts"] for text in texts_of(sources, start)]
        unexplained -= set(texts)
        code = title.split()[0]
        if code != previous_code:
            yield f"## {code}"
        previous_code = code
        yield f"### {title}"
        if [it.rstrip(".") for it in texts] != [title]:
            yield "\n".join(f"- `` {it} ``" if "`" in it else f"- `{it.strip()}`" for it in texts)
        advice = f"{RETRY[retry_of(entry, {classes.get(it) for it in texts})]} {entry['advice']}"
        yield textwrap.fill(advice, 100, break_long_words=False, break_on_hyphens=False)
    if unexplained:
        raise SystemExit("\n  ".join(["test/docs/errors.toml lacks:", *sorted(unexplained)]))


def title_of(sources: str, entry: Entry) -> str:
    """By default, the first text up to the end of the clause in which its start ends."""
    start = entry["starts"][0]
    rest = texts_of(sources, start)[0].removeprefix(start)
    return entry.get("title", start + re.split(r"[.,:;]| \(", rest)[0])


def retry_of(entry: Entry, classes: set[str | None]) -> str:
    """An entry may say that a retry is futile, but never that an unknown outcome is safe."""
    if "retry" in entry and "UnknownOutcome" not in classes:
        return entry["retry"]
    if len(classes) > 1:
        raise SystemExit(f"test/docs/errors.toml: {entry['starts']} mix classes of errors")
    return classes.pop() or "Refused"
