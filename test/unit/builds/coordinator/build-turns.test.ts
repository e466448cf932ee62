import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Semaphore } from '../../../../src/base/async/semaphore.ts'
import { DeployError } from '../../../../src/base/errors.ts'
import { withoutPreview } from '../../../../src/base/services/project-index.ts'
import { delay } from '../../../../src/base/time.ts'
import type { BuildJob } from '../../../../src/builds/contract/build.ts'
import { buildStep, type BuildStepNeeds } from '../../../../src/builds/coordinator/build-step.ts'
import { GIVING_WAY_MS_MAX } from '../../../../src/builds/coordinator/build-turns.ts'
import { fc } from '../../../support/fast-check.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

/** The leader asks for a build's progress once in each. */
const TICK_MS = 5_000
const GIVING_WAY_TICKS = GIVING_WAY_MS_MAX / TICK_MS
const BUILD_TICKS_MAX = 12
const ARRIVAL_TICKS_MAX = 40
/** For a build to notice that it may start or has ended. */
const HANDOVER_TICKS = 3

interface Deploy {
  project: string
  arrives: number
  /** The length of its build, in ticks. */
  takes: number
  /** Set if the project deploys again as soon as this build has ended. */
  repeats?: boolean
}

interface Run {
  project: string
  arrived: number
  started?: number
  ended?: number
}

const isPreview = (project: string): boolean => project.includes('-preview-')

/** Runs the leader's build step against one node's queue, until every preview is built or the ticks are over. */
async function simulate(deploys: readonly Deploy[], ticksMax: number) {
  const clock = new ManualClock()
  const stopped = new AbortController()
  const now = (): number => clock.nowMs() / TICK_MS
  const turn = new Semaphore(1)
  const onNode = new Map<string, { ended: AbortController; started?: number }>()
  const runs: (Run & Deploy)[] = []
  const messages = new Set<string>()

  async function call(method: string, { id, job }: { id: string; job: BuildJob }): Promise<unknown> {
    if (method.endsWith('end_build')) return [onNode.get(id)?.ended.abort(), onNode.delete(id)]

    const run = runs[Number.parseInt(job.id)] as Run & Deploy
    const build = onNode.get(job.id) ?? { ended: new AbortController() }
    const occupy = (): Promise<unknown> => {
      build.started = run.started = now()
      return new Promise((resolve) => build.ended.signal.addEventListener('abort', resolve))
    }
    if (!onNode.has(job.id)) turn.run(occupy, build.ended.signal, withoutPreview(job.project)).catch(() => {})
    onNode.set(job.id, build)

    await delay(clock, TICK_MS, stopped.signal)
    const { started } = build
    const state = started === undefined ? 'waiting' : now() - started < run.takes ? 'running' : 'failed'
    return { state, log: { lines: [], total: 0 } }
  }

  const node = { nodeId: 'n1', role: 'worker', labels: {}, capacity: {}, status: 'alive' }
  const runner = buildStep({
    clock,
    random: { bytes: (count: number) => new Uint8Array(count) },
    identity: { nodeId: 'leader' },
    calls: { call },
    state: { plans: () => [] },
    reconciler: { planNodes: () => [node] },
    isPreview,
  } as unknown as BuildStepNeeds)

  async function start(deploy: Deploy): Promise<void> {
    const run: Run & Deploy = { ...deploy, arrived: now() }
    const id = runs.push(run) - 1
    const step = { built: 'web', cache: '', labels: {}, secrets: [], build: { commands: [] } }
    const context = {
      signal: stopped.signal,
      save() {},
      report: (message: string) => messages.add(message),
      waitFor: (work: unknown) => work,
      operation: () => ({ id, atMs: 0, subject: deploy.project, steps: [] }),
    }
    // A build that fails needs no files, and has had its turn like any other.
    const { message } = await runner.run(step as never, context as never)
    assert.match(message ?? '', /^on n1/)
    run.ended = now()
    if (deploy.repeats) await start(deploy)
  }

  const stop = new DeployError('P2P_DEPLOY_BUSY', 'The simulation is over')
  const started: Promise<void>[] = []
  const isOver = (): boolean => started.length === deploys.length && runs.every((run) => run.repeats || run.ended)
  while (now() < ticksMax && !isOver()) {
    for (const deploy of deploys.filter(({ arrives }) => arrives === now()))
      started.push(start(deploy).catch((error: unknown) => assert.equal(error, stop)))
    await setImmediate()
    clock.advance(TICK_MS)
    await setImmediate()
  }
  stopped.abort(stop)
  await Promise.all(started)
  return { runs, messages: [...messages] }
}

const TIMING = fc.record({
  arrives: fc.integer({ min: 0, max: ARRIVAL_TICKS_MAX }),
  takes: fc.integer({ min: 1, max: BUILD_TICKS_MAX }),
})

test('in any order of arrival, every preview is built, and production waits only for overdue ones, one of each project', () =>
  fc.assert(
    fc.asyncProperty(
      fc.array(TIMING, { minLength: 1, maxLength: 3 }),
      fc.array(fc.tuple(TIMING, fc.nat(3)), { minLength: 1, maxLength: 4 }),
      async (productions, previews) => {
        const deploys = [
          ...productions.map((timing, index) => ({ ...timing, project: `app${index}`, repeats: true })),
          ...previews.map(([timing, app], index) => ({ ...timing, project: `app${app}-preview-p${index}` })),
        ]
        const round = (productions.length + 2) * (BUILD_TICKS_MAX + HANDOVER_TICKS)
        const { runs } = await simulate(deploys, ARRIVAL_TICKS_MAX + GIVING_WAY_TICKS + previews.length * round)

        const ofPreviews = runs.filter(({ project }) => isPreview(project))
        for (const { project, ended } of ofPreviews) assert.ok(ended, `${project} was never built`)

        for (const { project, arrived, started = Infinity } of runs.filter((run) => !ofPreviews.includes(run))) {
          // One that ends just then has not been noticed yet.
          const ahead = ofPreviews.filter(({ ended = 0 }) => ended > arrived + HANDOVER_TICKS && ended <= started)
          const owners = new Set(ahead.map((run) => withoutPreview(run.project)))
          assert.equal(owners.size, ahead.length, `${project} waited for two previews of one project`)
          for (const { arrived: since, ended = 0 } of ahead)
            assert.ok(ended - since >= GIVING_WAY_TICKS, `${project} waited for a preview that was not overdue`)
        }
      },
    ),
    { numRuns: 50 },
  ))

test('a build says what it waits for, without the name of another project', async () => {
  const { messages } = await simulate(
    [
      { project: 'blog', arrives: 0, takes: GIVING_WAY_TICKS + 10 },
      { project: 'shop-preview-cart', arrives: 1, takes: 10 },
      { project: 'wiki', arrives: GIVING_WAY_TICKS + 5, takes: 1 },
    ],
    100,
  )
  assert.deepEqual(
    messages.filter((message) => message.startsWith('Waiting')),
    [
      'Waiting for another build on n1: one of production is running. Production goes first for 2 min, and then previews get turns',
      'Waiting for another build on n1: one of production is running',
      'Waiting for another build on n1: one of production is running, and 1 other build is waiting',
      'Waiting for another build on n1: one of a preview is running',
    ],
  )
})
