import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import type { CliContext } from '../../../client/context.ts'
import { DEFAULT_PROFILE, profileFiles, writePrivate } from '../../../client/session/sign-in/login-file.ts'

/** Returns the SSH destination by which this computer last reached each node. It stays here, because it depends on the user's `~/.ssh`. */
export function readDestinations(cli: CliContext, cluster: string): Map<string, string> {
  const file = fileOf(cli, cluster)
  const stored = existsSync(file) ? tryParseJson(readFileSync(file, 'utf8')) : undefined
  return new Map(Object.entries(stored ?? {}).map(([nodeId, destination]) => [nodeId, String(destination)]))
}

export function saveDestinations(cli: CliContext, cluster: string, added: Iterable<readonly [string, string]>): void {
  const file = fileOf(cli, cluster)
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
  writePrivate(file, `${JSON.stringify(Object.fromEntries([...readDestinations(cli, cluster), ...added]))}\n`)
}

function fileOf(cli: CliContext, cluster: string): string {
  return join(dirname(profileFiles(cli, DEFAULT_PROFILE).login), 'machines', `${cluster.replace(/[^\w-]/g, '_')}.json`)
}
