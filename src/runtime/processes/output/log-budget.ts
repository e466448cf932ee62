import type { Clock } from '../../../base/time.ts'
import { type KnownProjects, ProjectIndex } from '../../../base/services/project-index.ts'

export interface LogAmount {
  lines: number
  characters: number
}

const WINDOW_MS = 1_000
/**
 * Combined limit for all services of a node in one time window. This is about half of the volume that one CPU core can send to the coordinator
 * and store on disk.
 */
const NODE_MAX: LogAmount = { lines: 20_000, characters: 8 * 1_024 * 1_024 }
/** Limit for one service in one time window. A service gets less if other services need their share of the node's limit. */
const SERVICE_MAX: LogAmount = { lines: 10_000, characters: 4 * 1_024 * 1_024 }

/**
 * A service may save up unused budget for this many time windows and spend it in a burst. This is needed because on a busy machine, lines
 * arrive late and in batches.
 */
const WINDOWS_RETAINED = 3
/** Once the budget is used up, errors may still exceed the limit by this fraction. */
const ERROR_SHARE = 0.2

/** Log budget of one service, shared by its instances. */
export interface LogShare {
  /** @returns whether a line of this length may be written now */
  take(characters: number, isError?: boolean): boolean
}

interface Account {
  /** Amount requested in this window, including dropped lines. */
  asked: LogAmount
  left: LogAmount
  /** Its limit in this window. */
  level: LogAmount
  /** Number of windows in which the service logged nothing. */
  idleWindows: number
}

/**
 * Limits how much the services on a node write to the node's log. The budget is divided by max-min fairness, based on demand in the previous
 * time window, first among projects and then among their services. A service that floods the log therefore gets only the budget that the other services leave unused.
 */
export class LogBudget {
  readonly #clock: Clock
  readonly #services = new Map<string, Account>()
  #windowStartMs = Number.NEGATIVE_INFINITY
  readonly #projects: KnownProjects
  /** The limit of each project, and of each of its services. */
  #levels = { project: NODE_MAX, services: new Map<string, LogAmount>() }

  constructor(clock: Clock, projects: KnownProjects = () => ProjectIndex.EMPTY) {
    this.#projects = projects
    this.#clock = clock
  }

  of(service: string): LogShare {
    return { take: (characters, isError = false) => this.#take(service, characters, isError) }
  }

  #take(service: string, characters: number, isError: boolean): boolean {
    const nowMs = this.#clock.nowMs()
    if (nowMs >= this.#windowStartMs + WINDOW_MS) this.#begin(nowMs)
    const { asked, left, level } = this.#accountOf(service)
    const isFirst = asked.lines === 0
    asked.lines++
    asked.characters += characters
    const reserve = isError ? ERROR_SHARE : 0
    // The first line always passes. Its length was already limited when it was read.
    const fits = isFirst || left.characters + reserve * level.characters >= characters
    if (left.lines + reserve * level.lines < 1 || !fits) return false
    left.lines--
    left.characters -= characters
    return true
  }

  #begin(nowMs: number): void {
    const windows = Math.min(WINDOWS_RETAINED, (nowMs - this.#windowStartMs) / WINDOW_MS)
    const index = this.#projects()
    const projects = [...Map.groupBy(this.#services, ([service]) => index.of(service))]
    const requested = (accounts: [string, Account][], of: keyof LogAmount): number[] =>
      accounts.map(([, { asked }]) => Math.min(asked[of] / windows, SERVICE_MAX[of]))
    const project = amountOf((of) =>
      fairLevel(
        projects.map(([, accounts]) => requested(accounts, of).reduce((sum, amount) => sum + amount, 0)),
        { all: NODE_MAX[of], each: NODE_MAX[of] },
      ),
    )
    const levelAmong = (accounts: [string, Account][]): LogAmount =>
      amountOf((of) =>
        fairLevel(requested(accounts, of), { all: project[of], each: Math.min(project[of], SERVICE_MAX[of]) }),
      )
    this.#levels = { project, services: new Map(projects.map(([name, accounts]) => [name, levelAmong(accounts)])) }
    for (const [service, account] of this.#services) {
      account.idleWindows = account.asked.lines === 0 ? account.idleWindows + windows : 0
      if (account.idleWindows >= WINDOWS_RETAINED) this.#services.delete(service)
      account.asked = { lines: 0, characters: 0 }
      account.level = this.#levelOf(service)
      account.left = {
        lines: refill(account.left.lines, account.level.lines, windows),
        characters: refill(account.left.characters, account.level.characters, windows),
      }
    }
    this.#windowStartMs = nowMs
  }

  #levelOf(service: string): LogAmount {
    const { project, services } = this.#levels
    return services.get(this.#projects().of(service)) ?? amountOf((of) => Math.min(project[of], SERVICE_MAX[of]))
  }

  #accountOf(service: string): Account {
    const known = this.#services.get(service)
    if (known) return known
    const level = this.#levelOf(service)
    const account = { asked: { lines: 0, characters: 0 }, left: { ...level }, level, idleWindows: 0 }
    this.#services.set(service, account)
    return account
  }
}

function amountOf(valueOf: (of: keyof LogAmount) => number): LogAmount {
  return { lines: valueOf('lines'), characters: valueOf('characters') }
}

function refill(left: number, level: number, windows: number): number {
  return Math.min(left + level * windows, level * WINDOWS_RETAINED)
}

/**
 * Computes a per-service limit so that the total is at most `all`. Services that request less get everything they request, and the rest get
 * equal shares (max-min fairness; Bertsekas and Gallager, Data Networks, section 6.5.2).
 */
export function fairLevel(requested: readonly number[], { all, each }: { all: number; each: number }): number {
  let left = all
  const sorted = requested.toSorted((a, b) => a - b)
  for (const [index, amount] of sorted.entries()) {
    const share = left / (sorted.length - index)
    if (Math.min(amount, each) > share) return Math.max(1, Math.floor(share))
    left -= Math.min(amount, each)
  }
  return each
}
