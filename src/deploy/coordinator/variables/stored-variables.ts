import { DeployError } from '../../../base/errors.ts'
import type { SecretValue } from '../../contract/secrets.ts'
import { VARIABLE_CHARACTERS_MAX, VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../../base/text/variables.ts'
import { previewPrefixOf } from '../../../pushes/contract/previews.ts'
import type { VariableSet } from '../../contract/deployment.ts'
import { PROJECT_VARIABLES_MAX, type StoredVariable, type VariablesChange } from '../../contract/project-variables.ts'
import { secretProblem, type SecretStore } from '../../secrets/secret-store.ts'
import { ENV_BYTES_MAX, whyReserved } from '../check-variables.ts'
import { actorOf } from '../operations/operation-text.ts'
import type { ProjectStore } from '../projects/project-store.ts'

export interface StoredVariableNeeds {
  records: ProjectStore
  secrets: SecretStore
  /** Returns the project of which this one is a preview. */
  originalOf: (project: string) => string | undefined
}

export interface EditedVariables {
  variables: StoredVariable[]
  changed: string[]
  secretValues: SecretValue[]
}

/** Secrets also change through `p2p secrets`. Deleting one, which is possible only while no service has it, removes its variable. */
export function storedVariables(
  { records, secrets }: StoredVariableNeeds,
  project: string,
  forPreviews = false,
): StoredVariable[] {
  const stored = records.get(project)[forPreviews ? 'previewVariables' : 'variables'] ?? []
  return stored.flatMap((variable) => {
    if (variable.secret === undefined) return variable
    const found = secrets.factsOf(variable.secret)
    return found ? { ...variable, changedAtMs: found.updatedAtMs, by: found.by } : []
  })
}

/** Replaces a project's variables, and remembers the secrets of those that are removed. */
export function saveVariables(
  { records, secrets }: Pick<StoredVariableNeeds, 'records' | 'secrets'>,
  project: string,
  variables: readonly StoredVariable[],
  forPreviews = false,
): Promise<void> {
  const key = forPreviews ? 'previewVariables' : 'variables'
  return records.update(project, (record) => {
    const candidates = new Map(Object.entries(record.removedSecrets ?? {}))
    for (const { secret } of record[key] ?? []) if (secret) candidates.set(secret, secrets.version(secret) ?? 0)
    for (const { secret } of variables) if (secret) candidates.delete(secret)

    // A secret that was set again or deleted needs no entry.
    const removed = [...candidates].filter(([name, version]) => secrets.version(name) === version)
    return { [key]: variables, removedSecrets: Object.fromEntries(removed) }
  })
}

/** Returns the variables that a preview shares with the others, unless it has its own of the same name. */
export function sharedVariables(
  needs: StoredVariableNeeds,
  project: string,
  own: readonly StoredVariable[],
  original = needs.originalOf(project),
): StoredVariable[] {
  const shared = original === undefined ? [] : storedVariables(needs, original, true)
  return shared.filter(({ name }) => !own.some((each) => each.name === name))
}

/** Returns what a project passes to its services. @param options.original is needed before a preview's first deploy */
export function variableSetOf(
  needs: StoredVariableNeeds,
  project: string,
  {
    own = storedVariables(needs, project),
    original,
  }: { own?: readonly StoredVariable[]; original?: string | undefined } = {},
): VariableSet {
  const all = [...sharedVariables(needs, project, own, original), ...own]
  const byName = (key: 'value' | 'secret'): Record<string, string> =>
    Object.fromEntries(all.flatMap(({ name, [key]: text }) => (text === undefined ? [] : [[name, text]])))
  return { env: byName('value'), secrets: byName('secret') }
}

/** Checks a change and returns its result, without storing it. @throws {DeployError} whose message never contains a value */
export function editVariables(
  needs: StoredVariableNeeds,
  { project, forPreviews, variables: edits, ...change }: VariablesChange,
  author: Pick<StoredVariable, 'by' | 'changedAtMs'>,
): EditedVariables {
  const stored = new Map(storedVariables(needs, project, forPreviews).map((each) => [each.name, each]))
  const changed = [] as string[]
  const secretValues = [] as SecretValue[]
  const invalid = (problem: string): DeployError =>
    new DeployError('P2P_DEPLOY_INVALID', `${problem}. Nothing was changed`, { project })
  for (const [index, { name, value, isSecret, ifChangedAtMs }] of edits.entries()) {
    const before = stored.get(name)
    const problem = variableProblem(name, value ?? '')
    if (problem !== undefined) throw invalid(problem)
    if (edits.findIndex((each) => each.name === name) < index) throw invalid(`${name} is listed twice. Keep one`)
    if (ifChangedAtMs !== undefined && ifChangedAtMs !== (before?.changedAtMs ?? 0)) {
      const cause = before ? `${actorOf(before.by)} has set ${name}` : `Someone has removed ${name}`
      const message = `${cause} in the meantime, so nothing was changed. Check the list, and make your change again`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { project })
    }
    if (value === null) {
      if (stored.delete(name)) changed.push(name)
      continue
    }
    const isHidden = (isSecret === true || before?.secret !== undefined) && value !== ''
    const secret = `${forPreviews ? previewPrefixOf(project) : project}/${name}`
    if (isHidden) {
      const clusterUse = needs.secrets.clusterUseOf(secret)
      const obstacle = needs.records.get(project).secrets.includes(secret)
        ? `The file generates ${name}, and data may depend on it. Leave it out, or replace it with p2p secrets set ${secret}`
        : clusterUse === undefined
          ? secretProblem(secret, value)
          : `The secret ${secret} holds ${clusterUse}. Choose another name`
      if (obstacle !== undefined) throw invalid(obstacle)
      secretValues.push({ name: secret, value })
    }
    if (isHidden ? before?.secret && needs.secrets.isLatest(secret, value) : before?.value === value) continue
    stored.set(name, { name, ...(isHidden ? { secret } : { value }), ...author })
    changed.push(name)
  }
  change.authorise(secretValues.map(({ name }) => name))
  const variables = [...stored.values()]
  if (variables.length > PROJECT_VARIABLES_MAX)
    throw invalid(`A project can have ${PROJECT_VARIABLES_MAX} variables. Remove some first`)
  const bytes = Buffer.byteLength(JSON.stringify(variables.map(({ name, value }) => [name, value])))
  if (bytes > ENV_BYTES_MAX)
    throw invalid(`The variables would total ${bytes} bytes; the limit is ${ENV_BYTES_MAX}. Make large values secret`)
  return { variables, changed, secretValues }
}

function variableProblem(name: string, value: string): string | undefined {
  if (!VARIABLE_NAME.test(name)) return `The name "${name.replace(/=.*/s, '=…')}" ${VARIABLE_NAME_RULE}`
  const why = /^(PORT|HOST)$/.test(name) ? 'the node chooses where each app listens. Leave it out' : whyReserved(name)
  if (why !== undefined) return `${name} is reserved: ${why}`
  if (value.includes('\0')) return `The value of ${name} contains a null character. Encode it as base64`
  return value.length > VARIABLE_CHARACTERS_MAX
    ? `The value of ${name} has ${value.length} characters; the limit is ${VARIABLE_CHARACTERS_MAX}. Move it into a file`
    : undefined
}
