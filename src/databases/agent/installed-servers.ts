import { readdir } from 'node:fs/promises'
import { delimiter } from 'node:path'
import { runChild } from '../../platform/os/index.ts'
import { findCommand, servicePath } from '../../runtime/index.ts'
import type { ManagedServer } from '../engines/engine.ts'
import { SERVERS } from '../engines/engines.ts'

const VERSION_TIMEOUT_MS = 5_000

/** Returns the database servers that the start scripts of `database` services would find, such as `postgres:17.2`. They run only on Linux. */
export async function installedServers(path = `${servicePath()}${delimiter}/usr/sbin`): Promise<string[]> {
  if (process.platform !== 'linux') return []
  const found = SERVERS.map(async (server) => {
    const { command, versions } = server.program
    const folders = versions === undefined ? [] : await readdir(versions).catch(() => [])
    const files = [
      findCommand(command, '/', path) ?? [],
      folders.map((name) => `${versions}/${name}/bin/${command}`),
    ].flat()
    return Promise.all(files.map((file) => versionOf(server, file)))
  })
  return [...new Set((await Promise.all(found)).flat(2))].sort()
}

async function versionOf({ kind, program }: ManagedServer, file: string): Promise<string[]> {
  const run = runChild(file, ['--version'], { timeout: VERSION_TIMEOUT_MS })
  const { stdout } = await run.catch(() => ({ stdout: '' }))
  const [, version] = program.version.exec(stdout) ?? []
  return version === undefined ? [] : [`${kind}:${version}`]
}
