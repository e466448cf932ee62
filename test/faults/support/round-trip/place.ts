/* The cluster of a round trip, and the choices that its seed makes. */
import type { TestEngine } from '../../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { POSTGIS, POSTGIS_MOUNT, RESTIC } from '../../../../scripts/parts.ts'
import { startCluster } from '../../../e2e/support/cluster.ts'
import { type Cleanup, eventually, makeHome, p2pRunner } from '../../../e2e/support/node-process.ts'
import { SEED } from '../../../support/seed.ts'
import { type Form, type Image, type Pick, SERVERS, type Variables } from './database.ts'

const AWKWARD = ["'", '"', '\\', '$HOME', '`id`', ' ', '#', '%s', 'é', ';', '-', ':@/', '&', '*', '{data}'] as const
export const NEVER = '0 0 29 2 *'

export interface Place {
  engine: TestEngine
  cli: { cwd: string; env: Variables }
}

/** Makes the programs of an image look installed, within the engine's mount namespace. */
export function installServer({ folders, env }: { folders: Variables; env: Variables }): void {
  for (const [key, folder] of Object.entries(folders)) addFolder(folder, join(SERVERS, key))
  if (env['PATH'] === `${POSTGIS_MOUNT}/bin`) addFolder(POSTGIS, POSTGIS_MOUNT)
}

/** Mounts a folder at a new path in the read-only /usr. A symbolic link would lead out of the sandbox. */
function addFolder(source: string, target: string): void {
  const parent = dirname(target)
  const entries = new Map(readdirSync(parent).map((name) => [name, join(parent, name)])).set(basename(target), source)
  const copy = mkdtempSync('/run/folders-')
  chmodSync(copy, 0o755)
  for (const [name, path] of entries) {
    if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) continue
    mkdirSync(join(copy, name))
    execFileSync('mount', ['--bind', path, join(copy, name)])
  }
  execFileSync('mount', ['--rbind', copy, parent])
}

/** Starts the coordinator `c1` and its workers, and signs in. @param env of the nodes. Its PATH comes before the usual one */
export async function startPlace(
  cleanup: Cleanup,
  engine: TestEngine,
  image: Image,
  workers: string[],
  env: Variables = {},
): Promise<Place> {
  installServer(image)
  const home = makeHome(cleanup)
  const host = `unix://${engine.socketPath}`
  const PATH = [RESTIC.oldest, env['PATH'] ?? [], process.env['PATH']].flat().join(':')
  const { operatorFile } = await startCluster(cleanup, home, {
    coordinatorId: 'c1',
    workers: Object.fromEntries(workers.map((nodeId) => [nodeId, {}])),
    config: { container_engine: host, rate_limit_enabled: false },
    start: { env: { ...env, PATH } },
  })
  const cli = { cwd: home.directory, env: { DOCKER_HOST: host } }
  await p2pRunner(cli)('login', '--credential-file', operatorFile)
  return { engine, cli }
}

/** @param choices receives what has been picked */
export function picker(name: string, choices: unknown[] = []): Pick {
  return (...all) => {
    const number = hash('sha256', `${SEED} ${name} ${choices.length}`, 'buffer').readUInt32BE()
    choices.push(all[number % all.length])
    return choices.at(-1) as (typeof all)[0]
  }
}

/** Runs the trips of all forms at the same time. A failure names the choices that led to it. */
export async function inEachForm<T>(
  name: string,
  forms: Form[],
  travel: (form: Form, pick: Pick) => Promise<T>,
): Promise<T[]> {
  const outcomes = await Promise.allSettled(
    forms.map((form) => {
      const choices: unknown[] = []
      const pick = picker(`${name} ${form}`, choices)
      return travel(form, pick).catch((error: Error) => {
        throw new Error(`Seed ${SEED}, ${form} with ${JSON.stringify(choices)}: ${error.stack}`)
      })
    }),
  )
  const failures = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? String(outcome.reason) : []))
  if (failures.length > 0) assert.fail(failures.join('\n\n'))
  return outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []))
}

/** Returns a password with characters that a shell, a URL or SQL could misread. */
export function awkward(pick: Pick, word: string): string {
  return `${pick(...AWKWARD)}${word}${pick(...AWKWARD)}${pick(...AWKWARD)}`
}

/** Waits until the server answers. */
export async function answer<T>(ask: () => Promise<T>): Promise<T> {
  const attempt = () => ask().then((value) => ({ value }), String)
  return ((await eventually(attempt, (result) => typeof result !== 'string')) as { value: T }).value
}
