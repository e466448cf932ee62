import { VARIABLE_NAME } from '../../../base/text/variables.ts'
import { previewPrefixOf } from '../../contract/previews.ts'
import type { PushVariables } from '../../contract/repository.ts'
import type { SecretStore } from '../../../deploy/secrets/secret-store.ts'
import type { ClusterBackups } from '../../../backups/coordinator/cluster-backups.ts'
import type { StoredPreviews } from '../previews/stored-previews.ts'

interface VariableNeeds {
  secrets: Pick<SecretStore, 'facts' | 'value'>
  backups: Pick<ClusterBackups, 'usesSecret'>
  previews: Pick<StoredPreviews, 'isForeignSecret'>
}

/** Returns the variables for a pushed Compose file: exactly those secrets that the commit could also give to a service. */
export function pushVariables(
  { secrets, backups, previews }: VariableNeeds,
  project: string,
  isPreview: boolean,
): PushVariables {
  const prefix = isPreview ? previewPrefixOf(project) : project
  const entries = secrets.facts().flatMap(({ name, version }) => {
    const variable = name.slice(prefix.length + 1)
    if (!name.startsWith(`${prefix}/`) || !VARIABLE_NAME.test(variable)) return []
    if (backups.usesSecret(name) || (isPreview && previews.isForeignSecret(project, name))) return []
    const value = secrets.value(name, version)
    return value === undefined ? [] : [[variable, value] as const]
  })
  return { prefix, values: Object.fromEntries(entries) }
}
