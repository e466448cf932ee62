import type { Readable } from 'node:stream'
import { RELEASE_COMMAND_OUTPUT } from '../../base/services/bounds.ts'
import { withError } from '../../base/services/error-lines.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, delay } from '../../base/time.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import { shellCommand } from '../../platform/os/index.ts'
import { connectionAdvice, type HostCommand, type ServiceHost, type ServiceSpec } from '../../runtime/index.ts'
import { type Deployment, RELEASE_COMMAND_TIMEOUT_MS, type ReleaseCommandProgress } from '../contract/deployment.ts'
import { isImageFailure } from '../../bundles/index.ts'
import type { Assignment, AssignmentReport } from '../model.ts'
import type { LocalJobRun } from './agent-state.ts'
import { OutputTail } from '../output-tail.ts'
import { releaseCommandSessionName } from '../plan/release-command-run.ts'

/** Delay before the bundle and secrets are requested again. */
const RETRY_MS = 2_000

export interface ReleaseCommandRunnerNeeds {
  clock: Clock
  log: Logger
  specOf(deployment: Deployment, signal: AbortSignal): Promise<ServiceSpec>
  run(command: HostCommand, spec: ServiceSpec): ReturnType<ServiceHost['runCommand']>
  /** Returns the last run on this node. It is stored, so it survives node restarts. */
  lastRun(): LocalJobRun | undefined
  saveRun(run: LocalJobRun): Promise<void>
  /** Called when {@link ReleaseCommandRunner.report} has changed. */
  onChange: () => void
}

type ReleaseCommand = NonNullable<Assignment['release']>

/** Runs the release commands of one service on this node, one at a time and each at most once. */
export class ReleaseCommandRunner {
  readonly #needs: ReleaseCommandRunnerNeeds
  #current: { id: string; progress: ReleaseCommandProgress; output: OutputTail; abort: AbortController } | undefined
  #running: Promise<void> = Promise.resolve()

  constructor(needs: ReleaseCommandRunnerNeeds) {
    this.#needs = needs
  }

  /** Starts the release command that the plan asks for, and kills any other. */
  setTarget(releaseCommand: ReleaseCommand | undefined): void {
    if (releaseCommand?.id === this.#current?.id) return
    this.#current?.abort.abort(new Error('it was cancelled'))
    this.#current = undefined
    if (!releaseCommand) return
    const { clock, onChange } = this.#needs
    const output = new OutputTail(clock, RELEASE_COMMAND_OUTPUT, onChange)
    const current = {
      id: releaseCommand.id,
      progress: { state: 'waiting' } as ReleaseCommandProgress,
      output,
      abort: new AbortController(),
    }
    this.#current = current
    const report = (progress: ReleaseCommandProgress): void => {
      current.progress = progress
      onChange()
    }
    this.#running = this.#running
      .then(() => this.#runOnce(releaseCommand, { output, report }, current.abort.signal))
      .catch(
        (error: unknown): ReleaseCommandProgress => ({
          state: 'failed',
          reason: cutReason(`failed: ${messageOf(error)}`),
        }),
      )
      .then(report)
      .finally(() => output.stop())
  }

  report(): AssignmentReport['release'] {
    if (!this.#current) return undefined
    const { id, progress, output } = this.#current
    return { id, ...progress, ...(output.total > 0 && { output: { lines: [...output.lines], total: output.total } }) }
  }

  /** Kills the current command and waits for it to exit. */
  async stop(): Promise<void> {
    this.setTarget(undefined)
    await this.#running
  }

  async #runOnce(
    { id, deployment }: ReleaseCommand,
    { output, report }: { output: OutputTail; report: (progress: ReleaseCommandProgress) => void },
    signal: AbortSignal,
  ): Promise<ReleaseCommandProgress> {
    const { log } = this.#needs
    const last = this.#needs.lastRun()
    if (last?.id === id) return resultOf(last)
    const spec = await this.#fetch(deployment, report, signal)
    await this.#needs.saveRun({ id, state: 'running' })
    report({ state: 'running' })
    const fields = { service: deployment.service, generation: deployment.generation }
    log.info('Release command started', fields)
    const failure = await this.#execute({ id, deployment }, spec, output, signal)
    if (failure === undefined) log.info('Release command succeeded', fields)
    else log.warning('Release command failed', { ...fields, reason: failure })
    const run: LocalJobRun = failure === undefined ? { id, state: 'succeeded' } : { id, state: 'failed', exit: failure }
    await this.#needs.saveRun(run)
    return resultOf(run)
  }

  /** Retries until the bundle and secrets arrive. The coordinator withdraws the command if that takes too long. */
  async #fetch(
    deployment: Deployment,
    report: (progress: ReleaseCommandProgress) => void,
    signal: AbortSignal,
  ): Promise<ServiceSpec> {
    for (;;) {
      try {
        return await this.#needs.specOf(deployment, signal)
      } catch (error) {
        signal.throwIfAborted()
        if (isImageFailure(error)) throw error
        report({ state: 'waiting', reason: cutReason(messageOf(error)) })
        await delay(this.#needs.clock, RETRY_MS, signal)
      }
    }
  }

  /** @returns why the command failed, or undefined if it succeeded */
  async #execute(
    { id, deployment }: ReleaseCommand,
    spec: ServiceSpec,
    output: OutputTail,
    cancelled: AbortSignal,
  ): Promise<string | undefined> {
    const { service, release: releaseCommand, releaseTimeoutMs = RELEASE_COMMAND_TIMEOUT_MS } = deployment
    const env = { PGAPPNAME: releaseCommandSessionName(service, id) }
    const late = new AbortController()
    const limit = this.#needs.clock.after(releaseTimeoutMs, () => late.abort())
    const mask = new SecretMask(Object.values(spec.secrets))
    const takeOutput = (...streams: Readable[]): void => streams.forEach((stream) => output.follow(stream, mask))
    const signal = AbortSignal.any([cancelled, late.signal])
    try {
      const exit = await this.#needs.run(
        { ...shellCommand(releaseCommand?.command ?? ''), env, isRelease: true, mask, signal, takeOutput },
        spec,
      )
      if (exit.code === 0) return undefined
      const how = exit.code === null ? `was killed by ${exit.signal}` : `exited with code ${exit.code}`
      const failure = withError(how, output.lines)
      const advice = connectionAdvice(failure, spec)
      return advice === undefined ? failure : `${failure} (${advice})`
    } catch (error) {
      if (cancelled.aborted) return 'was interrupted and may have run in part'
      if (!late.signal.aborted) return cutReason(`could not start: ${messageOf(error)}`)
      return `timed out after ${releaseTimeoutMs / 1_000} s and was killed. To allow more time, use --release-timeout, or "release-timeout" in p2p.yaml`
    } finally {
      limit.cancel()
    }
  }
}

function resultOf({ state, exit }: LocalJobRun): ReleaseCommandProgress {
  if (state === 'running')
    return { state: 'failed', reason: 'was interrupted by a node restart and may have run in part' }
  return { state, ...(exit !== undefined && { reason: exit }) }
}
