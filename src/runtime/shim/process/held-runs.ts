import { startChild } from '../../../platform/os/index.ts'
import { type GuardedContainer, guardContainers, stopScript } from '../../containers/container-guard.ts'
import type { OrphanGuard } from '../../processes/orphan-guard.ts'
import type { HeldRunFacts, ParamsOf, ShimEvent } from '../protocol.ts'
import { HeldRun } from './held-run.ts'
import { randomText } from './random-text.ts'

const GUARD_RETRY_MS = 5_000

/** The runs that the shim holds. */
export class HeldRuns {
  /** Marks the containers of these runs. */
  label = randomText()
  readonly #runs = new Map<string, HeldRun>()
  readonly #spawning = new Set<Promise<unknown>>()
  readonly #send: (event: ShimEvent) => boolean
  readonly #guard: OrphanGuard
  #containers: { guarded: GuardedContainer; removeGuard: () => void } | undefined
  #stopping: Promise<unknown> = Promise.resolve()

  constructor(send: (event: ShimEvent) => boolean, guard: OrphanGuard) {
    this.#send = send
    this.#guard = guard
  }

  get isEmpty(): boolean {
    return this.#runs.size === 0
  }

  get(id: string): HeldRun | undefined {
    return this.#runs.get(id)
  }

  /** Resolves when no run is being spawned or stopped. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#spawning, this.#stopping])
  }

  facts(): HeldRunFacts[] {
    return [...this.#runs.values()].map((run) => run.facts())
  }

  replay(): void {
    for (const run of this.#runs.values()) run.replay()
  }

  async spawn({ run: id, record, launch }: ParamsOf<'spawn'>, sockets?: readonly number[]): Promise<{ pid: number }> {
    const spawning = this.#add(id, record)
      .spawn(launch, sockets)
      .catch((error: unknown) => {
        this.#runs.delete(id)
        throw error
      })
    this.#spawning.add(spawning)
    return { pid: await spawning.finally(() => this.#spawning.delete(spawning)) }
  }

  attach(params: ParamsOf<'attach'>): Promise<void> {
    return this.#add(params.run, params.record).attach(params)
  }

  guardContainers(guarded: GuardedContainer): void {
    if (this.#containers) return
    const guard = (): void => {
      const removeGuard = guardContainers(guarded, () => {
        const again = setTimeout(guard, GUARD_RETRY_MS)
        this.#containers = { guarded, removeGuard: () => clearTimeout(again) }
      })
      this.#containers = { guarded, removeGuard }
    }
    guard()
  }

  commit(position: number): void {
    for (const [id, run] of this.#runs) {
      for (const output of run.outputs) output.commit(position)
      if (run.isDone) this.#runs.delete(id)
    }
  }

  release(id: string): void {
    const run = this.#runs.get(id)
    run?.release()
    if (run?.isDone) this.#runs.delete(id)
  }

  /** Stops and deletes all runs. Containers are left to a process that outlives the shim, because their engine may be down. */
  async stop(): Promise<void> {
    this.#stopping = this.settled().then(async () => {
      const runs = [...this.#runs.values()]
      this.#runs.clear()
      if (this.#containers && runs.some(({ isContainer }) => isContainer)) {
        const options = { stdio: 'ignore', detached: true, cwd: '/', env: {} } as const
        startChild('/bin/sh', ['-c', stopScript(this.#containers.guarded)], options)
      }
      this.#containers?.removeGuard()
      this.#containers = undefined
      this.label = randomText()
      await Promise.all(runs.map((run) => run.stop()))
      for (const run of runs) {
        run.release()
        for (const output of run.outputs) output.clear()
      }
    })
    await this.#stopping
  }

  #add(id: string, record: unknown): HeldRun {
    const run = this.#runs.get(id) ?? new HeldRun(id, this.#send, this.#guard)
    run.record = record
    this.#runs.set(id, run)
    return run
  }
}
