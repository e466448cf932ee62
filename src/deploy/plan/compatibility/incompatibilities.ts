import { USER_ROLES } from '../../../base/cluster/identity.ts'
import type { JsonSchema, MethodDescriptor } from '../../../service/index.ts'
import { schemaFindings } from './schema-comparison.ts'

export const METHOD_REMOVED = 'the method was removed'
export const NO_LONGER_PUBLIC =
  'the method is no longer public: only its own project may call it, or without a project, the services on its node'

export interface MethodChange {
  method: string
  /** Human-readable description of the change. */
  what: string
  /** Current callers of the method. */
  callers: string[]
}

export interface Incompatibilities {
  /** Changes that break callers. */
  breaking: MethodChange[]
  /** Changes that affect only users, and changes whose effect cannot be determined from the schemas. */
  unclear: MethodChange[]
}

/**
 * Finds changes from `before` to `after` that could break a service's callers: methods that were removed or made private, parameters that are
 * no longer accepted, and results that no longer match the old schema. Undecidable changes are `unclear`.
 * @param callersOf returns a method's current callers, excluding the service itself
 */
export function incompatibilities(
  before: readonly MethodDescriptor[],
  after: readonly MethodDescriptor[],
  callersOf: (method: string) => readonly string[],
): Incompatibilities {
  const found: Incompatibilities = { breaking: [], unclear: [] }
  const byName = new Map(after.map((descriptor) => [descriptor.name, descriptor]))
  for (const old of before) {
    const callers = [...callersOf(old.name)]
    for (const { what, isCertain } of methodFindings(old, byName.get(old.name))) {
      const changes = isCertain ? found.breaking : found.unclear
      changes.push({ method: old.name, what, callers })
    }
  }
  return found
}

function itemFindings(before: JsonSchema, after: JsonSchema): { what: string; isCertain: boolean }[] {
  return schemaFindings(before, after, 'result').map(({ what, isCertain }) => ({
    what: `in each stream item, ${what}`,
    isCertain,
  }))
}

function methodFindings(
  old: MethodDescriptor,
  now: MethodDescriptor | undefined,
): { what: string; isCertain: boolean }[] {
  if (!now) return [{ what: METHOD_REMOVED, isCertain: true }]
  const findings: { what: string; isCertain: boolean }[] = []
  if (old.isPublic && !now.isPublic) findings.push({ what: NO_LONGER_PUBLIC, isCertain: true })
  if (USER_ROLES.indexOf(now.requiredRole) > USER_ROLES.indexOf(old.requiredRole)) {
    findings.push({
      what: `users now need the ${now.requiredRole} role instead of ${old.requiredRole}`,
      isCertain: false,
    })
  }
  if (old.params && now.params) findings.push(...schemaFindings(old.params, now.params, 'params'))
  // The old version had no schema, so it is unknown which parameters callers send.
  else if (now.params) findings.push({ what: 'params are now validated against a schema', isCertain: false })
  if (old.result && now.result) findings.push(...schemaFindings(old.result, now.result, 'result'))
  else if (old.result) findings.push({ what: 'the result no longer has a schema', isCertain: false })
  const streamed = old.isStream ?? false
  const streams = now.isStream ?? false
  if (streamed !== streams) {
    findings.push({
      what: streams ? 'it now returns a stream' : 'it no longer returns a stream',
      isCertain: true,
    })
  } else if (old.item && now.item) findings.push(...itemFindings(old.item, now.item))
  else if (old.item) findings.push({ what: 'the stream items no longer have a schema', isCertain: false })
  return findings
}
