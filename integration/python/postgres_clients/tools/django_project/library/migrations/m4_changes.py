"""Other names and types, also of a key that another table refers to."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("library", "m3_additions"),)
    operations = (
        migrations.RemoveField("Writer", "nickname"),
        migrations.AlterField("Writer", "name", models.CharField(max_length=120, unique=True)),
        migrations.RenameModel("Writer", "Author"),
        migrations.AlterField(
            "Author", "id", models.BigAutoField("ID", primary_key=True, auto_created=True, serialize=False)
        ),
        migrations.RenameField("Book", "name", "title"),
        migrations.AlterField("Book", "title", models.TextField(db_comment="As on the cover")),
        migrations.AlterField("Book", "price", models.DecimalField(max_digits=10, decimal_places=2, default=0)),
        migrations.AlterField("Book", "pages", models.PositiveIntegerField(null=True)),
    )
