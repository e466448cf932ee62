import type { Client } from 'pg'

/**
 * Saves the rows and sequences in temporary tables, which other sessions do not see. The tables of extensions are left alone. A template database
 * would be simpler, but replacing the database closes every connection, and pools outlive a test.
 */
const SAVE = `
  SET session_replication_role = replica;
  SET lock_timeout = '30s';

  CREATE TEMP VIEW own_relations AS
    SELECT c.oid, c.oid::regclass AS name, relkind, relispopulated FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
      AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e');
  CREATE TEMP TABLE saved_tables (relation oid, columns text);
  CREATE TEMP TABLE saved_sequences (relation oid, value bigint, is_called boolean);

  DO $$ DECLARE own record; names text; has_rows boolean; BEGIN
    FOR own IN SELECT * FROM own_relations WHERE relkind = 'r' LOOP
      EXECUTE format('SELECT EXISTS (SELECT FROM ONLY %s)', own.name) INTO has_rows;
      CONTINUE WHEN NOT has_rows;
      SELECT string_agg(quote_ident(attname), ', ') INTO names FROM pg_attribute
        WHERE attrelid = own.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '';
      EXECUTE format('CREATE TEMP TABLE saved_%s AS SELECT %s FROM ONLY %s', own.oid, names, own.name);
      INSERT INTO saved_tables VALUES (own.oid, names);
    END LOOP;
    FOR own IN SELECT * FROM own_relations WHERE relkind = 'S' LOOP
      EXECUTE format('INSERT INTO saved_sequences SELECT %s, last_value, is_called FROM %s', own.oid, own.name);
    END LOOP;
  END $$`

/** A transaction that an earlier test has left open would block this one, or commit into the next test. */
const END_TRANSACTIONS = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
  WHERE datname = current_database() AND backend_type = 'client backend' AND xact_start IS NOT NULL AND pid <> pg_backend_pid()`

const RESTORE = `
  DO $$ DECLARE own record; BEGIN
    FOR own IN SELECT * FROM own_relations LEFT JOIN saved_tables ON relation = oid WHERE relkind = 'r' LOOP
      EXECUTE format('DELETE FROM ONLY %s', own.name);
      CONTINUE WHEN own.columns IS NULL;
      EXECUTE format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE TABLE pg_temp.saved_%s', own.name, own.columns, own.oid);
    END LOOP;
    PERFORM setval(seqrelid, coalesce(value, seqstart), coalesce(is_called, false))
      FROM pg_sequence JOIN own_relations ON oid = seqrelid LEFT JOIN saved_sequences ON relation = seqrelid;
    FOR own IN SELECT * FROM own_relations WHERE relkind = 'm' AND relispopulated ORDER BY oid LOOP
      EXECUTE format('REFRESH MATERIALIZED VIEW %s', own.name);
    END LOOP;
  END $$`

/** The contents of a database after its migrations. */
export class SavedRows {
  /** The kind of server for which this works. */
  static readonly KIND = 'postgres'

  readonly #client: Client

  private constructor(client: Client) {
    this.#client = client
  }

  /** @param url that of a superuser */
  static async save(url: string): Promise<SavedRows> {
    const { Client } = await import('pg')
    // The next query reports a broken connection. The shell's PG variables do not apply to this server.
    const client = new Client({ connectionString: url, ssl: false, options: '-c search_path=pg_catalog' }).on(
      'error',
      () => {},
    )
    try {
      await client.connect()
      await client.query(SAVE)
      return new SavedRows(client)
    } catch (error) {
      await client.end()
      throw error
    }
  }

  /** Tables that were created since stay, and are emptied. */
  async restore(): Promise<void> {
    await this.#client.query(END_TRANSACTIONS)
    await this.#client.query(RESTORE)
  }

  close(): Promise<void> {
    return this.#client.end()
  }
}
