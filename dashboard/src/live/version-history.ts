import type { DeploymentHistoryEntry, DeploymentStatus } from '../../../src/api/types.ts'

type Deployment = DeploymentStatus['deployment']

/** The period during which a version ran: from its deployment until it was replaced, regardless of restarts or scaling. */
export interface RanVersion {
  /** The generation that introduced this version. */
  entry: DeploymentHistoryEntry
  fromMs: number
  /** Undefined for the current version. */
  toMs: number | undefined
}

/** The deployment fields that define a version. A change to any of them can be rolled back. */
const PARTS = ['artifact', 'config', 'secrets', 'granted', 'job'] as const

function isSame(a: Deployment, b: Deployment): boolean {
  return PARTS.every((part) => JSON.stringify(a[part] ?? null) === JSON.stringify(b[part] ?? null))
}

/** Returns the successive versions of a service, newest first. @param history newest first */
export function versionsOf(history: readonly DeploymentHistoryEntry[]): RanVersion[] {
  const versions: RanVersion[] = []
  for (const entry of history) {
    const known = versions.at(-1)
    const { deployment } = entry
    if (known && isSame(known.entry.deployment, deployment)) {
      // The same version was also deployed earlier, so move its start time back to that deployment.
      known.entry = entry
      known.fromMs = deployment.at_ms
    } else versions.push({ entry, fromMs: deployment.at_ms, toMs: known?.fromMs })
  }
  return versions
}

/** Returns the rollback target as the node would choose it: the latest successful version that differs from the current one. */
export function rollbackTarget(history: readonly DeploymentHistoryEntry[]): DeploymentHistoryEntry | undefined {
  const [present] = history
  return history.find(
    ({ deployment, state }) => state === 'succeeded' && present && !isSame(deployment, present.deployment),
  )
}

/** A difference between two versions, formatted for display. */
export interface VersionChange {
  name: string
  now: string
  before: string
}

/** Returns the differences in configuration, secrets and permissions. */
export function changesBetween(now: Deployment, then: Deployment): VersionChange[] {
  const parts = ['config', 'secrets', 'granted'] as const
  return parts.flatMap((part) => {
    const [a, b] = [now[part] ?? {}, then[part] ?? {}] as [Record<string, unknown>, Record<string, unknown>]
    return [...new Set([...Object.keys(a), ...Object.keys(b)])]
      .filter((name) => JSON.stringify(a[name]) !== JSON.stringify(b[name]))
      .map((name) => ({ name, now: textOf(a[name]), before: textOf(b[name]) }))
  })
}

function textOf(value: unknown): string {
  if (value === undefined) return '–'
  return typeof value === 'string' ? value : JSON.stringify(value)
}
