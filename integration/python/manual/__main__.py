"""Runs the examples of the manual, generates the pages of flags and functions, or builds the site."""

import argparse
import signal
import sys
from pathlib import Path

from . import flags, generated, site
from .functions import render
from .pages import ManualError, guides, read_page
from .runner import run_pages


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m manual", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    run = commands.add_parser("run", help="run the examples on temporary clusters")
    run.add_argument("--base-port", type=int, help="the first port to use; by default free ones are found")
    run.add_argument(
        "--kafka-python",
        type=Path,
        default=Path.home() / ".cache/ancho/kafka/bin/python",
        help="a Python with the packages of kafka_broker/requirements.txt; by default that of the tests",
    )
    run.add_argument("pages", nargs="*", metavar="PAGE", help="a path from the repository's root; by default all")
    generate = commands.add_parser("flags", help="write the pages of flags from the binary's --help")
    generate.add_argument("--check", action="store_true", help="write nothing, and fail if a page is stale")
    functions = commands.add_parser("functions", help="write the function reference from its data files")
    functions.add_argument("--check", action="store_true", help="write nothing, and fail if a page is stale")
    for command in (run, generate):
        command.add_argument("--binary", type=Path, required=True, help="the ancho binary")
    build = commands.add_parser("site", help="build the site, and fail if it has a dead link")
    build.add_argument("directory", type=Path, help="where the site goes")
    return parser.parse_args()


def _site(directory: Path) -> bool:
    site.build(directory)
    dead = site.dead_links(directory)
    for link in dead:
        print(f"dead link in {link}")
    if dead:
        print("mend the link, or add the page that it names to docs/SUMMARY.md")
    return not dead


def main() -> int:
    """Returns 0 if the manual agrees with the binary."""
    arguments = _arguments()
    if arguments.command == "site":
        return 0 if _site(arguments.directory) else 1
    if arguments.command == "functions":
        return 0 if generated.update(render.files(), "functions", arguments.check) else 1
    binary = arguments.binary.resolve(strict=True)
    if arguments.command == "flags":
        return 0 if generated.update(flags.pages(binary), f"flags --binary {binary}", arguments.check) else 1
    # Clusters outlive their parent, so a test runner's SIGTERM has to unwind the stack to stop them.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    pages = [read_page(name) for name in arguments.pages or guides()]
    return 0 if run_pages(pages, binary, arguments.base_port, arguments.kafka_python.absolute()) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ManualError, OSError) as failure:
        sys.exit(f"error: {failure}")
