"""SQLMesh's plans, with its state in the same database: each kind of model, a second environment, and new columns."""

import tempfile
from pathlib import Path
from urllib.parse import urlsplit

from sqlmesh import Context

from .. import Observations
from . import catalog, rows, write

CONFIG = """
disable_anonymized_analytics: true
model_defaults: {{dialect: postgres, start: 2024-01-01}}
gateways:
  main:
    connection: {{type: postgres, host: {0.hostname}, port: {0.port}, user: {0.username}, password: '', database: ancho}}
"""
SEED = "id,rider,km,day\n1,Uma,10,2024-01-01\n2,Vic,4,2024-01-02\n"
PROJECT = {
    "seeds/rides.csv": SEED,
    "models/rides.sql": """MODEL (name bikes.rides, kind SEED (path '../seeds/rides.csv'),
        columns (id INT, rider TEXT, km INT, day DATE));""",
    "models/daily.sql": """MODEL (name bikes.daily, kind INCREMENTAL_BY_TIME_RANGE (time_column day, forward_only true));
        SELECT day, SUM(km)::BIGINT AS km /* more */ FROM bikes.rides
        WHERE day BETWEEN @start_date AND @end_date GROUP BY day""",
    "models/latest.sql": """MODEL (name bikes.latest, kind INCREMENTAL_BY_UNIQUE_KEY (unique_key id));
        SELECT id, rider, km FROM bikes.rides""",
    "models/totals.sql": """MODEL (name bikes.totals, kind FULL, description 'By rider',
        audits (not_null(columns := (rider)), unique_values(columns := (rider))));
        SELECT rider, SUM(km)::BIGINT AS km FROM bikes.rides GROUP BY rider""",
    "models/far.sql": "MODEL (name bikes.far, kind VIEW); SELECT rider FROM bikes.totals WHERE km > 5",
    "models/history.sql": """MODEL (name bikes.history, kind SCD_TYPE_2_BY_COLUMN (unique_key id, columns [km]));
        SELECT id, rider, km FROM bikes.rides""",
}
CHANGES = {
    "seeds/rides.csv": SEED.replace("Vic,4", "Vic,6") + "3,Uma,7,2024-01-04\n",
    "models/daily.sql": PROJECT["models/daily.sql"].replace("/* more */", ", COUNT(*) AS rides"),
}
MODELS = ["rides", "daily", "latest", "totals", "far", "history"]


def plan(project: Path, environment: str, day: str) -> Observations:
    context = Context(paths=project)
    applied = context.plan(environment, execution_time=day, auto_apply=True, no_prompts=True, skip_tests=True)
    yield "new versions", sorted(snapshot.name for snapshot in applied.new_snapshots)
    yield "run", context.run(environment, execution_time=day, skip_janitor=True).name
    context.close()


def observe(url: str) -> Observations:
    queries = [f"SELECT * FROM bikes.{model}" for model in MODELS]
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory)
        write(project, PROJECT | {"config.yaml": CONFIG.format(urlsplit(url))})
        yield from plan(project, "prod", "2024-01-03")
        yield from rows(url, *queries)
        write(project, CHANGES)
        yield from plan(project, "dev", "2024-01-05")
        yield from rows(url, "SELECT * FROM bikes__dev.totals", "SELECT * FROM bikes.totals")
        yield from plan(project, "prod", "2024-01-05")
        yield from rows(url, *queries)
        context = Context(paths=project)
        context.invalidate_environment("dev")
        yield "janitor", context.run_janitor(ignore_ttl=True)
        context.close()
    yield from catalog(url)
