-- The event triggers of a shared publication, whose name replaces the at sign. None lets an error reach the application.
CREATE SCHEMA "@";
COMMENT ON SCHEMA "@" IS 'Ancho drops this schema with its publication of the same name.';

-- Takes a table out of the publication in the transaction that takes its replica identity.
CREATE FUNCTION "@".unpublish() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off AS $$
DECLARE
    blocked record;
    altered regclass;
BEGIN
    IF current_setting('ancho.sets_identity', true) = 'on' THEN
        RETURN;
    END IF;
    IF TG_TAG LIKE 'DROP %' OR EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE schema_name <> 'pg_temp') THEN
        FOR blocked IN /* blocking */ LOOP
            BEGIN
                EXECUTE 'ALTER PUBLICATION "@" DROP TABLE ONLY ' || blocked.name;
            EXCEPTION WHEN lock_not_available THEN
                -- Another migration has locked the publication. Waiting for it would keep this table locked, and could deadlock.
                PERFORM set_config('ancho.sets_identity', 'on', true);
                FOR altered IN
                    SELECT DISTINCT c.oid FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
                    WHERE l.pid = pg_backend_pid() AND l.mode = 'AccessExclusiveLock' AND c.relkind = 'r' AND c.relreplident <> 'f'
                        AND (c.oid = blocked.root OR blocked.root IN (SELECT pg_partition_ancestors(c.oid)))
                LOOP
                    EXECUTE 'ALTER TABLE ' || altered::text || ' REPLICA IDENTITY FULL';
                    RAISE WARNING 'Ancho set REPLICA IDENTITY FULL on %, whose updates would otherwise fail', altered;
                END LOOP;
                PERFORM set_config('ancho.sets_identity', 'off', true);
            END;
        END LOOP;
    END IF;
EXCEPTION WHEN OTHERS THEN
    RAISE LOG 'Ancho could not check its publication: %', SQLERRM;
END $$;

-- The server refuses SET UNLOGGED, and SET EXPRESSION of a virtual column, for a published table. Both end its stream anyway.
-- It waits for locks as long as the statement would, which otherwise fails.
CREATE FUNCTION "@".make_way() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on SET jit = off AS $$
DECLARE
    altered regclass;
BEGIN
    IF current_query() !~* '\mset\s+(unlogged|expression)\M' THEN
        RETURN;
    END IF;
    FOR altered IN
        SELECT DISTINCT c.oid
        FROM regexp_matches(current_query(),
                'alter\s+table\s+(?:if\s+exists\s+)?(?:only\s+)?((?:"[^"]+"|[\w.])+)\s[^;]*\mset\s+(?:unlogged|expression)\M', 'gi') named,
            pg_publication p
        JOIN pg_publication_rel r ON r.prpubid = p.oid
        JOIN pg_class c ON c.oid = r.prrelid
        JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE p.pubname = '@' AND pg_has_role(session_user, c.relowner, 'MEMBER')
            AND parse_ident(named[1])::name[] IN (ARRAY[c.relname], ARRAY[n.nspname, c.relname])
    LOOP
        EXECUTE 'ALTER PUBLICATION "@" DROP TABLE ONLY ' || altered::text;
    END LOOP;
EXCEPTION WHEN OTHERS THEN
    RAISE LOG 'Ancho could not check its publication: %', SQLERRM;
END $$;

-- The last rewrite of each table. It is unlogged, so that no publication has it.
CREATE UNLOGGED TABLE "@".rewrites (relation oid PRIMARY KEY, old_file oid, was_cast bool);
-- Otherwise pg_dump would fail for other roles.
GRANT USAGE ON SCHEMA "@" TO PUBLIC;
GRANT SELECT ON "@".rewrites TO PUBLIC;

-- The catalog does not say whether ALTER COLUMN TYPE had a USING clause that changed values. Only the statement does.
CREATE FUNCTION "@".note_rewrite() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET standard_conforming_strings = on AS $$
DECLARE
    rewritten oid := pg_event_trigger_table_rewrite_oid();
    sql text := current_query();
    callers text;
BEGIN
    GET DIAGNOSTICS callers = PG_CONTEXT;
    IF length(sql) < 4000 THEN
        sql := regexp_replace(sql,
            '\s("?\w+"?)\s+(?:set\s+data\s+)?type\s+([\w ]+(?:\([\d, ]+\))?)\s+using\s+\1::\2\s*(?:[,;]|$)', ' ', 'gi');
    END IF;
    INSERT INTO "@".rewrites
    SELECT rewritten, pg_relation_filenode(rewritten),
        pg_event_trigger_table_rewrite_reason() = 4 AND strpos(callers, chr(10)) = 0 AND sql !~* '\musing\M'
    WHERE EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = rewritten)
    ON CONFLICT (relation) DO UPDATE SET old_file = excluded.old_file, was_cast = excluded.was_cast;
EXCEPTION WHEN OTHERS THEN
    RAISE LOG 'Ancho could not record a rewrite: %', SQLERRM;
END $$;

CREATE EVENT TRIGGER "@" ON ddl_command_end
WHEN TAG IN ('ALTER TABLE', 'CREATE TABLE', 'DROP INDEX', 'DROP TYPE', 'DROP DOMAIN', 'DROP EXTENSION', 'DROP SCHEMA')
EXECUTE FUNCTION "@".unpublish();
CREATE EVENT TRIGGER "@_rewrite" ON table_rewrite EXECUTE FUNCTION "@".note_rewrite();
CREATE EVENT TRIGGER "@_before" ON ddl_command_start WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION "@".make_way();
ALTER EVENT TRIGGER "@_before" ENABLE ALWAYS;
ALTER EVENT TRIGGER "@" ENABLE ALWAYS;
ALTER EVENT TRIGGER "@_rewrite" ENABLE ALWAYS;
