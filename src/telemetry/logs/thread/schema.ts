import { SUPERVISION_LOGGER } from '../../../base/logging/log-search.ts'

/**
 * Schema version, stored in `user_version`. A file with a different version is moved aside rather than migrated, because it contains nothing
 * but log lines.
 */
export const SCHEMA_VERSION = 1

/** Lines at this level and above have their own index, because they are rare and queried most often. */
export const SERIOUS_RANK = 2

export const LINES_SCHEMA = `
CREATE TABLE nodes (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, lines INTEGER NOT NULL, bytes INTEGER NOT NULL) STRICT;
CREATE TABLE epochs (
  node INTEGER NOT NULL, epoch TEXT NOT NULL, last INTEGER NOT NULL, used INTEGER NOT NULL, PRIMARY KEY (node, epoch)
) STRICT, WITHOUT ROWID;
CREATE TABLE loggers (node INTEGER NOT NULL, name TEXT NOT NULL, PRIMARY KEY (node, name)) STRICT, WITHOUT ROWID;
CREATE TABLE minutes (minute INTEGER PRIMARY KEY, first INTEGER NOT NULL, last INTEGER NOT NULL) STRICT;
CREATE TABLE lines (
  id INTEGER PRIMARY KEY, node INTEGER NOT NULL, seq INTEGER NOT NULL, time INTEGER NOT NULL, received INTEGER NOT NULL,
  clock_offset INTEGER NOT NULL, level INTEGER NOT NULL, logger TEXT NOT NULL, message TEXT NOT NULL, fields TEXT NOT NULL,
  trace TEXT NOT NULL
) STRICT;
CREATE INDEX lines_of_node ON lines (node);
CREATE INDEX lines_serious ON lines (id) WHERE level >= ${SERIOUS_RANK};
PRAGMA user_version = ${SCHEMA_VERSION};
`

/** Derived from the lines, so it can be added to any file. */
export const SHARES_SCHEMA = `
CREATE TABLE IF NOT EXISTS shares (
  node INTEGER NOT NULL, service TEXT NOT NULL, block INTEGER NOT NULL, lines INTEGER NOT NULL, bytes INTEGER NOT NULL,
  PRIMARY KEY (node, service, block)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS shares_progress (id INTEGER PRIMARY KEY, counted INTEGER NOT NULL) STRICT;
`

const IN_REQUEST =
  "WHEN l.logger = 'Requests' THEN CASE WHEN json_valid(l.fields) THEN CAST(l.fields ->> 'service' AS TEXT) END"
const IN_LOGGER = "WHEN l.logger GLOB 'Service.*' THEN substr(l.logger, 9, instr(substr(l.logger, 9) || '.', '.') - 1)"
const IN_INSTANCE = `WHEN l.logger = '${SUPERVISION_LOGGER}' THEN
  CASE WHEN json_valid(l.fields) THEN substr(l.fields ->> 'instance', 1, instr(l.fields ->> 'instance', '#') - 1) END`

/** `serviceOfEntry`, `serviceLogOf` and `serviceOfLine` in SQL, for the `lines` table aliased as `l`. They never fail, whatever a node has sent. */
export const SHARE_OF_LINE = `CASE ${IN_REQUEST} ${IN_LOGGER} END`
export const SERVICE_LOG_OF_LINE = `CASE ${IN_LOGGER} ${IN_INSTANCE} END`
export const SERVICE_OF_LINE = `CASE ${IN_REQUEST} ${IN_LOGGER} ${IN_INSTANCE} END`

/** Whether `traceLineKindOf` is defined for a line. */
export const IS_TRACE_LINE = "(logger GLOB '*.$span' OR logger GLOB '*.$trace')"

export const TRACES_SCHEMA = `CREATE INDEX IF NOT EXISTS lines_of_traces ON lines (logger) WHERE ${IS_TRACE_LINE}`

/** Finds a service's log without reading the lines of other services. SQLite allows no table alias in an index. */
export const SERVICES_SCHEMA = `CREATE INDEX IF NOT EXISTS lines_of_services
  ON lines (${SERVICE_LOG_OF_LINE.replaceAll(/\bl\./g, '')}) WHERE NOT ${IS_TRACE_LINE}`

/** Estimated bytes that each row needs in addition to its strings. This covers numbers, page entries and index entries. */
export const ROW_BYTES = 96
export const BYTES_OF_LINE = `${ROW_BYTES} + octet_length(l.logger) + octet_length(l.message) + octet_length(l.fields)`

/** Version of the word index. An index with another version is rebuilt. */
export const WORDS_VERSION = 3

/**
 * Index of the trigrams in log lines. The index stores no text and can be rebuilt at any time, so it is never synced to
 * disk. It has no positions, so each line that it finds is checked; see docs/internals/logs.md.
 */
export const WORDS_SCHEMA = `
DROP TABLE IF EXISTS words;
DROP TABLE IF EXISTS progress;
CREATE VIRTUAL TABLE words USING fts5(message, fields, trace, content='', contentless_delete=1, tokenize='trigram', detail=none);
CREATE TABLE progress (indexed INTEGER NOT NULL, purged INTEGER NOT NULL, words INTEGER NOT NULL) STRICT;
INSERT INTO progress VALUES (0, 0, 0);
PRAGMA user_version = ${WORDS_VERSION};
`
