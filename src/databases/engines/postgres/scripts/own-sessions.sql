-- A session belongs to its login, but a login acts as the database's owner, which cannot be a member of it in return. So pg_stat_activity,
-- pg_cancel_backend and pg_terminate_backend get wrappers that act as the login. Any session could do that with SET ROLE NONE, so they grant
-- nothing. No dump includes pg_catalog. See ADR 81.
SET default_transaction_read_only = off; SET synchronous_commit = local; SET lock_timeout = '1s'; SET search_path = pg_catalog;
-- The user's event triggers must not run as the admin.
SET session_replication_role = replica;
DO $install$
DECLARE
  wrapper constant text := $wrapper$
    CREATE FUNCTION pg_catalog.%I(%s) RETURNS %s LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $body$
    DECLARE
      acting_role constant text := current_user;
      result boolean;
    BEGIN
      IF session_user IN ('app_1', 'app_2') AND current_setting('is_superuser') = 'off'
        AND acting_role = (SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()) THEN
        -- A SECURITY DEFINER function may not change its role.
        BEGIN PERFORM set_config('role', 'none', true); EXCEPTION WHEN insufficient_privilege THEN NULL; END;
      END IF;
      %s;
      IF current_user <> acting_role THEN PERFORM set_config('role', acting_role, true); END IF;
      RETURN %s;
    END $body$
  $wrapper$;
  original record;
BEGIN
  PERFORM pg_advisory_xact_lock(hashtext('p2p-accounts'));
  IF EXISTS (SELECT FROM pg_proc WHERE proname = 'p2p_stat_activity') THEN RETURN; END IF;
  IF (SELECT rolsuper FROM pg_roles AS r JOIN pg_database ON datdba = r.oid WHERE datname = current_database()) THEN RETURN; END IF;

  -- Unlike a view, a function reads with its caller's privileges, which do not cover pg_authid.
  EXECUTE format(wrapper, 'p2p_stat_activity', '', 'SETOF pg_stat_activity',
    'RETURN QUERY ' || replace(rtrim(pg_get_viewdef('pg_stat_activity'), ';'), 'pg_authid', 'pg_roles'), '');
  CREATE OR REPLACE VIEW pg_catalog.pg_stat_activity AS SELECT * FROM p2p_stat_activity();

  -- A function stays as it is if a dump would mention its new name: for its privileges, or in a view or function that calls it.
  FOR original IN
    SELECT oid, proname, pronargs FROM pg_proc AS p
      WHERE proname IN ('pg_cancel_backend', 'pg_terminate_backend') AND oid < 16384 AND proacl IS NULL
      AND NOT EXISTS (SELECT FROM pg_rewrite WHERE oid >= 16384 AND strpos(ev_action::text, format(':funcid %s ', p.oid)) > 0)
      AND NOT EXISTS (SELECT FROM pg_proc AS caller WHERE oid >= 16384 AND strpos(caller::text, format(':funcid %s ', p.oid)) > 0)
  LOOP
    EXECUTE format('ALTER FUNCTION %s RENAME TO p2p_%s', original.oid::regprocedure, original.proname);
    EXECUTE format(wrapper, original.proname, pg_get_function_arguments(original.oid), 'boolean',
      format('result := p2p_%s(%s)', original.proname, CASE original.pronargs WHEN 1 THEN '$1' ELSE '$1, $2' END), 'result');
  END LOOP;

  -- The admin's default privileges would appear in dumps too.
  UPDATE pg_proc SET proacl = NULL WHERE pronamespace = 'pg_catalog'::regnamespace AND oid >= 16384 AND proacl IS NOT NULL
    AND proname IN ('p2p_stat_activity', 'pg_cancel_backend', 'pg_terminate_backend');
END $install$;
