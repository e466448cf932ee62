import { execFile } from 'node:child_process'
import { readdir } from 'node:fs/promises'
import { delimiter } from 'node:path'
import { promisify } from 'node:util'
import type { DatabaseKind } from '../../base/databases.ts'
import { servicePath } from './service-path.ts'
import { findCommand } from './system-tools.ts'

const VERSION_TIMEOUT_MS = 5_000
/** Debian installs each major version in a directory of its own, which is not in PATH. */
const DEBIAN_POSTGRES = '/usr/lib/postgresql'

/** Each pattern finds the version in the output of `--version`. MariaDB and Valkey also install their programs under the older names. */
const SERVERS: Readonly<Record<DatabaseKind, { command: string; version: RegExp }>> = {
  postgres: { command: 'postgres', version: /\(PostgreSQL\) (\d+(?:\.\d+)?)/ },
  mysql: { command: 'mysqld', version: /Ver (\d+\.\d+\.\d+)(?![\d.]*-MariaDB)/ },
  mariadb: { command: 'mariadbd', version: /Ver (\d+\.\d+\.\d+)/ },
  redis: { command: 'redis-server', version: /^Redis server v=(\d+\.\d+\.\d+)/ },
  valkey: { command: 'valkey-server', version: /erver v=(\d+\.\d+\.\d+)/ },
}

/** Returns the database servers that the start scripts of `database` services would find, such as `postgres:17.2`. They run only on Linux. */
export async function installedServers(path = `${servicePath()}${delimiter}/usr/sbin`): Promise<string[]> {
  if (process.platform !== 'linux') return []
  const majors = await readdir(DEBIAN_POSTGRES).catch(() => [])
  const programs = [
    ...Object.entries(SERVERS).map(([kind, { command }]) => [kind, findCommand(command, '/', path)]),
    ...majors.map((major) => ['postgres', `${DEBIAN_POSTGRES}/${major}/bin/postgres`]),
  ] as [DatabaseKind, string | undefined][]
  const found = await Promise.all(programs.map(async ([kind, program]) => (program ? serverOf(kind, program) : [])))
  return [...new Set(found.flat())].sort()
}

async function serverOf(kind: DatabaseKind, program: string): Promise<string[]> {
  const run = promisify(execFile)(program, ['--version'], { timeout: VERSION_TIMEOUT_MS })
  const { stdout } = await run.catch(() => ({ stdout: '' }))
  const [, version] = SERVERS[kind].version.exec(stdout) ?? []
  return version === undefined ? [] : [`${kind}:${version}`]
}
