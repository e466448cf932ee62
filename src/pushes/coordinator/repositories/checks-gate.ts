import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { messageOf } from '../../../base/errors.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import { awaitsChecks } from '../../contract/push-text.ts'
import { afterChecks, type ChecksVerdict, isReadDue, judgeChecks, settled } from '../../plan/commit-checks.ts'
import { afterAttempt, type Push } from '../../plan/pushes.ts'
import { hasSkipMarker } from '../../plan/skip-marker.ts'
import { type Forge, type ForgeAccess, ForgeRefusal } from './forge.ts'
import { checksErrorText } from './forge-checks.ts'
import { remoteOf } from './repository-record.ts'
import type { Watched } from './watcher-needs.ts'

const RATE_LIMIT_PAUSE_MS = 5 * MINUTE_MS

/** What this leader has learned about the commit of a branch. The next leader reads it again. */
interface Progress {
  commit: string
  readAtMs: number
  passedSinceMs?: number | undefined
  hasSkipMarker?: boolean | undefined
}

/** Holds back the pushes of one repository until their checks have passed. A push that waits here has no job and no turn. */
export class ChecksGate {
  readonly #watched: Watched
  readonly #onChange: () => void
  readonly #rounds = new SerialQueue()
  readonly #progress = new Map<string, Progress>()
  /** The commit of each branch that a user wants deployed regardless. It may have yet to be queued. */
  readonly #bypassed = new Map<string, string>()
  #rateLimit: { error: Error; untilMs: number } | undefined

  constructor(watched: Watched, onChange: () => void) {
    this.#watched = watched
    this.#onChange = onChange
  }

  get settled(): Promise<unknown> {
    return this.#rounds.settled
  }

  /** Marks a push that is being queued. A change of the stored file does not wait, because it keeps the code that runs. */
  admit(push: Push): Push {
    if (!this.#watched.record().checks || push.displaced || push.checks !== undefined) return push

    this.#progress.delete(push.branch)
    return { ...push, checks: this.#bypassed.get(push.branch) === push.commit ? 'bypassed' : 'pending' }
  }

  async bypass(branch: string, commit: string): Promise<void> {
    if (this.#watched.record().checks) this.#bypassed.set(branch, commit)
    await this.#change({ branch, commit }, (push) => this.#released(push, 'bypassed'))
  }

  forget(branch: string): void {
    this.#progress.delete(branch)
    this.#bypassed.delete(branch)
  }

  /** New settings or a new token may change every verdict. */
  reset(): void {
    this.#progress.clear()
    this.#rateLimit = undefined
  }

  /** Reads the checks that are due, one request at a time, as GitHub asks. */
  readSoon(): void {
    void this.#rounds.runMerged(async () => {
      const { store, signal, needs, record } = this.#watched
      try {
        for (const branch of new Set([record().branch, ...store.pushes.keys()])) await this.#review(branch)
      } catch (error) {
        if (signal.aborted) return
        needs.log.warning('Failed to handle the checks of a push', {
          repository: record().name,
          reason: messageOf(error),
        })
      }
    })
  }

  async #review(branch: string): Promise<void> {
    const { store, signal, needs, heads } = this.#watched
    const stored = store.pushes.get(branch)
    const push = stored?.displaced ?? stored
    const listing = heads()
    if (!push || !awaitsChecks(push) || listing?.commits.get(branch) !== push.commit) return

    const record = this.#watched.record()
    const { checks: patterns, forge, token } = record
    if (!patterns || !forge || token === undefined) return this.#change(push, (now) => this.#released(now, undefined))

    if (this.#bypassed.get(branch) === push.commit) return this.bypass(branch, push.commit)

    const progress = this.#progressOf(push)
    const isSettling = progress.passedSinceMs !== undefined && listing.atMs > progress.readAtMs
    if (!isSettling && !isReadDue(push, progress.readAtMs, listing.atMs)) return
    progress.readAtMs = listing.atMs

    const access = { token, signal, external: remoteOf(record, needs).external }
    const verdict = await this.#read(push, patterns, forge, access)
    if (verdict.state !== 'unknown' && !push.isRequested)
      progress.hasSkipMarker ??= await needs.checks
        .readMessage(forge, push.commit, access)
        .then(hasSkipMarker, () => undefined)
    signal.throwIfAborted()
    if (record !== this.#watched.record()) return

    const nowMs = needs.clock.wallMs()
    // CI skips such a commit too, so its checks would never appear.
    if (progress.hasSkipMarker && !push.isRequested)
      return this.#change(push, (now) =>
        afterAttempt({ ...now, checks: undefined }, { state: 'succeeded', skip: 'marker' }, nowMs),
      )

    progress.passedSinceMs = verdict.state === 'passed' ? (progress.passedSinceMs ?? nowMs) : undefined
    const final = settled(verdict, patterns, nowMs - (progress.passedSinceMs ?? nowMs))
    await this.#change(push, (now) => afterChecks(now, final, nowMs))
  }

  #progressOf({ branch, commit }: Push): Progress {
    const known = this.#progress.get(branch)
    if (known?.commit === commit) return known

    const progress = { commit, readAtMs: -Infinity }
    this.#progress.set(branch, progress)
    return progress
  }

  async #read(push: Push, patterns: readonly string[], forge: Forge, access: ForgeAccess): Promise<ChecksVerdict> {
    const { checks, clock } = this.#watched.needs
    const unknown = (error: Error): ChecksVerdict => ({ state: 'unknown', reason: checksErrorText(forge, error) })
    if (this.#rateLimit && clock.wallMs() < this.#rateLimit.untilMs) return unknown(this.#rateLimit.error)

    try {
      return judgeChecks(patterns, push.branch, await checks.read(forge, push.commit, access))
    } catch (error) {
      if (error instanceof ForgeRefusal && error.cause === 'rate limit')
        this.#rateLimit = { error, untilMs: clock.wallMs() + RATE_LIMIT_PAUSE_MS }
      return unknown(error as Error)
    }
  }

  #released(push: Push, checks: Push['checks']): Push {
    const atMs = this.#watched.needs.clock.wallMs()
    return {
      ...push,
      checks,
      atMs,
      state: 'waiting',
      message: undefined,
      ...(checks === 'bypassed' && { isRequested: true }),
    }
  }

  /** Changes a push if it still awaits its checks, also while a change of the stored file has displaced it. */
  async #change({ branch, commit }: Pick<Push, 'branch' | 'commit'>, change: (push: Push) => Push): Promise<void> {
    let isChanged = false
    await this.#watched.store.change(branch, (stored) => {
      const push = stored?.displaced ?? stored
      if (!stored || push?.commit !== commit || !awaitsChecks(push)) return undefined

      const next = change(push)
      isChanged = next.checks !== push.checks || next.message !== push.message
      return isChanged ? { push: stored.displaced ? { ...stored, displaced: next } : next } : undefined
    })
    if (isChanged) this.#onChange()
  }
}
