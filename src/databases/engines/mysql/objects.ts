import { hash } from 'node:crypto'
import { DATABASE_LOGINS } from '../../../base/services/databases.ts'
import { script } from '../script.ts'
import type { DatabaseSession } from '../session.ts'
import { quoteName, unqualified, withDefiner } from './syntax.ts'

const OBJECTS = script('mysql/scripts/objects.sql')
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', t: '\t', 0: '\0' }

/** With these options, the client passes text on as it is, and runs none of its own commands except DELIMITER. */
export const VERBATIM = ['--binary-mode', '--comments']

/** A view, routine, trigger or event. Unlike a table, it cannot move to another database. */
export interface StoredObject {
  type: string
  name: string
  /** Sets what applied when it was created. */
  settings: string
  create: string
}

export interface DatabaseObjects {
  tables: string[]
  /** In an order in which they can be created. They do not name their database. */
  stored: StoredObject[]
  /** Statements for the defaults that use a sequence, which name its database. */
  defaults: string[]
}

export async function readObjects(session: DatabaseSession, database: string): Promise<DatabaseObjects> {
  const rowsOf = async (text: string): Promise<string[][]> => {
    const printed = await session.sql(`SET sql_mode = '', sql_quote_show_create = 1;\n${text}`, [
      ...VERBATIM,
      `--database=${database}`,
    ])
    const unescape = (field: string): string =>
      field.replace(/\\(.)/g, (_, letter: string) => ESCAPES[letter] ?? letter)
    return printed
      .split('\n')
      .slice(0, -1)
      .map((line) => line.split('\t').map(unescape))
  }
  const rows = await rowsOf(OBJECTS)
  const names = new Set(rows.map(([, name = '']) => name))
  const ofType = (wanted: string): string[][] => rows.filter(([type]) => type === wanted)
  const views = ofType('VIEW')
  const listed: string[][] = []
  const seen = new Set([...ofType('TABLE'), ...ofType('DEFAULT')])
  const list = (row: string[]): void => {
    if (seen.has(row)) return
    seen.add(row)
    for (const view of views) if (row[2]?.includes(`${quoteName(database)}.${quoteName(view[1] ?? '')}`)) list(view)
    listed.push(row)
  }
  for (const row of rows) list(row)
  const queries = listed.map(([type, name = '']) => `SHOW CREATE ${type} ${quoteName(name)};\n`)
  const definitions = listed.length > 0 ? await rowsOf(`SET character_set_results = binary;\n${queries.join('')}`) : []
  const stored = listed.map(([type = '', name = ''], index): StoredObject => {
    const [, ...fields] = definitions[index] ?? []
    const mode = type === 'VIEW' ? '' : fields.shift()
    const zone = type === 'EVENT' ? `, time_zone = '${fields.shift()}'` : ''
    const [create = '', characterSet, collation] = fields
    const settings = `SET sql_mode = '${mode}', character_set_client = ${characterSet}, collation_connection = ${collation}${zone}`
    return { type, name, settings, create: unqualified(create, database, names) }
  })
  const defaults = ofType('DEFAULT').map(
    ([, table = '', column = '', value = '']) =>
      `ALTER TABLE ${quoteName(table)} ALTER ${quoteName(column)} SET DEFAULT (${unqualified(value, database, names)});`,
  )
  return { tables: ofType('TABLE').map(([, name = '']) => name), stored, defaults }
}

export function dropStatement({ type, name }: Pick<StoredObject, 'type' | 'name'>): string {
  return `DROP ${type} IF EXISTS ${quoteName(name)};`
}

/** Returns the client's input that creates or replaces an object. No text can contain its own hash, so that is the delimiter. */
export function createStatement(object: StoredObject, create = object.create): string {
  const delimiter = `$${hash('sha256', create).slice(0, 13)}$`
  const [drop, text] =
    object.type === 'VIEW' ? ['', create.replace('CREATE', 'CREATE OR REPLACE')] : [dropStatement(object), create]
  return `${drop}${object.settings};\nDELIMITER ${delimiter}\n${text}\n${delimiter}\nDELIMITER ;\nSET NAMES utf8mb4, sql_mode = '';`
}

/** Only its definer may alter a view, or read a routine. A view that the server refuses is already broken, and stays as it is. */
export async function claimObjects(session: DatabaseSession): Promise<void> {
  const { database, login } = session
  const [other] = DATABASE_LOGINS.filter((each) => each !== login)
  const routines = `/*M! UPDATE mysql.proc SET definer = '${login}@%' WHERE db = '${database}' AND definer = '${other}@%' */;`
  if ((await session.sql(`SELECT 1 FROM mysql.user WHERE user = '${other}'`)) === '') return
  const views = (await readObjects(session, database)).stored
    .filter(({ type, create }) => type === 'VIEW' && withDefiner(create, other) === create)
    .map((view) => createStatement(view, withDefiner(view.create, login)))
  await session.sql([...views, routines, 'DO 1;'].join('\n'), [...VERBATIM, '--force', `--database=${database}`])
}
