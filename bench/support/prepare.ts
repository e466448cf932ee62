/*
 * Importing this module builds P2P Core and installs the programs that the running benchmark needs. It must be the first import, because
 * others use the build as they load, or move the process into a namespace without a network.
 */
import { spawnSync } from 'node:child_process'
import { basename, dirname, resolve } from 'node:path'
import { installMissing, PARTS } from '../../scripts/parts.ts'
import { NEEDS } from './needs.ts'

/** Inherited when a benchmark executes itself again. */
const MARK = 'P2P_BENCH_PREPARED'

const root = resolve(import.meta.dirname, '../..')
const main = process.argv[1] ?? ''
// Tests import some benchmarks, and have their own preparation.
const needs = dirname(main) === resolve(root, 'bench') ? NEEDS[basename(main, '.ts')] : undefined

if (needs && process.env[MARK] === undefined) {
  const build = spawnSync(process.execPath, [resolve(root, 'scripts/setup.mjs'), '--build'], { stdio: 'inherit' })
  if (build.status !== 0) process.exit(1)
  const missing = installMissing(PARTS.filter(({ name }) => needs.includes(name))).map(({ name }) => name)
  if (missing.length > 0) {
    console.error(`This benchmark needs ${missing.join('; ')}. Run it as root on Debian, with micromamba in the PATH.`)
    process.exit(1)
  }
  process.env[MARK] = '1'
}
