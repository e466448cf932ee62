import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import type { ApiNodeStatus } from '../../../../src/api/types.ts'
import { causesFirst } from '../../../../src/cli/output/causes-first.ts'
import type { Problem } from '../../../../src/telemetry/contract/problem.ts'
import { getJson, type NodeApi } from '../../../e2e/support/node-api.ts'
import { eventually, p2p } from '../../../e2e/support/node-process.ts'
import { type Incident, INCIDENTS, type Remedy, UNKNOWN } from './incidents.ts'
import type { Shop, VisitedNode } from './shop.ts'

const POLL_MS = 3_000
/** Ends a case that makes no progress with its history, which the test's own timeout would not print. */
const STEP_MS_MAX = 5 * 60_000
/** No incident comes with a deploy. */
const BLAMES_CHANGE = /(began with|Since) (revision|generation)/

export interface OnCallNeeds {
  node: VisitedNode
  /** @see pollProblems */
  nextProblems(): Promise<Problem[]>
  shop: Shop
  areVisitorsServed(): Promise<boolean>
}

/** Returns a function that waits for the next list of `p2p status`. All callers share one request, to spare the CPU. */
export function pollProblems(api: NodeApi): OnCallNeeds['nextProblems'] {
  let next: Promise<Problem[]> | undefined
  const poll = async (): Promise<Problem[]> => {
    await setTimeout(POLL_MS)
    next = undefined

    const { attention = [] } = await getJson<ApiNodeStatus>(api, '/api/status')
    return causesFirst(attention)
  }
  return () => (next ??= poll())
}

/** Acts as a user who reads only a project's first problem in `p2p status`, and does what `p2p why` then says. */
export class OnCall {
  /** Each different problem and each command, with its time. */
  readonly history: string[] = []
  /** The time to each diagnosis and to the recovery, from the incident or the previous repair. */
  readonly times = new Map<string, number>()
  readonly #needs: OnCallNeeds
  readonly #caused: ReadonlyMap<string, Incident>
  readonly #pending: Map<string, Incident>
  readonly #beganMs = performance.now()
  #stepMs = this.#beganMs
  #lastNote = ''

  constructor(needs: OnCallNeeds, caused: ReadonlyMap<string, Incident>) {
    this.#needs = needs
    this.#caused = caused
    this.#pending = new Map(caused)
  }

  /** Resolves when the site works and has no problem. @param reactionMs the time for which the incidents are only watched */
  async resolve(reactionMs: number): Promise<void> {
    for (;;) {
      const awaited = [...this.#pending.keys()].join(' or ') || 'the recovery'
      assert.ok(performance.now() - this.#stepMs < STEP_MS_MAX, `Gave up waiting for ${awaited}`)

      const problem = await this.#firstProblem()
      if (!problem) {
        this.#note('No problem')
        if (this.#mayBeOver() && (await this.#needs.areVisitorsServed())) return this.#time('over')
        continue
      }

      const name = this.#diagnose(problem)
      if (name !== undefined && performance.now() - this.#beganMs >= reactionMs) await this.#repair(name, problem)
    }
  }

  async #firstProblem(): Promise<Problem | undefined> {
    const problems = await this.#needs.nextProblems()
    return problems.find(({ service }) => service?.startsWith(`${this.#needs.shop.name}-`))
  }

  /** Returns the pending incident that a problem names. It may name only a symptom so far, but never a false cause. */
  #diagnose({ title, detail }: Problem): string | undefined {
    const text = `${title}: ${detail}`
    this.#note(text)

    assert.doesNotMatch(text, BLAMES_CHANGE)
    for (const [name, { diagnosis }] of Object.entries(INCIDENTS))
      if (diagnosis !== UNKNOWN && !this.#caused.has(name)) assert.doesNotMatch(text, diagnosis, `False cause: ${name}`)

    const [name] = [...this.#pending].find(([, { diagnosis }]) => diagnosis.test(text)) ?? []
    if (name !== undefined) this.#time(name)
    return name
  }

  async #repair(name: string, { host, service = '' }: Problem): Promise<void> {
    const { node, shop } = this.#needs
    const incident = this.#pending.get(name) as Incident
    const answer = await node.run('why', host ?? service)
    const [, explanation = '', remedy = ''] = /^(.*)\nWhat to do\n(.*?)(?:\n\n|$)/s.exec(answer) ?? []
    // The problem may have changed meanwhile.
    if (!incident.diagnosis.test(explanation)) return this.#note(`p2p why differs: ${explanation || answer}`)

    await incident.repair?.(this.#remedyOf(remedy.trim().replace(/\n +/g, '. ')), shop)
    this.#note(`Repaired: ${name}`)
    this.#pending.delete(name)
    this.#stepMs = performance.now()
  }

  #remedyOf(text: string): Remedy {
    const run: Remedy['run'] = async (verb, ...more) => {
      const command = new RegExp(`p2p (${verb} .*?)([.,] |\\.?$)`).exec(text)?.[1]
      assert.ok(command, `The remedy lacks p2p ${verb}: ${text}`)

      this.#note(`$ p2p ${command}`)
      // On an overloaded machine, a node may miss its deadline.
      const { code, stdout, stderr } = await eventually(
        () => p2p([...command.split(' '), ...more], { cwd: this.#needs.node.cwd }),
        (result) => result.code === 0 || !result.stderr.includes('did not respond within'),
      )
      assert.equal(code, 0, stdout + stderr)
      return stdout
    }
    return { text, run }
  }

  #mayBeOver(): boolean {
    const hasRestarted = [...this.#caused].some(([name, { restartedBy }]) => restartedBy && !this.#pending.has(name))
    return this.#pending.values().every(({ isInProcess }) => isInProcess && hasRestarted)
  }

  #time(step: string): void {
    if (!this.times.has(step)) this.times.set(step, secondsSince(this.#stepMs))
  }

  #note(text: string): void {
    const withoutCounts = text.replace(/[\d.]+/g, '')
    if (withoutCounts !== this.#lastNote) this.history.push(`${secondsSince(this.#beganMs)} s: ${text}`)
    this.#lastNote = withoutCounts
  }
}

function secondsSince(timeMs: number): number {
  return Math.round((performance.now() - timeMs) / 1_000)
}
