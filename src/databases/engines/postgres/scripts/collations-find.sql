-- Sets :stale to the collations in use whose version differs from the recorded one, or has differed since that was recorded.
-- The comment on the default collation, whose OID is 100, notes what PostgreSQL does not. Standbys and physical copies have it, and dumps do not.
SELECT coalesce(substring(obj_description(100, 'pg_collation') FROM '^p2p (.*)'), '{}') AS note, datcollate AS locale,
  current_setting('server_version_num')::int >= 150000 AS has_version, '' AS recorded, '' AS actual FROM pg_database WHERE datname = current_database() \gset
\if :has_version
  SELECT coalesce(datcollversion, '') AS recorded, coalesce(pg_database_collation_actual_version(oid), '') AS actual FROM pg_database WHERE datname = current_database() \gset
\endif
-- No version is recorded before PostgreSQL 15, with musl, or for C.UTF-8, which has sorted by code point only since glibc 2.35.
SELECT :'recorded' || :'actual' = '' AS is_noted \gset
\if :is_noted
  WITH sample AS (
    SELECT collversion, pg_collation_actual_version(oid) AS version FROM pg_collation
    WHERE collprovider = 'c' AND collcollate !~* '^(C|POSIX)(\.|$)' ORDER BY oid LIMIT 1
  ), own AS (
    SELECT CASE WHEN :'locale' IN ('C', 'POSIX') OR libc = 'musl' THEN ''
      WHEN :'locale' ~* '^C\.' AND regexp_match(libc, '(\d+)\.(\d+)')::int[] >= '{2,35}' THEN '' ELSE libc END AS actual
    FROM coalesce((SELECT version FROM sample), :'libc') AS libc
  )
  -- A server that is seen for the first time still has the version with which it was created in its other collations.
  SELECT actual, coalesce(:'note'::jsonb ->> 'version',
    (SELECT coalesce(collversion, '') FROM sample WHERE NOT :'is_known' AND :'locale' !~* '^(C|POSIX)(\.|$)'), actual) AS recorded FROM own \gset
\endif
WITH used AS (
  SELECT 100::oid AS id, 'default' AS name, :'recorded' AS recorded, :'actual' AS actual
  UNION ALL SELECT oid, collname, coalesce(collversion, ''), coalesce(pg_collation_actual_version(oid), '') FROM pg_collation WHERE oid <> 100 AND oid IN (
    SELECT unnest(indcollation::oid[]) FROM pg_index UNION SELECT attcollation FROM pg_attribute WHERE attrelid >= 16384 AND NOT attisdropped
    UNION SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass AND deptype = 'n')
), stale AS (
  SELECT coalesce(jsonb_object_agg(id, CASE WHEN recorded = actual THEN earlier ELSE jsonb_build_object('name', name, 'recorded', recorded, 'other', actual) END), '{}') AS stale
  FROM used, jsonb_extract_path(:'note', 'stale', id::text) AS earlier WHERE recorded <> actual OR earlier ->> 'recorded' = recorded
)
SELECT stale, stale <> '{}' AS is_stale, jsonb_strip_nulls(jsonb_build_object('version', CASE WHEN :'is_noted' THEN :'recorded' END, 'stale', stale)) AS next_note FROM stale \gset
