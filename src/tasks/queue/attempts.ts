import type { AttemptEnd, RetryPolicy } from '../../service/index.ts'
import type { AttemptEvent, HeldAttempt } from '../run-messages.ts'
import type { QueuedTask } from '../task.ts'
import { endAttempt, type OutcomeNeeds } from './attempt-outcome.ts'
import type { RunnerLink } from './runner-link.ts'

/** An attempt that a queue has given to a runner. */
export interface Assigned {
  readonly token: number
  readonly id: string
  readonly method: string
  readonly key: string
  readonly link: RunnerLink
  readonly startedMs: number
  /** Undefined if the queue no longer wants it. It then only keeps the next attempt from overlapping it. */
  task: QueuedTask | undefined
  /** That of the task's status when it began. */
  readonly signals: number
  /** Whether the runner is known to have got it. */
  isDelivered: boolean
  hasPlace: boolean
  hasSavedStep?: boolean
  hasNewProgress?: boolean
  isTimedOut?: boolean
}

/** The running attempts of one queue. They are not stored: a new queue learns them from the runners. */
export class Attempts {
  readonly #needs: OutcomeNeeds
  /** The last stamp that the previous queue had committed. */
  readonly #firstStamp: number
  readonly #byTask = new Map<string, Assigned>()
  readonly #byToken = new Map<number, Assigned>()

  constructor(needs: OutcomeNeeds, firstStamp: number) {
    this.#needs = needs
    this.#firstStamp = firstStamp
  }

  get size(): number {
    return this.#byTask.size
  }

  has(id: string): boolean {
    return this.#byTask.has(id)
  }

  of(id: string): Assigned | undefined {
    return this.#byTask.get(id)
  }

  all(): Assigned[] {
    return [...this.#byTask.values()]
  }

  isKeyBusy(key: string): boolean {
    return this.#byTask.values().some((each) => !each.task && each.key === key)
  }

  assign(task: QueuedTask, link: RunnerLink, nowMs: number): Assigned {
    const { id, method, key } = task
    const token = this.#needs.records.nextSeq()
    return this.#add({
      token,
      id,
      method,
      key,
      link,
      startedMs: nowMs,
      task,
      signals: task.status.signals ?? 0,
      isDelivered: false,
      hasPlace: true,
    })
  }

  /** @returns whether the task has an attempt that counts */
  abort(id: string): boolean {
    const attempt = this.#byTask.get(id)
    attempt?.link.abort(attempt.token)
    return attempt?.task !== undefined
  }

  /** Aborts a task's attempt, and ignores its outcome. */
  abandon(id: string): void {
    const attempt = this.#byTask.get(id)
    if (attempt && this.abort(id)) attempt.task = undefined
  }

  /** Lets the next tasks start while these ends are being committed. @returns the tasks that the events are about */
  freePlaces(events: readonly AttemptEvent[]): string[] {
    return events.flatMap(({ token, end }) => {
      const attempt = this.#byToken.get(token)
      if (attempt && end) this.#free(attempt)
      return attempt && !attempt.task ? attempt.id : []
    })
  }

  /** Whether an event is a success that no other task is waiting for. */
  leadsToNothing({ token, end }: AttemptEvent): boolean {
    return end?.type === 'succeeded' && this.#byToken.get(token)?.key === ''
  }

  /** Replaces what the queue believes that a runner has with what it says. */
  reconcile(link: RunnerLink, held: readonly HeldAttempt[], nowMs: number): void {
    const tokens = new Set(held.map(({ token }) => token))
    const missing = this.all().filter((each) => each.link === link && !tokens.has(each.token))
    for (const attempt of missing) {
      const reason = `Node ${link.nodeId} restarted while it was running the task`
      this.end(attempt, attempt.isDelivered ? { type: 'interrupted', reason } : { type: 'returned' }, nowMs)
    }

    for (const each of held) {
      const attempt = this.#byToken.get(each.token) ?? this.#adopt(link, each)
      if (attempt) attempt.isDelivered = true
      if (!attempt?.task || attempt.task.status.isCancelled) link.abort(each.token)
    }
  }

  /** @returns whether the queue wants the attempt */
  apply(link: RunnerLink, { token, entry, progress, isTimedOut, end, retry }: AttemptEvent, nowMs: number): boolean {
    const attempt = this.#byToken.get(token)
    if (attempt?.link !== link) return false

    const { task } = attempt
    if (end) this.end(attempt, end, nowMs, retry)
    if (!task) return false

    if (entry) {
      this.#needs.records.append(task, entry)
      attempt.hasSavedStep = true
    }
    if (progress !== undefined) {
      task.status.progress = progress
      attempt.hasNewProgress = true
    }
    if (isTimedOut) attempt.isTimedOut = true
    return true
  }

  /** Progress is written now and then, rather than with each change. */
  saveProgress(): void {
    for (const attempt of this.#byTask.values()) {
      if (attempt.hasNewProgress && attempt.task) this.#needs.records.save(attempt.task)
      attempt.hasNewProgress = false
    }
  }

  /** Does nothing if the attempt has already ended. The task of an unwanted attempt must be loaded. */
  end(attempt: Assigned, end: AttemptEnd, nowMs: number, retry?: RetryPolicy): void {
    const { records } = this.#needs
    const { task, link, startedMs, signals, hasSavedStep = false, isDelivered } = attempt
    if (this.#byToken.get(attempt.token) !== attempt) return

    const stored = records.get(attempt.id)
    this.#free(attempt)
    this.#byToken.delete(attempt.token)
    this.#byTask.delete(attempt.id)

    if (!task) {
      if (stored) records.revisit(stored)
      if (attempt.key !== '') records.freedKeys.add(attempt.key)
    } else if (end.type !== 'returned') {
      const node = isDelivered || end.type !== 'failed' ? link.nodeId : undefined
      endAttempt(this.#needs, task, { end, retry, node, startedMs, endedMs: nowMs, signals, hasSavedStep })
    } else if (task.status.isCancelled) records.setState(task, 'cancelled', nowMs)
    else records.revisit(task)
  }

  /** An attempt counts only if the store is still where it was when that began. A restore returns it to an earlier stamp. */
  #adopt(
    link: RunnerLink,
    { token, task: id, method, runs, startedMs, signals, stamp }: HeldAttempt,
  ): Assigned | undefined {
    const { records } = this.#needs
    const stored = records.get(id)
    if (this.#byTask.has(id)) return undefined

    const isCurrent = stored?.state === 'ready' && (stored.status.runs ?? 0) === runs && stamp <= this.#firstStamp
    const task = isCurrent ? stored : undefined
    if (stored) records.withhold(stored)
    records.nextSeq(token)
    return this.#add({
      token,
      id,
      method,
      key: stored?.key ?? '',
      link,
      startedMs,
      task,
      signals,
      isDelivered: true,
      hasPlace: true,
    })
  }

  #add(attempt: Assigned): Assigned {
    this.#byTask.set(attempt.id, attempt)
    this.#byToken.set(attempt.token, attempt)
    attempt.link.use(attempt.method, 1)
    return attempt
  }

  #free(attempt: Assigned): void {
    if (attempt.hasPlace) attempt.link.use(attempt.method, -1)
    attempt.hasPlace = false
  }
}
