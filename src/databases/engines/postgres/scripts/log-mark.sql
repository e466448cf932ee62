-- Finds the file with the byte before :position. Version 13 cannot add a number to a position, and pg_walfile_name changed in 17.
-- A new timeline's first file repeats the old one's up to the fork, so the file may have a later timeline in its name than the byte was written on.
SELECT (SELECT name FROM :segment_name) AS segment, (SELECT :timeline_name FROM :history WHERE fork <= byte) AS written_on, byte % :size + 1 AS bytes
  FROM (SELECT greatest(:position - 1, 0)::bigint) AS last (byte) \gset
-- Sets :found_mark to a hash of the server, the timeline and the 512 bytes before :position, which hold checksums and times. It is empty without that file.
SELECT coalesce(left(encode(sha256(convert_to(system_identifier::text || :'written_on' || substr(:'segment', 9), 'UTF8') ||
  pg_read_binary_file('pg_wal/' || :'segment', greatest(:bytes - 512, 0), least(:bytes, 512), true)), 'hex'), 16), '') AS found_mark FROM pg_control_system() \gset
