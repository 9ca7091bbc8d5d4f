"""Builds the manual as a site with mdBook, and checks the links of the result."""

import os
import posixpath
import re
import shutil
import subprocess
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from . import REPOSITORY
from .pages import ManualError, links

_MDBOOK = "mdbook=0.5.2"
_SUMMARY = REPOSITORY / "docs/SUMMARY.md"
# mdBook puts a copy of the first page here, whose relative links would be wrong.
_FRONT_PAGE = """<!DOCTYPE html>
<meta charset="utf-8"><meta http-equiv="refresh" content="0; url=docs/index.html">
<title>Ancho</title><a href="docs/index.html">The manual</a>
"""


def _from_root(path: str) -> str:
    return posixpath.normpath(f"docs/{path}")


def chapters() -> list[str]:
    """The pages that SUMMARY.md lists, by their paths from the repository's root."""
    return [_from_root(path) for path, _ in links(_SUMMARY)]


def _mdbook() -> Path:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    prefix = cache / "ancho" / _MDBOOK.replace("=", "-")
    if not (prefix / "bin/mdbook").exists():
        if not shutil.which("micromamba"):
            raise ManualError(f"install micromamba, which installs {_MDBOOK} from conda-forge")
        shutil.rmtree(prefix, ignore_errors=True)
        install = ["micromamba", "create", "-y", "-q", "--override-channels", "-c", "conda-forge", "-p", str(prefix)]
        if subprocess.run([*install, _MDBOOK], check=False).returncode != 0:
            raise ManualError(f"micromamba could not install {_MDBOOK}")
    return prefix / "bin/mdbook"


def _copy(path: Path, root: Path) -> None:
    target = root / path.relative_to(REPOSITORY)
    target.parent.mkdir(parents=True, exist_ok=True)
    if path.is_dir():
        shutil.copytree(path, target, dirs_exist_ok=True)
    else:
        shutil.copyfile(path, target)


def _stage(book: Path) -> None:
    """Copies the pages, and the other files that they link to, so that relative links hold as in the repository."""
    for name in ("book.toml", "docs/site.css"):
        _copy(REPOSITORY / name, book)
    for name in chapters():
        page = REPOSITORY / name
        _copy(page, book / "src")
        for path, _ in links(page):
            target = (page.parent / path).resolve()
            if path and target.suffix != ".md" and target.exists():
                _copy(target, book / "src")
    summary = re.sub(r"(?<=\]\()[^)]+", lambda path: _from_root(path[0]), _SUMMARY.read_text(encoding="utf-8"))
    (book / "src/SUMMARY.md").write_text(summary, encoding="utf-8")


def build(site: Path) -> None:
    """Replaces the directory with the site."""
    # mdBook empties the directory, and marks its output with this file.
    if site.exists() and any(site.iterdir()) and not (site / ".nojekyll").exists():
        raise ManualError(f"{site} has files that are not the manual's; name another directory")
    with tempfile.TemporaryDirectory() as book:
        _stage(Path(book))
        command = [str(_mdbook()), "build", book, "--dest-dir", str(site.resolve())]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    # It only warns of text that it takes for an HTML tag, which readers would not see.
    if result.returncode != 0 or "WARN" in result.stderr:
        raise ManualError(f"mdBook reports:\n{result.stderr}")
    (site / "index.html").write_text(_FRONT_PAGE, encoding="utf-8")


class _Html(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, _tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if value and name == "id")
        self.links.update(value for name, value in attrs if value and name in ("href", "src"))


def dead_links(site: Path) -> list[str]:
    """The relative links of a built site that lead to no file or anchor."""
    site = site.resolve()
    pages = {path: _Html(path) for path in sorted(site.rglob("*.html"))}
    dead = []
    for path, page in pages.items():
        for link in sorted(page.links):
            url = urlsplit(link)
            if url.scheme or url.netloc or url.path == "/":
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            lacks_anchor = url.fragment and target in pages and unquote(url.fragment) not in pages[target].anchors
            if lacks_anchor or not target.exists() or not target.is_relative_to(site):
                dead.append(f"{path.relative_to(site)}: {link}")
    return dead
