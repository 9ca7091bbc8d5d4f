"""Loads the most used test binaries into huge pages of the page cache, which saves the tests many TLB misses.

Reads the output of `cargo nextest list --list-type binaries-only --message-format json`.
"""

import json
import mmap
import os
import sys
from contextlib import suppress
from pathlib import Path

HUGE_PAGE = 2 << 20
SUITES = ("ancho-integration::suite", "cayenne::engine")


def load(path: Path) -> None:
    """Needs a file system with large folios; on others it only reads the file."""
    with path.open("rb") as file:
        # Cached small pages would stay, and only clean ones can be dropped.
        os.fdatasync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapping:
            mapping.madvise(mmap.MADV_HUGEPAGE)
            _ = mapping[::HUGE_PAGE]


def main() -> None:
    """Skips what is not built, or what the kernel does not support."""
    binaries = json.load(sys.stdin)["rust-binaries"]
    suites = [Path(binaries[name]["binary-path"]) for name in SUITES]
    for path in [*suites, suites[0].parents[1] / "ancho"]:
        with suppress(OSError):
            load(path)


if __name__ == "__main__":
    main()
