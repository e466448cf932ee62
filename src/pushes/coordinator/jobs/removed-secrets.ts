/* Removing a secret variable leaves its secret stored. A push must not hand that to a Compose file. */
import type { StoredVariableNeeds } from '../../../deploy/coordinator/variables/stored-variables.ts'

type Needs = Pick<StoredVariableNeeds, 'records' | 'secrets'>

/** Returns the version of each secret whose variable was removed, and that nobody has set since. */
export function removedSecrets({ records, secrets }: Needs, project: string): Record<string, number> {
  const { variables = [], removedSecrets: remembered = {}, secrets: ofFile } = records.get(project)
  const removedAtMs = removalTimes(records, project)

  const names = [...new Set([...Object.keys(remembered), ...removedAtMs.keys()])].sort()
  const stored = names.flatMap((name) => secrets.factsOf(name) ?? [])
  const removed = stored.filter(({ name, version, updatedAtMs }) => {
    const isLeftOver = remembered[name] === version || updatedAtMs <= (removedAtMs.get(name) ?? -1)
    return isLeftOver && !ofFile.includes(name) && !variables.some(({ secret }) => secret === name)
  })
  return Object.fromEntries(removed.map(({ name, version }) => [name, version]))
}

/** Records the removals from before 3.16. Only revisions show them, and revisions expire. */
export async function rememberRemovedSecrets(needs: Needs): Promise<void> {
  for (const { name, removedSecrets: remembered = {} } of needs.records.all()) {
    if (removalTimes(needs.records, name).size === 0) continue

    const found = removedSecrets(needs, name)
    const isNew = Object.entries(found).some(([secret, version]) => remembered[secret] !== version)
    if (isNew) await needs.records.update(name, () => ({ removedSecrets: found }))
  }
}

/** Returns when a revision last dropped each secret from the project's variables. */
function removalTimes(records: Needs['records'], project: string): Map<string, number> {
  const times = new Map<string, number>()
  let before: string[] = []

  for (const { state, variables, deployments, atMs } of records.revisions(project).toReversed()) {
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
