-- Sets :history to a table of the server's timelines, each with the position at which it forks, and :segment_name to one with the file that holds `byte`.
SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) AS current \gset
SELECT ('x' || :'current')::bit(32)::bigint AS timeline, coalesce(pg_read_binary_file('pg_wal/' || :'current' || '.history', 0, 16777216, true), '') AS history_file \gset
SELECT format('unnest(%L::bigint[], %L::bigint[]) AS history (timeline, fork)', array_agg(parent ORDER BY parent) || :timeline::bigint,
  0::bigint || array_agg(fork ORDER BY parent)) AS history, coalesce((array_agg(fork ORDER BY parent DESC))[1], 0) AS fork
  FROM regexp_matches(encode(:'history_file', 'escape'), '^(\d+)\s+(\S+)', 'gn') AS lines (line),
  LATERAL (SELECT line[1]::bigint, (line[2]::pg_lsn - '0/0')::bigint) AS forks (parent, fork) \gset
SELECT $$upper(lpad(to_hex(max(timeline)), 8, '0'))$$ AS timeline_name \gset
SELECT format($$LATERAL (SELECT %s || upper(lpad(to_hex(byte >> 32), 8, '0') || lpad(to_hex(byte %% 4294967296 / %s), 8, '0'))
  FROM %s WHERE fork / %2$s <= byte / %2$s) AS file (name)$$, :'timeline_name', :size, :'history') AS segment_name \gset
