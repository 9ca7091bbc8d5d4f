"""Writes the tables of the event analytics benchmark with DuckDB.

Arguments: the scale factor, and an empty folder that receives `<table>/part-<i>.parquet`. Prints a JSON object: `rows`
per table. Every value is a hash of its row number, so a scale always gives the same rows.
"""

import json
import sys
from pathlib import Path

import duckdb

# Files of the fact table, each a consecutive time range.
PARTS = 4

# The events cover 90 days at every scale.
SPAN_MICROSECONDS = 90 * 86_400 * 1_000_000

# `draw` is a pseudo-random number in 0..n, independent for each `stream`; `skewed` favours the small ones.
MACROS = """
CREATE MACRO draw(i, stream, n) AS (hash(i::BIGINT * 64 + stream) % n::UBIGINT)::BIGINT;
CREATE MACRO skewed(i, stream, n) AS draw(i, stream, n) * draw(i, stream + 32, n + 1) // n;
CREATE MACRO pick(i, stream, choices) AS choices[1 + draw(i, stream, len(choices))];
"""

USERS = """
SELECT i::INTEGER AS user_id,
    'user' || i || '@' || pick(i, 20, ['example.com', 'example.org', 'example.net']) AS email,
    ['US', 'IN', 'BR', 'DE', 'GB', 'JP', 'FR', 'MX', 'CA', 'ES', 'IT', 'AU', 'PL', 'NL', 'SE', 'CH', 'NZ', 'PT', 'IE',
        'IS'][1 + skewed(i, 21, 20)] AS country,
    pick(i, 22, ['free', 'free', 'free', 'free', 'free', 'free', 'plus', 'plus', 'plus', 'team']) AS tier,
    DATE '2022-01-01' + draw(i, 23, 1096)::INTEGER AS signed_up
FROM range({first}, {end}) rows(i)
"""

PRODUCTS = """
SELECT i::INTEGER AS product_id,
    'product ' || i AS name,
    pick(i, 24, ['audio', 'books', 'clothes', 'food', 'games', 'garden', 'health', 'office', 'sports', 'toys'])
        AS category,
    'brand ' || draw(i, 25, 100) AS brand,
    ((100 + draw(i, 26, 49900)) * 0.01)::DECIMAL(12, 2) AS price
FROM range({first}, {end}) rows(i)
"""

CAMPAIGNS = """
SELECT i::INTEGER AS campaign_id,
    'campaign ' || i AS name,
    pick(i, 27, ['display', 'email', 'partner', 'search', 'social']) AS channel
FROM range({first}, {end}) rows(i)
"""

EVENTS = """
SELECT i AS event_id,
    TIMESTAMP '2025-01-01' + to_microseconds(i * {step} + draw(i, 0, {step})) AS ts,
    draw(i, 1, {users})::INTEGER AS user_id,
    skewed(i, 2, {products})::INTEGER AS product_id,
    CASE WHEN draw(i, 3, 10) < 4 THEN skewed(i, 4, {campaigns})::INTEGER END AS campaign_id,
    i // 1000 * 200 + draw(i, 5, 200) AS session_id,
    pick(i, 6, ['view', 'view', 'view', 'view', 'view', 'click', 'click', 'search', 'cart', 'purchase']) AS kind,
    pick(i, 7, ['phone', 'phone', 'phone', 'desktop', 'desktop', 'tablet']) AS device,
    'https://shop.example.com/' || pick(i, 8, ['catalog', 'offers', 'search', 'reviews', 'checkout'])
        || '/page-' || skewed(i, 9, {products}) AS url,
    (1 + skewed(i, 10, 10))::INTEGER AS quantity,
    ((100 + skewed(i, 11, 200000)) * 0.01)::DECIMAL(12, 2) AS amount,
    skewed(i, 12, 60000)::INTEGER AS duration_ms
FROM range({first}, {end}) rows(i)
"""


def main() -> None:
    scale, folder = float(sys.argv[1]), Path(sys.argv[2])
    rows = {
        "events": round(10_000_000 * scale),
        "users": round(500_000 * scale),
        "products": max(1000, round(20_000 * scale)),
        "campaigns": 200,
    }
    step = SPAN_MICROSECONDS // rows["events"]
    selects = {"events": EVENTS, "users": USERS, "products": PRODUCTS, "campaigns": CAMPAIGNS}
    with duckdb.connect() as connection:
        connection.execute("SET enable_progress_bar = false")
        connection.execute(MACROS)
        for table, select in selects.items():
            (folder / table).mkdir()
            parts = PARTS if table == "events" else 1
            for part in range(parts):
                first, end = rows[table] * part // parts, rows[table] * (part + 1) // parts
                file = str(folder / table / f"part-{part}.parquet").replace("'", "''")
                query = select.format(first=first, end=end, step=step, **rows)
                connection.execute(f"COPY ({query}) TO '{file}' (COMPRESSION zstd)")
    print(json.dumps({"rows": rows}))


if __name__ == "__main__":
    main()
