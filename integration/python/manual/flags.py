"""docs/flags.md, from the `--help` of every command."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .pages import ManualError

_HEAD = """\
# Command-line reference

<!-- Generated from --help; do not edit. In integration/python, run: python3 -m manual flags --binary PATH -->

Every command and flag of `ancho`. The flags under the first heading apply to all commands.
[Configuration](configuration.md) explains the formats of sizes and durations.
"""
_BUILT_IN = ("-h, --help", "-V, --version")
# An argument's name is indented by at most 6 spaces, its description by 10.
_ARGUMENT = re.compile(r"^ {2,6}(\S.*)\n((?: {10}.*\n|\n)*)", re.MULTILINE)


@dataclass(frozen=True)
class Command:
    """What `--help` says of one command. Each argument is a row of a Markdown table."""

    about: str
    usage: str
    subcommands: list[str]
    arguments: list[str]


def _row(name: str, description: str) -> str:
    notes = dict(re.findall(r"^ *\[(env|default): (.*)\]$", description, re.MULTILINE))
    text = re.sub(r"^ *\[(env|default): .*\]$", "", description, flags=re.MULTILINE)
    text = re.sub(r"^ *- (\S+): +(.*)$", r"`\1` (\2)", text, flags=re.MULTILINE)
    paragraphs = [" ".join(paragraph.split()) for paragraph in re.split(r"\n\s*\n", text) if paragraph.strip()]
    code = [f"`{cell}`" if cell else "" for cell in (name, notes.get("default"), notes.get("env", "").split("=")[0])]
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in (*code, ". ".join(paragraphs))) + " |"


def parse(text: str) -> Command:
    """Reads the long help of clap."""
    about, found, rest = text.partition("\nUsage: ")
    if not found:
        raise ManualError(f"--help has no usage line:\n{text}")
    usage, *parts = re.split(r"^(\w[\w ]*):\n", rest, flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    names = re.findall(r"^  (\S+)", sections.pop("Commands", ""), re.MULTILINE)
    arguments = [argument for section in sections.values() for argument in _ARGUMENT.findall(section)]
    rows = [_row(name, description) for name, description in arguments if name not in _BUILT_IN]
    return Command(" ".join(about.split()), usage.strip(), [name for name in names if name != "help"], rows)


def _sections(binary: Path, path: list[str], inherited: list[str]) -> Iterator[str]:
    # An empty environment: the help shows the values of variables, and defaults could depend on HOME.
    result = subprocess.run([*path, "--help"], executable=binary, env={}, capture_output=True, check=False)
    if result.returncode != 0:
        raise ManualError(f"{' '.join(path)} --help failed: {result.stderr.decode()}")
    command = parse(result.stdout.decode())
    yield f"{'#' * max(2, len(path))} {' '.join(path)}\n\n{command.about}.\n\n`{command.usage}`\n"
    if rows := [row for row in command.arguments if row not in inherited]:
        yield "\n".join(["| argument | default | variable | meaning |", "|---|---|---|---|", *rows, ""])
    for name in command.subcommands:
        yield from _sections(binary, [*path, name], inherited + rows)


def page(binary: Path) -> str:
    """The text of the page."""
    return "\n".join([_HEAD, *_sections(binary, ["ancho"], [])])
