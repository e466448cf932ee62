import { randomBytes } from 'node:crypto'
import { PassThrough } from 'node:stream'
import type { DatabaseError } from 'pg'
import { TAR_BLOCK_BYTES } from '../../../base/binary/tar-block.ts'
import { cutReason } from '../../../base/text/cut-text.ts'
import { messageOf, UnknownOutcome } from '../../../base/errors.ts'
import { untilAborted } from '../../../base/time.ts'
import { type DumpFile, incomplete, refusalAt, STAGING, shown } from '../dump-file.ts'
import type { DumpPiece } from '../dump-reader.ts'
import type { Staging } from '../engine.ts'
import { script } from '../script.ts'
import type { DatabaseSession } from '../session.ts'
import { ImportConnection } from './import-connection.ts'
import { portableDump, statement } from './portable-dump.ts'
import { NAME, readsRows, unquoteName } from './syntax.ts'

/** A client that connects at the wrong moment makes an attempt fail. */
const SWITCH_ATTEMPTS = 10
/** A dump can change the settings of its database, which must not apply to the admin. */
const PGOPTIONS =
  '-c search_path=pg_catalog -c role=none -c statement_timeout=0 -c client_min_messages=error -c client_encoding=UTF8'
/** Depending on its version, the server reports the schema or the relation. */
const MISSING_SEQUENCE = ['3F000', '42P01']
const MAY_BE_NEWER = 'If the dump is of a newer version or another kind of server, set "database" to that'
/** By the code of the server's error. */
const FIXES: Readonly<Record<string, string>> = {
  '42501': "A dump has only the rights of its database's owner. Remove that statement",
  '42601': MAY_BE_NEWER,
  '42883': MAY_BE_NEWER,
  '3F000':
    "The dump needs a schema that it lacks, such as Supabase's auth. Dump that schema too, with pg_dump --schema",
}

const EXTENSION = statement`CREATE EXTENSION (?:IF NOT EXISTS )?(NAME)(?:.*?\sSCHEMA (NAME))?`
const POLICY = statement`(?:CREATE|ALTER) POLICY NAME ON NAME(?:\.NAME)?(?: AS \w+)?(?: FOR \w+)? TO (NAME(?:\s*,\s*NAME)*)`
const SEQUENCE_VALUE = statement`SELECT pg_catalog\.setval\('([^']+)'`
const SETTING = statement`ALTER DATABASE NAME SET (NAME(?:\.NAME)*)`

export const POSTGRES_STAGING: Staging = {
  async load(session, dump) {
    const password = randomBytes(24).toString('hex')
    await runStep(session, 'begin', {}, { P2P_NEW_PASSWORD: password })
    const connection = await ImportConnection.open(session.port, password, session.signal)
    try {
      await loadStatements(session, connection, dump)
    } finally {
      connection.close()
    }
    await runStep(session, 'finish')
    return Number((await session.facts('-d', STAGING))['tables'])
  },

  async promote(session, previous) {
    const asAdmin = (text: string): Promise<string> => session.sql(text, ['-d', 'template1'], { PGOPTIONS })
    for (let attempt = 1; ; attempt++) {
      const failure = await runStep(session, 'switch', { previous }).then(() => undefined, messageOf)
      if (failure === undefined) break
      const isStaged = await asAdmin(`SELECT 1 FROM pg_database WHERE datname = '${STAGING}'`).catch(
        (error: unknown) => {
          throw new UnknownOutcome(failure, { cause: error })
        },
      )
      if (!isStaged) break
      if (attempt === SWITCH_ATTEMPTS) throw new Error(`${failure}. Stop the database's clients, and import again`)
    }
    const deletion = `DROP DATABASE "${previous}";`
    // Only now is it certain that no app writes to it any more.
    const dropIfEmpty = async (): Promise<string | undefined> =>
      (await session.facts('-d', previous))['objects'] === '0' ? void (await asAdmin(deletion)) : deletion
    return dropIfEmpty().catch(() => deletion)
  },

  discard: async (session) => void (await runStep(session, 'discard')),
}

/** Runs one of the files import-*.sql as the admin. Names from the dump reach it only as variables. */
function runStep(
  session: DatabaseSession,
  step: 'begin' | 'extension' | 'role' | 'finish' | 'switch' | 'discard',
  variables: Record<string, string> = {},
  env: Record<string, string> = {},
): Promise<string> {
  const database = step === 'extension' || step === 'finish' ? STAGING : 'template1'
  const args = Object.entries({ ...variables, staged: STAGING }).map(
    ([name, value]) => `--set=${name}=${Buffer.from(value, 'latin1').toString()}`,
  )
  return session.sql(script(`postgres/scripts/import-${step}.sql`), ['-d', database, ...args], { ...env, PGOPTIONS })
}

async function loadStatements(session: DatabaseSession, connection: ImportConnection, dump: DumpFile): Promise<void> {
  const { note } = dump
  const roles = new Set(['public', 'current_user', 'current_role', 'session_user'])
  const run = async ({ text }: DumpPiece): Promise<void> => {
    const [, extension, schema = ''] = EXTENSION.exec(text) ?? []
    if (extension !== undefined) {
      // The admin has to see the schemas that the dump has created.
      if (connection.isInTransaction) await connection.run('COMMIT; BEGIN')
      if (await runStep(session, 'extension', { name: unquoteName(extension), schema: unquoteName(schema) }))
        return connection.run(`CREATE EXTENSION IF NOT EXISTS ${extension}${schema && ` SCHEMA ${schema}`} CASCADE`)
      return note(
        `Left out the extension ${shown(extension)}, which this server lacks. If it is needed, install it or choose an "image" with it`,
      )
    }
    for (const name of POLICY.exec(text)?.[1]?.match(new RegExp(NAME, 'g'))?.map(unquoteName) ?? []) {
      if (!roles.has(name) && (await runStep(session, 'role', { name })))
        note(`Created the role ${shown(name)}, without a login, because a row security policy names it`)
      roles.add(name)
    }
    const [, setting] = SETTING.exec(text) ?? []
    const [, sequence] = SEQUENCE_VALUE.exec(text) ?? []
    await connection.run(text).catch((error: DatabaseError) => {
      // A sequence may belong to an extension that was left out.
      const name = setting ?? (MISSING_SEQUENCE.includes(error.code ?? '') ? sequence : undefined)
      if (name === undefined || connection.isInTransaction) throw error
      note(`Left out the value of ${shown(name)}: ${error.message}`)
    })
  }
  let last = { line: 1, text: '' }
  // A COPY begins with its first row, because a dump may have empty ones for the tables of an extension that was left out.
  let copy: string | undefined
  const send = async (piece: DumpPiece): Promise<void> => {
    if (piece.kind === 'command') return copy === undefined ? connection.endRows() : undefined
    if (piece.kind === 'statement') {
      last = piece
      copy = readsRows(piece.text) ? piece.text : undefined
      if (copy === undefined) await run(piece)
    } else if (piece.text !== '') {
      if (copy !== undefined) await connection.run(copy, true)
      copy = undefined
      await connection.sendRows(piece.text)
    }
  }
  const bytes = /^(?:PGDMP|toc\.dat)/.test(dump.head) ? asSql(session, dump) : dump.bytes
  for await (const piece of portableDump({ note, bytes })) {
    await send(piece).catch((error: unknown) => {
      const { code, detail, where } = error as Partial<DatabaseError>
      const parts = [
        `${shown(last.text.replace(/\s*[(';].*/s, ''))}: ERROR: ${messageOf(error)}`,
        detail,
        where,
        FIXES[code ?? ''],
      ]
      throw refusalAt(last, parts.flatMap((part) => (part ? cutReason(part.replace(/\.$/, '')) : [])).join('. '))
    })
  }
  if (connection.isInTransaction) throw incomplete('its last transaction is not committed')
  await connection.run('SET search_path = public; ANALYZE')
}

/** Converts an archive of pg_dump, for which pg_restore connects to nothing. Only `--create` includes the database's settings. */
async function* asSql(session: DatabaseSession, dump: DumpFile): AsyncGenerator<Uint8Array> {
  const sql = new PassThrough()
  const left = new AbortController()
  const signal = AbortSignal.any([session.signal, left.signal])
  const output = (chunk: Uint8Array): Promise<void> =>
    untilAborted(new Promise((resolve) => sql.write(chunk, () => resolve())), signal)
  const line = 'pg_restore --create --file=- && cat >/dev/null'
  const done = session
    .run([], {
      title: 'pg_restore',
      line,
      input: dump.head.startsWith('toc.dat') ? completeTar(dump.bytes) : dump.bytes,
      output,
      signal,
    })
    .then(
      () => sql.end(),
      (error: Error) => sql.destroy(error),
    )
  try {
    yield* sql
  } finally {
    left.abort()
    await done
  }
}

/** pg_restore never exits if a tar archive ends within a file that it skips. */
async function* completeTar(bytes: DumpFile['bytes']): AsyncGenerator<Uint8Array> {
  const marker = Buffer.alloc(2 * TAR_BLOCK_BYTES)
  let end = Buffer.alloc(0)
  for await (const chunk of bytes) {
    end = Buffer.concat([end, chunk.subarray(-marker.length)]).subarray(-marker.length)
    yield chunk
  }
  if (!end.equals(marker)) throw incomplete('its tar archive has no end')
}
