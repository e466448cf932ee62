import { USER_ROLES } from '../../../base/cluster/identity.ts'
import { type JsonSchema, type MethodDescriptor, namesOf } from '../../../service/index.ts'
import { schemaFindings } from './schema-comparison.ts'

export const METHOD_REMOVED = 'the method was removed'
const FORMER_NAME_REMOVED = 'the former name was removed'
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
  for (const old of before) {
    for (const [now, names] of Map.groupBy(namesOf(old), (name) => methodNamed(after, name))) {
      if (!now) {
        for (const name of names)
          found.breaking.push({ method: name, what: removalOf(old, name), callers: [...callersOf(name)] })
        continue
      }

      const [method = old.name] = names
      const callers = [...new Set(names.flatMap((name) => callersOf(name)))]
      for (const { what, isCertain } of methodFindings(old, now)) {
        const changes = isCertain ? found.breaking : found.unclear
        changes.push({ method, what, callers })
      }
    }
  }
  return found
}

/** Finds the method that a call under this name reaches. */
export function methodNamed(methods: readonly MethodDescriptor[], name: string): MethodDescriptor | undefined {
  return methods.find((method) => namesOf(method).includes(name))
}

/** Describes the loss of one of a method's names. */
export function removalOf(old: MethodDescriptor, name: string): string {
  return name === old.name ? METHOD_REMOVED : FORMER_NAME_REMOVED
}

function itemFindings(before: JsonSchema, after: JsonSchema): { what: string; isCertain: boolean }[] {
  return schemaFindings(before, after, 'result').map(({ what, isCertain }) => ({
    what: `in each stream item, ${what}`,
    isCertain,
  }))
}

function methodFindings(old: MethodDescriptor, now: MethodDescriptor): { what: string; isCertain: boolean }[] {
  const findings: { what: string; isCertain: boolean }[] = []
  if (old.isPublic && !now.isPublic) findings.push({ what: NO_LONGER_PUBLIC, isCertain: true })
  if (USER_ROLES.indexOf(now.requiredRole) > USER_ROLES.indexOf(old.requiredRole)) {
    findings.push({
      what: `users now need the ${now.requiredRole} role instead of ${old.requiredRole}`,
      isCertain: false,
    })
  }
  const lostTopics = old.topics?.filter((topic) => !now.topics?.includes(topic)) ?? []
  if (lostTopics.length > 0)
    findings.push({ what: `it no longer lists ${lostTopics.join(', ')} in "on"`, isCertain: false })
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
