/* The cluster of a round trip, and the choices that its seed makes. */
import type { TestEngine } from '../../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { RESTIC } from '../../../../scripts/parts.ts'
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

/** Starts the coordinator `c1` and its workers, and signs in. @param env of the nodes. Its PATH comes before the usual one */
export async function startPlace(
  cleanup: Cleanup,
  engine: TestEngine,
  { folders }: Image,
  workers: string[],
  env: Variables = {},
): Promise<Place> {
  for (const [key, folder] of Object.entries(folders)) {
    mkdirSync(join(SERVERS, key), { recursive: true })
    execFileSync('mount', ['--bind', folder, join(SERVERS, key)])
  }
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

/** Runs the trips of all forms at the same time. A failure names the choices that led to it. */
export async function inEachForm<T>(
  name: string,
  forms: Form[],
  travel: (form: Form, pick: Pick) => Promise<T>,
): Promise<T[]> {
  const outcomes = await Promise.allSettled(
    forms.map((form) => {
      const choices: unknown[] = []
      const pick: Pick = (...all) => {
        const number = hash('sha256', `${SEED} ${name} ${form} ${choices.length}`, 'buffer').readUInt32BE()
        choices.push(all[number % all.length])
        return choices.at(-1) as (typeof all)[0]
      }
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
