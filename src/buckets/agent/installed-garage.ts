import { INSTALLED_GARAGE } from '../../base/services/buckets.ts'
import { runChild } from '../../platform/os/index.ts'
import { findCommand, servicePath } from '../../runtime/index.ts'

const HELP_TIMEOUT_MS = 5_000

/** Lists Garage among a node's servers, if a bucket would find version 2 with SQLite. It runs only on Linux. */
export async function installedGarage(path = servicePath()): Promise<string[]> {
  const file = process.platform === 'linux' ? findCommand('garage', '/', path) : undefined
  if (file === undefined) return []

  const { stdout } = await runChild(file, ['--help'], { timeout: HELP_TIMEOUT_MS }).catch(() => ({ stdout: '' }))
  // Some builds state a commit instead of a version. The command json-api came with version 2.
  const [, major] = /^garage (?:\w+:)?v?(\d+)\./.exec(stdout) ?? []
  const isSupported = major === undefined ? stdout.includes('json-api') : major === '2'
  const lacksSqlite = /\[features: (?![^\]]*sqlite)/.test(stdout)
  return isSupported && !lacksSqlite ? [INSTALLED_GARAGE] : []
}
