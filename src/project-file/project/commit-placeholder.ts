import { SpecError } from '../service/spec-keys.ts'
import { readSource } from '../service/folder-source.ts'
import type { ResolvedKeys } from './service-keys.ts'

export const COMMIT_PLACEHOLDER = '{git:commit}'

/**
 * Expands `{git:commit}`. A service has to ask for its commit, because it is then rebuilt and restarted for every commit.
 * @throws {SpecError} if the folder has no commit
 */
export async function withCommit(keys: ResolvedKeys, folder: string): Promise<ResolvedKeys> {
  const expanded = { ...keys }
  for (const key of ['env', 'build', 'container'] as const) {
    const text = JSON.stringify(keys[key] ?? null)
    if (!text.includes(COMMIT_PLACEHOLDER)) continue
    const { commit } = (await readSource(folder)) ?? {}
    if (commit === undefined)
      throw new SpecError(
        key,
        `${COMMIT_PLACEHOLDER} has no value; deploy from a git checkout with a commit, or remove it`,
      )
    expanded[key] = JSON.parse(text.replaceAll(COMMIT_PLACEHOLDER, commit)) as never
  }
  return expanded
}
