-- What pg_dump, pg_restore, pgAdmin, Flyway and Liquibase send
SET DATESTYLE = ISO; SET INTERVALSTYLE = POSTGRES; SET extra_float_digits TO 3; SET synchronize_seqscans TO off; SHOW synchronize_seqscans
SET statement_timeout = 0; SET lock_timeout = 0; SET idle_in_transaction_session_timeout = 0; SHOW lock_timeout
SET client_encoding = 'UTF8'; SET standard_conforming_strings = on; SET check_function_bodies = false; SET xmloption = content
SET default_tablespace = ''; SET default_table_access_method = heap; SET default_with_oids = false; SET escape_string_warning = off
SELECT set_config(name, 'x', false) FROM pg_settings WHERE name = 'no_such_setting'
SELECT set_config('bytea_output', 'hex', false) FROM pg_show_all_settings() WHERE name = 'bytea_output'
SELECT current_setting('lc_collate') LIKE 'C%', current_setting('block_size'), current_setting('max_prepared_transactions')
SET lc_collate = 'C'
RESET block_size
SET server_version = '9.6'
-- Types, units and ranges
SET work_mem = '64MB'; SHOW work_mem
SET work_mem = 2048; SELECT current_setting('work_mem'), setting, unit, vartype, min_val, source FROM pg_settings WHERE name = 'work_mem'
SET work_mem = '1.5GB'; SHOW work_mem
RESET work_mem; SHOW work_mem
SET work_mem = 1
SET work_mem = '1 parsec'
SET temp_buffers = '16MB'; SELECT current_setting('temp_buffers'), setting, unit FROM pg_settings WHERE name = 'temp_buffers'
SET lock_timeout = '120s'; SELECT current_setting('lock_timeout'), setting, unit FROM pg_settings WHERE name = 'lock_timeout'
SET lock_timeout = -1
SET statement_timeout = '90s'; SELECT setting, unit, vartype FROM pg_settings WHERE name = 'statement_timeout'
SET random_page_cost = 1.1; SET enable_seqscan = false; SELECT current_setting('random_page_cost'), current_setting('enable_seqscan')
SET enable_seqscan = maybe
SET synchronous_commit = false; SET jit = off; SET plan_cache_mode = 'FORCE_CUSTOM_PLAN'; SELECT setting, enumvals FROM pg_settings WHERE name IN ('synchronous_commit', 'plan_cache_mode') ORDER BY name
SET plan_cache_mode = 'sometimes'
SET no_such_setting = 1
SELECT name FROM pg_settings WHERE lower(name) IN ('timezone', 'datestyle') ORDER BY name
RESET ALL; SELECT current_setting('lock_timeout'), current_setting('enable_seqscan'), current_setting('random_page_cost')
BEGIN; SET work_mem = '1MB'; SAVEPOINT a; SET LOCAL work_mem = '2MB'; SHOW work_mem; ROLLBACK TO a; SHOW work_mem; ROLLBACK; SHOW work_mem
-- Custom settings
SELECT current_setting('app.tenant', true)
SELECT current_setting('app.tenant')
SHOW app.tenant
SET app.tenant = 'Ann''s'; SHOW app.tenant
SET App.Tenant TO 42; SELECT current_setting('APP.tenant')::int + 1
SET "app.a.b" = -1.5; SHOW app.a.b
BEGIN; SET LOCAL app.tenant = 'b'; SET LOCAL app.other = on; SHOW app.tenant; COMMIT; SELECT current_setting('app.tenant'), current_setting('app.other')
RESET app.tenant; SHOW app.tenant
SET app.tenant = 'c'; RESET ALL; SHOW app.tenant
SELECT count(*) FROM pg_settings WHERE name LIKE 'app.%'
-- set_config
SELECT set_config('app.' || n, n, false) FROM (VALUES ('x'), ('y')) v (n)
SELECT current_setting('app.x'), current_setting('app.y')
SELECT set_config('app.x', 'brief', true)
SELECT set_config('app.x', 'lost', false), 1 / (random() * 0)::int
SELECT CASE WHEN random() > 2 THEN set_config('app.x', 'never', false) END
EXPLAIN SELECT set_config('app.x', 'explained', false) FROM no_such_table
SHOW app.x
SELECT set_config('app.x', NULL, false), set_config('work_mem', '8192', false)
SELECT set_config('no_such_setting', 'x', false)
