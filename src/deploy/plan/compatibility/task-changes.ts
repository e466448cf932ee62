import { type MethodDescriptor, namesOf } from '../../../service/index.ts'
import { methodNamed, removalOf } from './incompatibilities.ts'
import { schemaFindings } from './schema-comparison.ts'

/** A change after which a task of the old version may no longer run. A change of the result does not matter, because no caller waits for it. */
export interface BrokenMethod {
  method: string
  /** The names under which the affected tasks are stored. */
  names: readonly string[]
  /** What has changed, in the words of `incompatibilities`. */
  findings: readonly string[]
  /** The topics whose events the old version handles. */
  topics: readonly string[]
  /**
   * - `removed`: nothing has the name any more
   * - `renamed`: the same, but a new method handles its events
   * - `narrowed`: it accepts less than before, and the old version accepts whatever the new one does
   * - `replaced`: each version rejects parameters that the other accepts
   */
  kind: 'removed' | 'renamed' | 'narrowed' | 'replaced'
}

export function taskChanges(before: readonly MethodDescriptor[], after: readonly MethodDescriptor[]): BrokenMethod[] {
  const added = after.filter((method) => !namesOf(method).some((name) => methodNamed(before, name)))

  return before.flatMap((old) =>
    [...Map.groupBy(namesOf(old), (name) => methodNamed(after, name))].flatMap(([now, names]): BrokenMethod[] => {
      // Events are never stored under a former name for longer than a rollout.
      const topicsOf = (name: string): readonly string[] => (name === old.name ? (old.topics ?? []) : [])
      if (!now) {
        return names.map((name) => {
          const topics = topicsOf(name)
          const isRenamed = added.some((each) => each.topics?.some((topic) => topics.includes(topic)))
          const kind = isRenamed ? 'renamed' : 'removed'
          return { method: name, names: [name], findings: [removalOf(old, name)], topics, kind }
        })
      }

      const [method = old.name] = names
      const findings = rejectedParams(old, now)
      const kind = rejectedParams(now, old).length > 0 ? 'replaced' : 'narrowed'
      return findings.length > 0 ? [{ method, names, findings, topics: topicsOf(method), kind }] : []
    }),
  )
}

/** Lists the reasons why `receiver` certainly rejects some parameters that `sender` accepts. */
function rejectedParams(sender: MethodDescriptor, receiver: MethodDescriptor): string[] {
  if (!sender.params || !receiver.params) return []
  return schemaFindings(sender.params, receiver.params, 'params').flatMap(({ what, isCertain }) =>
    isCertain ? what : [],
  )
}
