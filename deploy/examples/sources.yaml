# Datasets that stay up to date by themselves, for `ancho apply -f sources.yaml`. See docs/sources.md.
#
# Set PG_PASS and MYSQL_PASS in the environment of every scheduler and executor.
version: v1
kind: Cluster
name: sources

datasets:
  # Follows the table by logical replication. The server needs `wal_level = logical`.
  - from: postgres:public.accounts
    name: accounts
    params:
      pg_host: pg.example.com
      pg_db: bank
      pg_user: ancho
      pg_pass: ${secrets:PG_PASS}
    acceleration:
      refresh_mode: changes
      primary_key: id
      partition_by:
        - bucket(16, id)

  # Loads new and updated rows every minute, and keeps 90 days of them.
  - from: mysql:billing.invoices
    name: invoices
    time_column: updated_at
    params:
      mysql_host: mysql.example.com
      mysql_user: ancho
      mysql_pass: ${secrets:MYSQL_PASS}
    acceleration:
      refresh_mode: append
      primary_key: id
      refresh_check_interval: 1m
      refresh_append_overlap: 5m
      retention_period: 90d
      retention_check_enabled: true
      retention_check_interval: 1h

  # Reloads part of a lake table at 03:00 UTC. Credentials come from the environment.
  - from: delta_lake:s3://lake/products/
    name: products
    params:
      s3_region: eu-central-1
    acceleration:
      refresh_mode: full
      refresh_cron: "0 3 * * *"
      refresh_sql: SELECT id, name, price FROM products WHERE active
