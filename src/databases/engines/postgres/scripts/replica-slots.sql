-- Keeps a slot for each name in $1. One that has exceeded its limit is dropped, and the next call creates it again.
SELECT
  (SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots
    WHERE slot_name ~ '^p2p_standby_' AND NOT active AND (slot_name <> ALL ($1::text[]) OR wal_status = 'lost')),
  (SELECT count(pg_create_physical_replication_slot(name, true)) FROM unnest($1::text[]) AS name
    WHERE name NOT IN (SELECT slot_name FROM pg_replication_slots))
