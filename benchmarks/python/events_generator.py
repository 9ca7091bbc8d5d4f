"""Writes the tables of the event analytics and dashboard benchmarks with DuckDB.

Arguments: the scale factor, an empty folder that receives `<table>/part-<i>.parquet`, and the suite. Prints a JSON
object: `rows` per table. Every value is a hash of its row number, so a scale always gives the same rows.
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
# `steep` favours them more, and `zipf` gives the k-th a share of about 1/k. `sparse` spreads numbers over 63 bits.
MACROS = """
CREATE MACRO draw(i, stream, n) AS (hash(i::BIGINT * 64 + stream) % n::UBIGINT)::BIGINT;
CREATE MACRO skewed(i, stream, n) AS draw(i, stream, n) * draw(i, stream + 32, n + 1) // n;
CREATE MACRO pick(i, stream, choices) AS choices[1 + draw(i, stream, len(choices))];
CREATE MACRO fraction(i, stream) AS (hash(i::BIGINT * 256 + stream) >> 40)::DOUBLE / 16777216;
CREATE MACRO steep(i, stream, n) AS floor(n * fraction(i, stream) * fraction(i, stream) * fraction(i, stream))::BIGINT;
CREATE MACRO zipf(i, stream, n) AS floor(pow(n + 1, fraction(i, stream)))::BIGINT - 1;
CREATE MACRO favour(i, stream, choices) AS choices[1 + steep(i, stream, len(choices))];
CREATE MACRO sparse(i, stream) AS (hash(i::BIGINT * 256 + stream) >> 1)::BIGINT - 4611686018427387904;
CREATE MACRO word(i, stream) AS favour(i, stream, ['garden', 'Kitchen', 'winter', 'bicycle', 'Lantern', 'travel',
    'coffee', 'Größe', 'wooden', 'repair', 'Harbour', 'crème', 'telescope', 'blanket', 'Mountain', 'recipe', 'violin',
    'погода', 'ceramic', 'Orchard', 'notebook', 'sailing', 'granite', 'Festival', 'compass', 'saffron', 'Origami']);
CREATE MACRO moment(i, step) AS TIMESTAMP '2025-01-01' + to_microseconds(i * step + draw(i, 0, step));
CREATE MACRO service_name(n) AS ['gateway', 'search', 'billing', 'storage', 'mail', 'login'][1 + n % 6] || '-' || n // 6;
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

# A visit's views are close in time. One visit in 30 is a crawler's.
PAGEVIEWS = """
SELECT i AS view_id, moment(i, {step}) AS ts, moment(i, {step})::DATE AS view_date,
    sparse(i, 1) AS nonce, sparse(visit, 2) AS visit_id, sparse(visitor, 3) AS visitor_id, sparse(page, 4) AS page_id,
    CASE WHEN visitor % 4 = 1 THEN sparse(visitor, 5) END AS member_id,
    site::INTEGER AS site_id, draw(visitor, 6, 4294967296) AS address, zipf(visitor, 7, 8000)::INTEGER AS city_id,
    concat('https://site', site, '.example.com/', word(page, 8), '/', word(page, 9), '-', word(page, 10), '/', page,
        CASE WHEN page % 3 = 1 THEN '?source=newsletter&layout=compact&token=' || hex(hash(page)) END) AS url,
    concat_ws(' ', word(page, 9), word(page, 10), 'and', word(page, 11), '- guide', page % 977, '| The', word(site, 12),
        'magazine') AS title,
    CASE WHEN visit % 5 < 3 THEN concat('https://', word(visit, 13), zipf(visit, 14, 300), '.example.org/links/',
        word(visit, 15), '?position=', zipf(visit, 16, 5000)) ELSE '' END AS referrer,
    CASE WHEN draw(i, 17, 7) = 0 THEN concat_ws(' ', word(i, 18), word(i, 19), zipf(i, 20, 2000)) ELSE '' END AS terms,
    concat('Agent/5.0 (', favour(visitor, 21, ['Phone; arm64', 'Desktop; x86_64', 'Tablet; arm64', 'Television']),
        ') Renderer/537.36 (compatible; standards mode) Release/', 140 - steep(visitor, 22, 60)) AS agent,
    favour(visitor, 21, ['phone', 'desktop', 'tablet', 'television']) AS device,
    favour(visitor, 23, ['US', 'IN', 'BR', 'DE', 'GB', 'JP', 'FR', 'MX', 'CA', 'ES', 'IT', 'AU', 'PL', 'NZ']) AS country,
    favour(visitor, 24, ['en', 'es', 'pt', 'de', 'ja', 'fr', 'it', 'pl']) AS locale,
    favour(visit, 25, ['direct', 'search', 'social', 'email', 'partner']) AS channel,
    CASE WHEN visit % 11 = 0 THEN word(visit, 26) || '-' || steep(visit, 27, 40) END AS campaign,
    favour(visitor, 28, [390, 1920, 412, 1366, 1536, 768, 2560, 3840])::SMALLINT AS screen_width,
    (20 + steep(i, 29, 30000))::INTEGER AS load_ms, steep(i, 30, 1800)::INTEGER AS dwell_seconds,
    draw(i, 31, 101)::SMALLINT AS scroll_percent, visit % 30 = 0 AS is_crawler, draw(visit, 32, 4) = 0 AS is_bounce,
    CASE WHEN draw(i, 33, 40) = 0 THEN ((99 + steep(i, 34, 90000)) * 0.01)::DECIMAL(12, 2) END AS revenue,
    fraction(i, 35) AS score,
    concat('{{"theme":"', favour(visitor, 36, ['light', 'dark', 'contrast']), '","experiment":{{"id":',
        steep(visit, 37, 40), ',"arm":"', pick(visitor, 38, ['a', 'b']), '"}}}}') AS properties,
    {custom_columns}
FROM (
    SELECT i, i // 2000 * 600 + draw(i, 40, 600) AS visit,
        CASE WHEN visit % 30 = 0 THEN zipf(visit, 41, 50) ELSE steep(visit, 42, {pageviews}) END AS visitor,
        zipf(visit, 43, 3000) AS site, site + 3001 * zipf(i, 44, 1 + {pageviews} // 2500) AS page
    FROM range({first}, {end}) rows(i)
)
"""

# What sites define for themselves: most values are the default.
CUSTOM_COLUMNS = [
    *(f"(fraction(visit, {50 + n}) < {0.5 / n})::SMALLINT AS goal_{n}" for n in range(1, 31)),
    *(
        f"CASE WHEN site % {n} = 0 THEN steep(i, {90 + n}, {50 * n})::INTEGER ELSE 0 END AS metric_{n}"
        for n in range(1, 26)
    ),
    *(f"CASE WHEN site % 40 = {n} THEN word(visit, {120 + n}) ELSE '' END AS label_{n}" for n in range(1, 11)),
    *(f"CASE WHEN site % 20 = {n} THEN sparse(visitor, {140 + n}) END AS partner_id_{n}" for n in range(1, 6)),
]

REQUESTS = """
SELECT i AS request_id, moment(i, {step}) AS ts, sparse(trace, 1) AS trace_id,
    sparse(steep(trace, 2, {accounts}), 0) AS account_id,
    CASE WHEN draw(i, 3, 10) = 0 THEN sparse(draw(i, 4, {accounts}), 0) END AS target_id,
    service_name(steep(i, 5, 48)) AS service, 'node-' || steep(i, 6, 900) || '.internal.example.com' AS host,
    favour(i, 7, ['GET', 'POST', 'PUT', 'DELETE']) AS method,
    concat('/v2/', word(i, 8), '/', zipf(i, 9, {accounts})) AS path,
    (CASE WHEN draw(i, 10, 10) = 0 THEN favour(i, 11, [404, 500, 429, 403, 503]) ELSE 200 END)::INTEGER AS status,
    latency::INTEGER AS latency_ms, zipf(i, 12, 50000000) AS size,
    CASE WHEN draw(i, 13, 20) > 0 THEN latency * fraction(i, 14) END AS cpu_ms,
    (steep(i, 15, 100000) * 0.0001)::DECIMAL(12, 4) AS cost, draw(steep(trace, 16, {requests}), 17, 4294967296) AS address,
    concat(favour(i, 18, ['Request completed and the response was sent to the client', 'Cache miss, asking the origin',
        'Retrying after a connection reset by the upstream server', 'Slow statement exceeded its budget',
        'Upstream TIMEOUT while waiting for the response headers']), ': shard=', steep(i, 19, 500), ' topic=',
        word(i, 20), ' span=', hex(hash(i))) AS message,
    concat('{{"region":"', favour(trace, 21, ['east', 'west', 'north', 'south']), '","retries":', steep(i, 22, 5),
        ',"cache":{{"hit":', draw(i, 23, 3) > 0, ',"age":', steep(i, 24, 86400), '}},"tags":["', word(i, 25), '","',
        word(i, 26), '"]}}') AS attributes
FROM (
    SELECT i, i // 1000 * 250 + draw(i, 27, 250) AS trace, 1 + steep(i, 28, 20000) AS latency
    FROM range({first}, {end}) rows(i)
)
"""

# The first 20 accounts are the roots of a forest.
ACCOUNTS = """
SELECT sparse(i, 0) AS account_id, CASE WHEN i >= 20 THEN sparse(draw(i, 30, 1 + i // 2), 0) END AS parent_id,
    concat_ws(' ', word(i, 31), word(i, 32), i) AS name, favour(i, 33, ['free', 'plus', 'team', 'enterprise']) AS tier
FROM range({first}, {end}) rows(i)
"""

# Ranges of addresses, with gaps between them.
NETWORKS = """
SELECT i * (4294967296 // {networks}) AS first_address,
    first_address + draw(i, 34, 4294967296 // {networks}) AS last_address, 'carrier ' || zipf(i, 35, 200) AS carrier
FROM range({first}, {end}) rows(i)
"""

DEPLOYS = """
SELECT i AS deploy_id, moment(i, {step}) AS deployed_at, service_name(draw(i, 36, 48)) AS service,
    'team ' || steep(i, 37, 30) AS team
FROM range({first}, {end}) rows(i)
"""

# Some overlap. They cover the same share of the time at every scale.
INCIDENTS = """
SELECT i AS incident_id, moment(i, {step}) AS opened_at, opened_at + to_microseconds(steep(i, 38, {step})) AS closed_at,
    service_name(steep(i, 39, 48)) AS service, (1 + draw(i, 40, 4))::INTEGER AS severity
FROM range({first}, {end}) rows(i)
"""

# Two years in the order of time. `replaces` names any sale, so that a join on it moves every row.
SALES = """
SELECT i AS sale_id, DATE '2023-01-01' + (i * 730 // {sales})::INTEGER AS sold_on,
    steep(i, 1, {customers})::INTEGER AS customer_id, zipf(i, 2, {items})::INTEGER AS item_id,
    steep(i, 3, {stores})::INTEGER AS store_id, favour(i, 4, ['store', 'web', 'app', 'phone', 'partner']) AS channel,
    (1 + steep(i, 5, 20))::INTEGER AS quantity, ((100 + steep(i, 6, 200000)) * 0.01)::DECIMAL(12, 2) AS amount,
    draw(i, 7, {sales}) AS replaces, concat_ws('/', md5(i::VARCHAR), word(i, 8), sha256(i::VARCHAR)) AS receipt
FROM range({first}, {end}) rows(i)
"""

CUSTOMERS = """
SELECT i::INTEGER AS customer_id, 'customer ' || i AS customer_name,
    favour(i, 10, ['private', 'trade', 'public', 'reseller']) AS segment
FROM range({first}, {end}) rows(i)
"""

ITEMS = """
SELECT i::INTEGER AS item_id, 'brand ' || zipf(i, 11, 300) AS brand,
    favour(i, 12, ['food', 'clothes', 'garden', 'toys', 'books', 'audio', 'sports', 'office']) AS category
FROM range({first}, {end}) rows(i)
"""

STORES = """
SELECT i::INTEGER AS store_id, favour(i, 13, ['north', 'south', 'east', 'west', 'centre', 'islands']) AS region
FROM range({first}, {end}) rows(i)
"""

ORDERS = """
SELECT i AS order_id, DATE '2023-01-01' + (i * 730 // {orders})::INTEGER AS placed_on,
    favour(i, 14, ['delivered', 'open', 'returned']) AS status, draw(i, 15, 10)::INTEGER AS priority,
    steep(i, 16, {customers})::INTEGER AS customer_id, ((100 + steep(i, 17, 500000)) * 0.01)::DECIMAL(12, 2) AS total
FROM range({first}, {end}) rows(i)
"""

# For each table its query, its rows at scale 1, and its fewest rows. The fact table comes first.
SUITES = {
    "shop": {
        "events": (EVENTS, 10_000_000, 0),
        "users": (USERS, 500_000, 0),
        "products": (PRODUCTS, 20_000, 1000),
        "campaigns": (CAMPAIGNS, 0, 200),
    },
    "web": {"pageviews": (PAGEVIEWS, 5_000_000, 0)},
    "log": {
        "requests": (REQUESTS, 5_000_000, 0),
        "accounts": (ACCOUNTS, 250_000, 0),
        "networks": (NETWORKS, 50_000, 0),
        "deploys": (DEPLOYS, 20_000, 100),
        "incidents": (INCIDENTS, 5000, 50),
    },
    "sales": {
        "sales": (SALES, 5_000_000, 0),
        "customers": (CUSTOMERS, 200_000, 0),
        "items": (ITEMS, 20_000, 1000),
        "stores": (STORES, 0, 400),
        "orders": (ORDERS, 10_000_000, 0),
    },
}


def main() -> None:
    scale, folder, tables = float(sys.argv[1]), Path(sys.argv[2]), SUITES[sys.argv[3]]
    rows = {table: max(fewest, round(count * scale)) for table, (_, count, fewest) in tables.items()}
    with duckdb.connect() as connection:
        connection.execute("SET enable_progress_bar = false")
        connection.execute(MACROS)
        for position, (table, (select, _, _)) in enumerate(tables.items()):
            (folder / table).mkdir()
            parts = PARTS if position == 0 else 1
            step = SPAN_MICROSECONDS // rows[table]
            for part in range(parts):
                first, end = rows[table] * part // parts, rows[table] * (part + 1) // parts
                file = str(folder / table / f"part-{part}.parquet").replace("'", "''")
                query = select.format(first=first, end=end, step=step, custom_columns=", ".join(CUSTOM_COLUMNS), **rows)
                connection.execute(f"COPY ({query}) TO '{file}' (COMPRESSION zstd)")
    print(json.dumps({"rows": rows}))


if __name__ == "__main__":
    main()
