"""Tests of the parts that need no binary: python -m unittest manual.test_manual"""

import tempfile
import unittest
from pathlib import Path

from .pages import Example, ManualError, parse
from .site import build, dead_links

PAGE = """\
```sh
one
```

```text
1
```

<!-- example: skip -->
```sh
never
```

```yaml
a: b
```

<!-- example: fails -->
```sql
two
```
"""


class PagesTest(unittest.TestCase):
    def test_examples_have_their_lines_outputs_and_markers(self) -> None:
        expected = [Example(1, "sh", "one\n", "1\n"), Example(19, "sql", "two\n", fails=True)]
        self.assertEqual(parse("p.md", PAGE).examples, expected)

    def test_what_would_be_overlooked_is_an_error(self) -> None:
        for text in (
            "<!-- example: skpi -->\n```sh\nx\n```\n",
            "<!-- example: skip -->\n\n```sh\nx\n```\n",
            "  ```sh\n  x\n  ```\n",
            "```sh\nx\n",
        ):
            with self.subTest(text), self.assertRaisesRegex(ManualError, "p.md:1: "):
                parse("p.md", text)

    def test_output_must_match_whole_except_for_an_ellipsis(self) -> None:
        example = Example(1, "sh", "", "id … (1)\n")
        self.assertTrue(example.shows("id a\nb (1) \r\n"))
        self.assertFalse(example.shows("id a (2)\n"))
        self.assertFalse(example.shows("id a (1)\nmore\n"))


class SiteTest(unittest.TestCase):
    def test_a_missing_file_or_anchor_is_a_dead_link(self) -> None:
        links = ("#here", "a.html#here", "https://example.com/b.html", "#gone", "../", "b.html")
        with tempfile.TemporaryDirectory() as site:
            Path(site, "a.html").write_text('<h1 id="here">' + "".join(f'<a href="{link}">' for link in links))
            self.assertEqual(dead_links(Path(site)), ["a.html: #gone", "a.html: ../", "a.html: b.html"])

    def test_a_directory_with_other_files_is_not_replaced(self) -> None:
        with tempfile.TemporaryDirectory() as site:
            Path(site, "mine").touch()
            with self.assertRaisesRegex(ManualError, "not the manual's"):
                build(Path(site))
