import type { DeployPlan } from '../deployment.ts'

/** The key of a project file that a refusal is about, by its code. */
const KEYS: Readonly<Record<string, string>> = {
  P2P_DEPLOY_SECRET_UNKNOWN: 'secrets',
  DEPENDENCY_UNKNOWN: 'after',
  DEPENDENCY_CYCLE: 'after',
  SCHEDULE_INVALID: 'cron',
  NO_PLACE: 'label',
}

/**
 * Puts the file and line before a refusal's message.
 * @param placeOf returns the place of one of the service's keys, or of the service
 */
export function locatedRefusal<Refusal extends DeployPlan['refusals'][number]>(
  refusal: Refusal,
  placeOf: (key: string | undefined) => string,
): Refusal {
  const { code, key, grant } = refusal
  const place = placeOf(grant ? 'grant' : (key?.replace(/\W.*/s, '') ?? KEYS[code]))
  const message = grant ? missingGrantText(grant) : refusal.message
  return { ...refusal, message: `${place}: ${message}` }
}

/** @param grant all that the service requests */
export function missingGrantText(grant: readonly string[]): string {
  return `it needs permissions that are not granted: set "grant: [${grant.join(', ')}]"`
}
