import { createReadStream } from 'node:fs'
import { mkdir, open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { cutReason } from '../../base/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { dataDirectoryOf, type ServiceSpec } from '../../service/index.ts'
import { type BackupRestorer, type BackupRestorerNeeds, copyNameOf } from './backup-restorer.ts'
import type { TaskProgress, TaskResult } from './backup-task.ts'
import { postgresMajorOf } from './databases.ts'
import { isolated } from './isolation.ts'
import { ACCOUNT, CONNECTION, databaseNames, DUMP_ALL, SETTINGS_FILES } from './postgres-tools.ts'
import { openPrivateNetwork } from './private-network.ts'
import type { WriteChunk } from './repository.ts'
import { COMMON, outputOf } from './service-script.ts'
import { TemporaryCopy } from './temporary-copy.ts'

/* Converts the data of PostgreSQL to another major version. The service is held throughout, so nothing can write meanwhile. */

/** Prints the number of rows of every table. An extension's own tables come with its version. */
const ROWS = String.raw`${COMMON}${CONNECTION}await psql -Xw -d postgres -c 'SELECT 1'
names=$(${databaseNames()})
printf '%s\n' "$names" | while IFS= read -r name; do PGDATABASE=$name psql -XqAtw -v ON_ERROR_STOP=1 <<'END' || exit
SET statement_timeout = 0;
SELECT format('SELECT %L || count(*) FROM ONLY %s', format('%s.%s.%s: ', current_database(), relnamespace::regnamespace, relname), oid::regclass)
  FROM pg_class c WHERE relkind = 'r' AND relpersistence <> 't' AND oid >= 16384
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') \gexec
END
done`

/** Without statistics, the first queries could be very slow. */
const ANALYZE = `${COMMON}${CONNECTION}vacuumdb --no-password --all --analyze-only --quiet`

const PORT = `${COMMON}${CONNECTION}printf %s "$PGPORT"`

/** Keeps a container running for the commands that use its tools. */
const IDLE = 'trap exit INT TERM QUIT; while :; do sleep 3600 & wait; done'

interface UpgradeRun {
  spec: ServiceSpec
  progress: TaskProgress
  signal: AbortSignal
}

/** Only the new version's pg_dumpall knows what has changed, such as the default privileges, so both images run at the same time. */
export class PostgresUpgrades {
  readonly #needs: BackupRestorerNeeds
  readonly #restorer: BackupRestorer
  readonly #oldVersions = new Map<string, ServiceSpec>()

  constructor(needs: BackupRestorerNeeds, restorer: BackupRestorer) {
    this.#needs = needs
    this.#restorer = restorer
  }

  /** Remembers a service as it is before its image changes. */
  begin(spec: ServiceSpec): void {
    this.#oldVersions.set(spec.name, spec)
  }

  /** Returns the bundles with the images that have yet to dump their data. */
  oldBundles(): string[] {
    return [...this.#oldVersions.values()].flatMap(({ image }) => image?.bundle ?? [])
  }

  /** Dumps the data to a file, loads that into the new version, and compares the tables. @returns the key of the copy with the new data */
  async convert(run: UpgradeRun): Promise<TaskResult> {
    const { spec, progress, signal } = run
    const old = this.#oldVersions.get(spec.name)
    if (!old) throw new Error('The node has restarted during the upgrade')
    const folder = this.#folderOf(`${copyNameOf(spec.name)}-dump`)
    const path = join(folder, 'dump')
    async function* read(): AsyncGenerator<Uint8Array> {
      progress.bytes = 0
      for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
        progress.bytes += chunk.length
        yield chunk
      }
    }
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      const file = await open(path, 'w', 0o600)
      const output: WriteChunk = (chunk) => {
        progress.bytes += chunk.length
        return file.writeFile(chunk)
      }
      const { rows, notes } = await (old.manifest.container
        ? this.#dump(old, run, output)
        : this.#dumpInstalled(old, run, output)
      ).finally(() => file.close())
      const check = async (copy: TemporaryCopy): Promise<void> => {
        const found = new Set(await rowsIn(copy, signal))
        const differing = rows.find((line) => !found.has(line))
        if (differing !== undefined) throw new Error(`The new database lacks rows. The old one has ${differing}`)
        await copy.run({ title: 'Collecting statistics', line: ANALYZE, signal })
      }
      const task = { directory: spec.name, id: '', format: 'postgres' } as const
      const fixed = { isOtherService: false, isIsolated: true, isSelfContained: true }
      const nothing = async (): Promise<undefined> => undefined
      const restore = { ...fixed, task, spec, read, check, signal, requireBackup: nothing, openLog: nothing }
      const copy = await this.#restorer.stage(restore, true)
      this.#oldVersions.delete(spec.name)
      return { copy, notes: [`All ${rows.length} tables have the same number of rows as before`, ...notes] }
    } finally {
      await rm(folder, { recursive: true, force: true })
    }
  }

  /** Starts the old version on the real data. Its network has only a loopback interface, which it shares with the new version's tools. */
  async #dump(
    old: ServiceSpec,
    { spec, signal }: UpgradeRun,
    output: WriteChunk,
  ): Promise<{ rows: string[]; notes: string[] }> {
    const [serverName, toolsName] = [`${copyNameOf(spec.name)}-old`, copyNameOf(spec.name)]
    const own = Object.values(old.manifest.container?.volumes ?? {}).map(
      (local) => [local, { name: local, directory: old.name, folder: local }] as const,
    )
    const volumes = { ...Object.fromEntries(own), ...old.volumes }
    const network = { name: serverName }
    const server = new TemporaryCopy(this.#needs, serverName, isolated({ ...old, volumes }), undefined, network)
    const container = { ...spec.manifest.container, command: 'sh', args: ['-c', IDLE], volumes: {}, volumeOptions: {} }
    const idle = isolated({ ...spec, volumes: {}, manifest: { ...spec.manifest, container } })
    const tools = new TemporaryCopy(this.#needs, toolsName, idle, undefined, { ...network, sharedWith: serverName })
    try {
      await server.start(true, signal)
      const rows = await rowsIn(server, signal)
      const title = 'The dump command'
      await server.run({ title, line: COMMON + SETTINGS_FILES, output, signal })
      const port = await outputOf((script) => server.run(script), { title, line: PORT, signal })
      const remote = { title, env: { PGHOST: '127.0.0.1', PGPORT: port }, signal }
      await tools.start(false, signal, { skipsHealthCheck: true })
      // The server may refuse connections over TCP, or be the newer of the two.
      const refusal = await tools
        .run({ ...remote, line: `${COMMON}${ACCOUNT}pg_dumpall --no-password --globals-only` })
        .then(() => undefined, messageOf)
      if (refusal === undefined) await tools.run({ ...remote, line: COMMON + ACCOUNT + DUMP_ALL, output })
      else await server.run({ title, line: COMMON + CONNECTION + DUMP_ALL, output, signal })
      const warning = `Warning: the old version's pg_dumpall was used, so check your users' privileges. The new one could not read the server. ${refusal}`
      return { rows, notes: refusal === undefined ? [] : [cutReason(warning)] }
    } finally {
      await tools.stop().finally(() => server.stop())
      for (const name of [serverName, toolsName]) await rm(this.#folderOf(name), { recursive: true, force: true })
    }
  }

  /** Starts the installed server on the real data, as a volume. The node has the tools of both versions, but only the new bundle. */
  async #dumpInstalled(
    old: ServiceSpec,
    { spec, signal }: UpgradeRun,
    output: WriteChunk,
  ): Promise<{ rows: string[]; notes: string[] }> {
    const name = `${copyNameOf(spec.name)}-old`
    const volumes = { ...old.volumes, old: { name: 'old', directory: old.name, folder: 'main' } }
    const manifest = { ...old.manifest, env: { ...old.manifest.env, PGDATA: '{volume:old}' } }
    const network = await openPrivateNetwork(process.getuid?.() === 0)
    const server = new TemporaryCopy(this.#needs, name, { ...old, folder: spec.folder, manifest, volumes }, network)
    try {
      await server.start(true, signal)
      const rows = await rowsIn(server, signal)
      const newTools = `PATH=/usr/lib/postgresql/${postgresMajorOf(spec)}/bin:$search\n`
      const line = `${COMMON}search=$PATH${SETTINGS_FILES}\n${newTools}${DUMP_ALL}`
      await server.run({ title: 'The dump command', line, output, signal })
      return { rows, notes: [] }
    } finally {
      await server.stop().finally(() => network?.close())
      await rm(this.#folderOf(name), { recursive: true, force: true })
    }
  }

  #folderOf(name: string): string {
    return dirname(dataDirectoryOf(this.#needs.stateDirectory, name))
  }
}

async function rowsIn(copy: TemporaryCopy, signal: AbortSignal): Promise<string[]> {
  const printed = await outputOf((script) => copy.run(script), { title: 'Counting the rows', line: ROWS, signal })
  return printed.split('\n').slice(0, -1)
}
