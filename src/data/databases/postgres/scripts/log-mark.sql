-- Sets :segment to the file with the byte before :position. Version 13 cannot add a number to a position, and pg_walfile_name changed in 17.
SELECT :'timeline' || upper(lpad(to_hex(byte >> 32), 8, '0') || lpad(to_hex(byte % 4294967296 / :size), 8, '0')) AS segment, byte % :size + 1 AS bytes
  FROM (SELECT greatest(:position - 1, 0)::bigint) AS last (byte) \gset
-- Sets :found_mark to a hash of the server, the timeline and the 512 bytes before :position, which hold checksums and times. It is empty without that file.
SELECT coalesce(left(encode(sha256(convert_to(system_identifier::text || :'segment', 'UTF8') ||
  pg_read_binary_file('pg_wal/' || :'segment', greatest(:bytes - 512, 0), least(:bytes, 512), true)), 'hex'), 16), '') AS found_mark FROM pg_control_system() \gset
