import { createReadStream } from 'node:fs'
import { mkdir, open, readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { dataDirectoryOf, type ServiceSpec } from '../../service/index.ts'
import { type BackupRestorer, type BackupRestorerNeeds, copyNameOf } from './backup-restorer.ts'
import type { TaskProgress, TaskResult } from './backup-task.ts'
import { isolated } from './isolation.ts'
import { CONNECTION, POSTGRES_DUMP } from './postgres-tools.ts'
import { COMMON, outputOf } from './service-script.ts'
import { TemporaryCopy } from './temporary-copy.ts'

/* Converts the data of a PostgreSQL container to another major version. The service is held throughout, so nothing can write meanwhile. */

/** Prints the number of rows of every table. An extension's own tables come with its version. */
const ROWS = String.raw`${COMMON}${CONNECTION}await psql -Xw -d postgres -c 'SELECT 1'
names=$(psql -XAtw -d postgres -c 'SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate')
printf '%s\n' "$names" | while IFS= read -r name; do PGDATABASE=$name psql -XqAtw -v ON_ERROR_STOP=1 <<'END' || exit
SET statement_timeout = 0;
SELECT format('SELECT %L || count(*) FROM ONLY %s', format('%s.%s.%s: ', current_database(), relnamespace::regnamespace, relname), oid::regclass)
  FROM pg_class c WHERE relkind = 'r' AND relpersistence <> 't' AND oid >= 16384
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') \gexec
END
done`

/** Without statistics, the first queries could be very slow. */
const ANALYZE = `${COMMON}${CONNECTION}vacuumdb --no-password --all --analyze-only --quiet`

interface UpgradeRun {
  spec: ServiceSpec
  progress: TaskProgress
  signal: AbortSignal
}

function folderOf({ stateDirectory }: BackupRestorerNeeds, name: string): string {
  return dirname(dataDirectoryOf(stateDirectory, name))
}

/** Starts the old version on the real data, without a network, and dumps it to a file. */
export async function dumpOld(needs: BackupRestorerNeeds, { spec, progress, signal }: UpgradeRun): Promise<TaskResult> {
  const [name, folder] = [`${copyNameOf(spec.name)}-old`, folderOf(needs, `${copyNameOf(spec.name)}-dump`)]
  const own = Object.values(spec.manifest.container?.volumes ?? {}).map(
    (local) => [local, { name: local, directory: spec.name, folder: local }] as const,
  )
  const volumes = { ...Object.fromEntries(own), ...spec.volumes }
  const copy = new TemporaryCopy(needs, name, isolated({ ...spec, volumes }), undefined)
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const file = await open(join(folder, 'dump'), 'w', 0o600)
  try {
    await copy.start(true, signal)
    const rows = await outputOf((script) => copy.run(script), { title: 'Counting the rows', line: ROWS, signal })
    await writeFile(join(folder, 'rows'), rows)
    const output = (chunk: Uint8Array): Promise<void> => {
      progress.bytes += chunk.length
      return file.writeFile(chunk)
    }
    await copy.run({ title: 'The dump command', line: COMMON + POSTGRES_DUMP, output, signal })
    return {}
  } catch (error) {
    await rm(folder, { recursive: true, force: true })
    throw error
  } finally {
    await Promise.all([file.close(), copy.stop()])
    await rm(folderOf(needs, name), { recursive: true, force: true })
  }
}

/** Loads that file into the new version, and compares the tables. @returns the key of the copy with the new data */
export async function loadNew(
  needs: BackupRestorerNeeds,
  restorer: BackupRestorer,
  { spec, progress, signal }: UpgradeRun,
): Promise<TaskResult> {
  const folder = folderOf(needs, `${copyNameOf(spec.name)}-dump`)
  const expected = await readFile(join(folder, 'rows'), 'utf8').catch(() => {
    throw new Error('The dump is gone, because the node has restarted')
  })
  async function* read(): AsyncGenerator<Uint8Array> {
    for await (const chunk of createReadStream(join(folder, 'dump')) as AsyncIterable<Buffer>) {
      progress.bytes += chunk.length
      yield chunk
    }
  }
  const check = async (copy: TemporaryCopy): Promise<void> => {
    const rows = await outputOf((script) => copy.run(script), { title: 'Counting the rows', line: ROWS, signal })
    const found = new Set(rows.split('\n'))
    const differing = expected.split('\n').find((line) => !found.has(line))
    if (differing !== undefined) throw new Error(`The new database lacks rows. The old one has ${differing}`)
    await copy.run({ title: 'Collecting statistics', line: ANALYZE, signal })
  }
  const task = { directory: spec.name, id: '', format: 'postgres' } as const
  const fixed = { isOtherService: false, isIsolated: true, isSelfContained: true }
  const nothing = async (): Promise<undefined> => undefined
  const copy = await restorer
    .stage({ ...fixed, task, spec, read, check, signal, requireBackup: nothing, openLog: nothing }, true)
    .finally(() => rm(folder, { recursive: true, force: true }))
  const tables = expected.split('\n').length - 1
  return { copy, notes: [`All ${tables} tables have the same number of rows as before`] }
}
