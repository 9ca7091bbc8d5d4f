"""The first tables."""

from django.db import migrations, models


class Migration(migrations.Migration):
    operations = (
        migrations.CreateModel(
            "Writer",
            [
                ("id", models.AutoField("ID", primary_key=True, auto_created=True, serialize=False)),
                ("name", models.CharField(max_length=40)),
                ("nickname", models.CharField(max_length=20, null=True, db_index=True)),
            ],
        ),
        migrations.CreateModel(
            "Book",
            [
                ("id", models.BigAutoField("ID", primary_key=True, auto_created=True, serialize=False)),
                ("author", models.ForeignKey("library.Writer", models.CASCADE, related_name="books")),
                ("name", models.CharField(max_length=60)),
                ("pages", models.CharField(max_length=10, null=True)),
                ("price", models.DecimalField(max_digits=6, decimal_places=2, default=0)),
            ],
        ),
    )
