SELECT concat('version=', substring_index(version(), '-', 1));
SELECT concat('size_bytes=', coalesce(sum(data_length + index_length), 0)) FROM information_schema.tables WHERE table_schema = database();
SELECT concat('connections=', count(*) - 1) FROM information_schema.processlist WHERE user NOT IN ('system user', 'event_scheduler');
SELECT concat('connections_max=', @@max_connections);
SELECT concat('is_empty=', if(count(*) = 0, 'true', 'false')) FROM information_schema.tables WHERE table_schema = database();
SELECT concat('tables=', count(*)) FROM information_schema.tables WHERE table_schema = database();
