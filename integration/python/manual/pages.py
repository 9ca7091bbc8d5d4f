"""The pages of the manual, with their examples and links."""

import re
from dataclasses import dataclass
from pathlib import Path

from . import REPOSITORY

_LANGUAGES = ("sh", "sql", "python")
_WITHOUT_EXAMPLES = ("docs/decisions/", "docs/sources/")
_BLOCK = re.compile(
    r"^(?:<!-- example: (?P<mark>.*) -->\n)?"
    r"```(?P<language>\w*)\n(?P<code>(?:.*\n)*?)```$"
    r"(?:\n\n```text\n(?P<output>(?:.*\n)*?)```$)?",
    re.MULTILINE,
)


class ManualError(Exception):
    """A page is malformed, or the binary does not do what the manual says."""


@dataclass(frozen=True)
class Example:
    """A code block that runs."""

    line: int
    language: str
    code: str
    # What the page shows as its output, if anything.
    output: str | None = None
    fails: bool = False

    def shows(self, actual: str) -> bool:
        """Whether the page shows this output. `…` stands for any text; spaces at the ends of lines do not count."""
        if self.output is None:
            return True
        pattern = ".*".join(re.escape(part) for part in _trimmed(self.output).split("…"))
        return re.fullmatch(pattern, _trimmed(actual), re.DOTALL) is not None


@dataclass(frozen=True)
class Page:
    """A page's path in the repository, and its examples in order."""

    name: str
    examples: list[Example]

    @property
    def starts_cluster(self) -> bool:
        """Whether it starts a cluster of its own instead of using the shared one."""
        return any(example.language == "sh" and "ancho up " in example.code for example in self.examples)


def _trimmed(text: str) -> str:
    return "\n".join(line.rstrip() for line in text.splitlines()).strip("\n")


def parse(name: str, text: str) -> Page:
    """Finds the examples. A marker or code block that would be overlooked is an error."""
    examples = []
    for block in _BLOCK.finditer(text):
        line = text.count("\n", 0, block.start("language")) + 1
        if block["mark"] not in (None, "skip", "fails"):
            raise ManualError(f"{name}:{line - 1}: unknown marker {block['mark']!r}; use skip or fails")
        if block["language"] in _LANGUAGES and block["mark"] != "skip":
            examples.append(Example(line, block["language"], block["code"], block["output"], block["mark"] == "fails"))
    prose = _BLOCK.sub(lambda block: "\n" * block.group().count("\n"), text)
    for number, content in enumerate(prose.splitlines(), 1):
        if content.lstrip().startswith(("```", "<!-- example")):
            raise ManualError(f"{name}:{number}: an indented or unclosed code block, or a marker without a block")
    return Page(name, examples)


def read_page(name: str) -> Page:
    """Reads a page by its path from the repository's root."""
    return parse(name, (REPOSITORY / name).read_text(encoding="utf-8"))


def manual_pages() -> list[str]:
    """Every page below docs/, by its path from the repository's root."""
    paths = (REPOSITORY / "docs").rglob("*.md")
    return sorted(str(path.relative_to(REPOSITORY)) for path in paths if path.name != "SUMMARY.md")


def guides() -> list[str]:
    """The pages whose examples run. Those of sources need other servers, and decisions have none."""
    return ["README.md", *(name for name in manual_pages() if not name.startswith(_WITHOUT_EXAMPLES))]


def without_blocks(page: Path) -> str:
    """A page's text without its code blocks."""
    return re.sub(r"^```.*?^```", "", page.read_text(encoding="utf-8"), flags=re.MULTILINE | re.DOTALL)


def links(page: Path) -> list[tuple[str, str]]:
    """The path and anchor of each relative link. Either may be empty."""
    return re.findall(r"\]\(([^):#\s]*)#?([^):\s]*)\)", re.sub(r"`.*?`", "", without_blocks(page)))
