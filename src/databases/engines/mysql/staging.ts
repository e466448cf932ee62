import { randomBytes } from 'node:crypto'
import { cutReason } from '../../../base/text/cut-text.ts'
import { messageOf, UnknownOutcome } from '../../../base/errors.ts'
import { STAGING } from '../dump-file.ts'
import type { Staging } from '../engine.ts'
import type { DatabaseSession } from '../session.ts'
import {
  createStatement,
  type DatabaseObjects,
  dropStatement,
  readObjects,
  type StoredObject,
  VERBATIM,
} from './objects.ts'
import { portableDump } from './portable-dump.ts'
import { quoteName, withDefiner } from './syntax.ts'

/*
 * A database cannot be renamed, but one RENAME TABLE moves any number of tables atomically. Their triggers must be dropped first, and the other
 * objects are created afterwards, so the server is read-only meanwhile. A journal makes that survive a crash: the table `p2p_switch.pending`
 * holds the script that puts the triggers back, and the same RENAME TABLE replaces it with the script that completes the switch. The library's
 * `settle` runs whichever is there, and the health check calls it if the import could not.
 */

const ACCOUNT = `'${STAGING}'@'%'`
const BEGIN =
  "SET NAMES utf8mb4, sql_mode = '', autocommit = 1, lock_wait_timeout = 20; DO get_lock('p2p_switch', 3600);"
const SWITCHED = 'p2p-switched'

export const MYSQL_STAGING: Staging = {
  async load(session, dump) {
    // This satisfies any usual policy for passwords.
    const password = `Aa1-${randomBytes(24).toString('hex')}`
    await session.sql(`SET GLOBAL max_allowed_packet = 1073741824; CREATE DATABASE ${quoteName(STAGING)};
      CREATE USER ${ACCOUNT} IDENTIFIED BY '${password}'; GRANT ALL ON ${quoteName(STAGING)}.* TO ${ACCOUNT};`)
    const load = {
      title: 'The load',
      input: portableDump(dump, session.kind),
      env: { P2P_NEW_USER: STAGING, P2P_NEW_PASSWORD: password },
    }
    await session.run(
      ['as_new', 'sql', ...VERBATIM, '--local-infile=0', '--skip-reconnect', `--database=${STAGING}`],
      load,
    )
    return Number((await session.facts(`--database=${STAGING}`))['tables'])
  },

  async promote(session, previous, say) {
    const staged = await readObjects(session, STAGING)
    const live = await readObjects(session, session.database)
    const keeps = live.tables.length + live.stored.length > 0
    const readOnly = await session.sql(`${keeps ? `CREATE DATABASE ${quoteName(previous)};` : ''} SELECT @@read_only;`)
    // An open transaction would hold up the switch.
    await disconnect(session, `db = '${session.database}'`)
    const statements = switchScript(session, {
      staged,
      live,
      previous: keeps ? previous : undefined,
      readOnly: readOnly.trim(),
    })
    const failure = await session.sql(statements, VERBATIM).then(() => undefined, messageOf)
    const unknown = (error: unknown): never => {
      throw new UnknownOutcome(failure ?? messageOf(error), { cause: error })
    }
    const printed = await settle(session).catch(unknown)
    for (const [error] of Buffer.from(printed, 'latin1')
      .toString()
      .matchAll(/^ERROR .*/gm))
      say(
        cutReason(
          `Warning: a view, routine or trigger could not be created again: ${error.replace(/ at line \d+/, '')}`,
        ),
      )
    const deletion = keeps ? `DROP DATABASE ${quoteName(previous)};` : undefined
    if (failure === undefined || printed.includes(SWITCHED)) return deletion
    const isEmpty = async (name: string): Promise<boolean> =>
      (await session.facts(`--database=${name}`).catch(unknown))['tables'] === '0'
    if (deletion ? !(await isEmpty(previous)) : await isEmpty(STAGING)) throw new UnknownOutcome(failure)
    if (deletion) await session.sql(deletion)
    throw new Error(
      failure.includes('ERROR 1205 ') ? 'Clients keep the tables locked. Stop them, and import again' : failure,
    )
  },

  async discard(session) {
    await settle(session)
    await disconnect(session, `user = '${STAGING}'`)
    await session.sql(
      `DROP DATABASE IF EXISTS p2p_switch; DROP DATABASE IF EXISTS ${quoteName(STAGING)}; DROP USER IF EXISTS ${ACCOUNT};`,
    )
  },
}

function settle(session: DatabaseSession): Promise<string> {
  return session.output(['settle', 'true'])
}

/** A connection may close before its turn, which is an error. */
async function disconnect(session: DatabaseSession, condition: string): Promise<void> {
  const kills = await session.sql(
    `SELECT concat('KILL ', id, ';') FROM information_schema.processlist WHERE ${condition}`,
  )
  if (kills !== '') await session.sql(`${kills}DO 1;`, ['--force'])
}

function switchScript(
  { database, login }: DatabaseSession,
  {
    staged,
    live,
    previous,
    readOnly,
  }: { staged: DatabaseObjects; live: DatabaseObjects; previous: string | undefined; readOnly: string },
): string {
  const within = (name: string | undefined, lines: string[]): string[] =>
    name ? [`USE ${quoteName(name)};`, ...lines] : []
  const ofType = ({ stored }: DatabaseObjects, wanted: string): StoredObject[] =>
    stored.filter(({ type }) => type === wanted)
  const journal = (table: string, lines: string[]): string => {
    const text = [BEGIN, ...lines, `SET GLOBAL read_only = ${readOnly}; DROP DATABASE IF EXISTS p2p_switch;`].join('\n')
    return `CREATE TABLE p2p_switch.${table} (created timestamp PRIMARY KEY, script longblob) ENGINE InnoDB;
      INSERT INTO p2p_switch.${table} VALUES (now(), 0x${Buffer.from(text, 'latin1').toString('hex')});`
  }
  const move = (from: string, name: string, to: string, renamed = name): string =>
    `${quoteName(from)}.${quoteName(name)} TO ${quoteName(to)}.${quoteName(renamed)}`
  // A view cannot leave its database, and a new table may need its name.
  const views = ofType(live, 'VIEW').map(({ name }, index) => ({
    type: 'VIEW',
    original: name,
    name: `p2p_replaced_${index}`,
  }))
  const moves = [
    ...views.map(({ original, name }) => move(database, original, database, name)),
    ...live.tables.map((name) => move(database, name, previous ?? '')),
    ...staged.tables.map((name) => move(STAGING, name, database)),
    'p2p_switch.pending TO p2p_switch.unused, p2p_switch.completion TO p2p_switch.pending',
  ]
  const retired = ({ type, create }: StoredObject): string =>
    type === 'EVENT' ? create.replace(' PRESERVE ENABLE ', ' PRESERVE DISABLE ') : create
  const completion = [
    `SELECT '${SWITCHED}';`,
    ...within(database, [
      ...[...views, ...live.stored.filter(({ type }) => type !== 'VIEW')].map(dropStatement),
      ...staged.defaults,
      ...staged.stored.map((object) => createStatement(object, withDefiner(object.create, login))),
    ]),
    ...within(previous, [
      // Views work only if their definer has rights here.
      `GRANT ALL ON * TO ${quoteName(login)}@'%';`,
      ...live.defaults,
      ...live.stored.map((object) => createStatement(object, withDefiner(retired(object), login))),
    ]),
  ]
  return [
    `${BEGIN} CREATE DATABASE p2p_switch;`,
    ...within(STAGING, ofType(staged, 'TRIGGER').map(dropStatement)),
    journal('completion', completion),
    journal(
      'pending',
      within(
        database,
        ofType(live, 'TRIGGER').map((object) => createStatement(object)),
      ),
    ),
    'SET GLOBAL read_only = ON;',
    ...within(database, ofType(live, 'TRIGGER').map(dropStatement)),
    `RENAME TABLE ${moves.join(', ')};`,
  ].join('\n')
}
