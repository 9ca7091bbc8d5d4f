"""New columns and tables."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("library", "m2_rows"),)
    operations = (
        migrations.AddField("Writer", "born", models.DateField(null=True)),
        migrations.AddField("Book", "details", models.JSONField(default=dict)),
        migrations.AddField("Book", "in_print", models.BooleanField(db_default=True)),
        migrations.CreateModel(
            "Topic",
            [
                ("id", models.BigAutoField("ID", primary_key=True, auto_created=True, serialize=False)),
                ("slug", models.SlugField(unique=True)),
            ],
        ),
        migrations.AddField("Book", "topics", models.ManyToManyField("library.Topic")),
        migrations.CreateModel(
            "Loan",
            [
                ("id", models.UUIDField(primary_key=True, serialize=False)),
                ("began", models.DateTimeField()),
                ("period", models.DurationField()),
            ],
        ),
        migrations.AddField("Loan", "book", models.ForeignKey("library.Book", models.SET_NULL, null=True)),
    )
