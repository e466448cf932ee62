import type { Revision } from '../../../deploy/coordinator/projects/project-store.ts'
import type { StoredVariableNeeds } from '../../../deploy/coordinator/variables/stored-variables.ts'
import type { Migration } from '../migrations.ts'

/** Before 3.16, only revisions showed that a secret variable was removed, and revisions expire. */
export function removedSecrets({ records, secrets }: Pick<StoredVariableNeeds, 'records' | 'secrets'>): Migration {
  return {
    number: 13,
    title: 'Record the secrets of removed variables',
    async apply() {
      for (const { name: project, variables = [], secrets: ofFile, removedSecrets: known } of records.all()) {
        const removed: Record<string, number> = {}
        for (const [name, atMs] of removalTimes(records.revisions(project))) {
          const facts = secrets.factsOf(name)
          const isUsed = ofFile.includes(name) || variables.some(({ secret }) => secret === name)
          if (facts && facts.updatedAtMs <= atMs && !isUsed) removed[name] = facts.version
        }

        if (Object.keys(removed).length > 0)
          await records.update(project, () => ({ removedSecrets: { ...known, ...removed } }))
      }
    },
  }
}

/** Returns when a revision last dropped each secret from the project's variables. */
function removalTimes(revisions: readonly Revision[]): Map<string, number> {
  const times = new Map<string, number>()
  let before: string[] = []

  for (const { state, variables, deployments, atMs } of revisions.toReversed()) {
    if (state !== 'succeeded') continue

    // A variable that was set before the first deploy has no revision of its own, but the services have inherited it.
    if (!variables) {
      const inherited = deployments.flatMap((each) => Object.values(each.inherited?.secrets ?? {}))
      before = [...before, ...inherited]
      continue
    }

    const after = variables.stored.flatMap(({ secret }) => secret ?? [])
    for (const name of before) if (!after.includes(name)) times.set(name, atMs)
    before = after
  }
  return times
}
