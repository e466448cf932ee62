import type { ApiDeploymentHistoryEntry, ApiDeploymentStatus } from '../../../src/api/types.ts'

type Deployment = ApiDeploymentStatus['deployment']

/** The period during which a version ran: from its deployment until it was replaced, regardless of restarts or scaling. */
export interface RanVersion {
  /** The generation that introduced this version. */
  entry: ApiDeploymentHistoryEntry
  fromMs: number
  /** Undefined for the current version. */
  toMs: number | undefined
}

/** The deployment fields whose changes are marked on graphs. */
const PARTS = ['artifact', 'config', 'secrets', 'granted', 'job'] as const

function isSame(a: Deployment, b: Deployment): boolean {
  return PARTS.every((part) => JSON.stringify(a[part] ?? null) === JSON.stringify(b[part] ?? null))
}

/** Returns the successive versions of a service, newest first. @param history newest first */
export function versionsOf(history: readonly ApiDeploymentHistoryEntry[]): RanVersion[] {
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
