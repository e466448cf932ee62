import { VARIABLE_NAME } from '../../../base/text/variables.ts'
import { previewPrefixOf } from '../../contract/previews.ts'
import type { PushVariables } from '../../contract/repository.ts'
import type { StoredPreviews } from '../previews/stored-previews.ts'
import { type StoredVariableNeeds, storedVariables } from '../../../deploy/coordinator/variables/stored-variables.ts'

/** A database gets no project variables, so it still needs these in the `.env`. */
const OF_DATABASES = /^(PG|POSTGRES|MYSQL|MARIADB|MONGO_INITDB|REDIS_(PASSWORD|ARGS))/

interface VariableNeeds extends StoredVariableNeeds {
  previews: Pick<StoredPreviews, 'isForeignSecret'>
}

/** Returns the variables for a pushed Compose file: the project's own, and exactly those secrets that the commit could also give to a service. */
export function pushVariables(needs: VariableNeeds, project: string, isPreview: boolean): PushVariables {
  const { secrets, previews } = needs
  const prefix = isPreview ? previewPrefixOf(project) : project
  const leftOver = removedSecrets(needs, project).filter((name) => name.startsWith(`${prefix}/`))

  const entries = secrets.facts(`${prefix}/`).flatMap(({ name, version }) => {
    const variable = name.slice(prefix.length + 1)
    if (!VARIABLE_NAME.test(variable) || leftOver.includes(name)) return []
    if (secrets.clusterUseOf(name) !== undefined || (isPreview && previews.isForeignSecret(project, name))) return []
    const value = secrets.value(name, version)
    return value === undefined ? [] : [[variable, value] as const]
  })
  const stored = storedVariables(needs, project, isPreview)
  const plain = stored.flatMap(({ name, value }) => (value === undefined ? [] : [[name, value] as const]))
  const names = stored.map(({ name }) => name)
  const inherited = names.filter((name) => !OF_DATABASES.test(name))
  return {
    prefix,
    ...(leftOver.length > 0 && { removed: leftOver.map((name) => name.slice(prefix.length + 1)) }),
    values: Object.fromEntries([...entries, ...plain]),
    ...(stored.length > 0 && { names, inherited, plain: plain.map(([name]) => name) }),
  }
}

/** Removing a secret variable leaves its secret stored. A push must not hand that to a Compose file, unless someone has set it since. */
function removedSecrets({ records, secrets }: StoredVariableNeeds, project: string): string[] {
  const { variables = [], removedSecrets: removed = {}, secrets: ofFile } = records.get(project)
  const isUsed = (name: string): boolean => ofFile.includes(name) || variables.some(({ secret }) => secret === name)
  const names = Object.keys(removed).sort()
  return names.filter((name) => secrets.version(name) === removed[name] && !isUsed(name))
}
