"""Constraints and an index on a table with rows."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("library", "m4_changes"),)
    operations = (
        migrations.AlterField("Book", "pages", models.PositiveIntegerField(default=0)),
        migrations.AddIndex("Book", models.Index(fields=["-price", "pages"], name="book_by_price")),
        migrations.AddConstraint("Book", models.UniqueConstraint(fields=["author", "title"], name="book_once")),
        migrations.AddConstraint(
            "Book", models.CheckConstraint(condition=models.Q(price__gte=0), name="book_has_price")
        ),
    )
