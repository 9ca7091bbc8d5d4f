"""Django's `migrate`, forwards and backwards, and its ORM. The project is in `django_project/`."""

import sys

from .. import Observations
from . import HERE, catalog, program


def observe(url: str) -> Observations:
    command = [sys.executable, "-B", "-m", "postgres_clients.tools.django_project"]
    yield from program(command, url, PYTHONPATH=str(HERE.parents[1]))
    yield from catalog(url)
