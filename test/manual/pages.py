"""Extracts the examples of a Markdown page, and compares output with what they show."""

import dataclasses
import re
import textwrap

TOKEN = re.compile(
    r"^#+ (?P<heading>[^\n]+)"
    r"|^(?: *<!-- not run: (?P<reason>[^\n]+) -->\n)? *```[^\n]*\n(?P<block>.*?)^ *```"
    r"|`(?P<inline>[^`]+)`",
    re.MULTILINE | re.DOTALL,
)
INLINE_COMMANDS = ("bin/ferricstore ", "cp ")
# The parts of `cluster status` that differ between runs, and their replacements.
VARIABLE_OUTPUT = [
    (r" +", " "),
    (r"\b(term|frame|committed) \d+", r"\1 N"),
    (r"[\w.+-]+ \d+ (\d+|-) (\w+) [\d.]+ ms", r"COMMIT FRAME LAG \2 SYNC"),
]


@dataclasses.dataclass
class Example:
    """One shell command, or a whole block in another language."""

    line: int
    section: str
    text: str
    output: str | None = None
    skip_reason: str | None = None
    has_run: bool = False


class Page:
    def __init__(self, markdown: str) -> None:
        self.examples: list[Example] = []
        section = ""
        for token in TOKEN.finditer(markdown):
            line = markdown.count("\n", 0, token.start()) + 1
            inline = " ".join((token["inline"] or "").split())
            section = token["heading"] or section
            if inline.startswith(INLINE_COMMANDS):
                self.examples.append(Example(line, section, inline))
            elif token["block"]:
                block = textwrap.dedent(token["block"])
                for text, output in split_block(block, is_shell="```sh\n" in token[0]):
                    self.examples.append(Example(line, section, text, output, token["reason"]))

    def section(self, heading: str) -> list[Example]:
        found = [it for it in self.examples if it.section == heading and not it.skip_reason]
        assert found, f"there is no example under the heading {heading!r}"
        return found

    def forgotten(self) -> list[Example]:
        return [it for it in self.examples if not it.has_run and not it.skip_reason]


def split_block(block: str, is_shell: bool) -> list[tuple[str, str | None]]:
    """Returns the commands of a block, each with the output that is shown for it."""
    if block.startswith("$ "):
        parts = [it.partition("\n") for it in re.split(r"(?m)^\$ ", block)[1:]]
        return [(command, output) for command, _, output in parts]
    if is_shell:
        return [(command, None) for command in re.split(r"(?<!\\)\n", block) if command]
    return [(block, None)]


def matches(shown: str, printed: str) -> bool:
    pattern = ".*".join(map(re.escape, normalize(shown).split("…")))
    return re.fullmatch(pattern, normalize(printed), re.DOTALL) is not None


def normalize(output: str) -> str:
    for pattern, replacement in VARIABLE_OUTPUT:
        output = re.sub(pattern, replacement, output)
    return output.strip()
