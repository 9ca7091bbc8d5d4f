"""Migrates the database of the `PG*` variables, and prints what the ORM then finds."""

import os

import django
from django.conf import settings
from django.core.management import call_command

BUILT_IN = ["admin", "auth", "contenttypes", "sessions", "sites", "flatpages", "redirects"]

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}},
    INSTALLED_APPS=[*(f"django.contrib.{app}" for app in BUILT_IN), f"{__package__}.library"],
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    SECRET_KEY="only for this test",
    SITE_ID=1,
    TIME_ZONE="UTC",
)
django.setup()

# Models can be imported only after the set-up.
from . import queries

call_command("migrate")
call_command("makemigrations", "library", check=True)
queries.show_migrated()
call_command("migrate", "library", "zero")
call_command("migrate")
queries.use_built_in_apps()
queries.write()
queries.read()
queries.use_transactions()
queries.introspect()
call_command("flush", interactive=False)
queries.show_flushed()
