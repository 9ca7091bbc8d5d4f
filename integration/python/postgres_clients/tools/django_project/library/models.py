"""The models after the last migration."""

from django.db import models


class Author(models.Model):
    name = models.CharField(max_length=120, unique=True)
    born = models.DateField(null=True)


class Topic(models.Model):
    slug = models.SlugField(unique=True)


class Book(models.Model):
    author = models.ForeignKey(Author, models.CASCADE, related_name="books")
    title = models.TextField(db_comment="As on the cover")
    pages = models.PositiveIntegerField(default=0)
    price = models.DecimalField(max_digits=10, decimal_places=2, default=0)
    details = models.JSONField(default=dict)
    in_print = models.BooleanField(db_default=True)
    topics = models.ManyToManyField(Topic)

    class Meta:
        indexes = (models.Index(fields=["-price", "pages"], name="book_by_price"),)
        constraints = (
            models.UniqueConstraint(fields=["author", "title"], name="book_once"),
            models.CheckConstraint(condition=models.Q(price__gte=0), name="book_has_price"),
        )


class Loan(models.Model):
    id = models.UUIDField(primary_key=True)
    book = models.ForeignKey(Book, models.SET_NULL, null=True)
    began = models.DateTimeField()
    period = models.DurationField()
