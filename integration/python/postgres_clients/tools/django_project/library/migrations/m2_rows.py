"""Rows that the later migrations must keep."""

from typing import Any

from django.db import migrations


def fill(apps: Any, _editor: Any) -> None:
    writer = apps.get_model("library", "Writer").objects.create(name="Ines", nickname="I")
    for title, pages in [("Salt", "120"), ("Tides", None)]:
        apps.get_model("library", "Book").objects.create(author=writer, name=title, pages=pages, price=7.5)


class Migration(migrations.Migration):
    dependencies = (("library", "m1_tables"),)
    operations = (migrations.RunPython(fill, migrations.RunPython.noop),)
