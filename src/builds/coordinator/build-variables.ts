import { parseUse } from '../../base/services/uses.ts'
import { ARGUMENT_CHARACTERS_MAX } from '../../bundles/contract/build.ts'
import { escapePlaceholders, type Manifest } from '../../service/index.ts'
import type { Build } from '../contract/build.ts'
import type { DeployRequest } from '../../deploy/contract/deployment.ts'

/** It never resolves, and explains itself in a driver's error. */
const STAND_IN_HOST = 'no-database-during-build.invalid'
const NAMES_SHOWN_MAX = 32

export interface BuildVariables {
  env: Record<string, string>
  /** Sentences that say how they differ from the service's, without final full stops. */
  differences: string[]
}

/**
 * Chooses the variables of a build. The values of placeholders exist only where the service runs, but many builds load code that insists on a
 * database URL without connecting, so they get a stand-in.
 * @param manifest that of the source, which has the variables with secrets in them
 */
export function buildVariables(
  own: Pick<DeployRequest, 'env' | 'secrets' | 'uses'>,
  manifest: Manifest,
  build: Pick<Build, 'env' | 'secrets' | 'image' | 'variables'>,
  isDatabase: (service: string) => boolean,
): BuildVariables {
  const withStandIns = (value: string): string =>
    value
      .replaceAll(/\{secret:[\w-]+\.(user|password)(\|url)?\}/g, 'none')
      .replaceAll(/\{uses:([\w-]+)(?:\.(host|port))?\}/g, (match, name: string, part: string | undefined) => {
        const target = own.uses?.[name]
        if (typeof target !== 'string' || !isDatabase(parseUse(target).service)) return match
        return part === 'host' ? STAND_IN_HOST : part === 'port' ? '1' : `${STAND_IN_HOST}:1`
      })
  const env = new Map(Object.entries(build.env ?? {}))
  const isMissing = (name: string): boolean => !env.has(name) && !Object.hasOwn(build.secrets ?? {}, name)
  const standIns: string[] = []
  const withheld = Object.keys(own.secrets ?? {}).filter((name) => /^\w+$/.test(name) && isMissing(name))
  for (const [name, written] of Object.entries({ ...manifest.env, ...own.env })) {
    if (written === null || !isMissing(name)) continue
    const value = withStandIns(written)
    // The folder's own manifest describes only the running program.
    const isForProgram =
      !Object.hasOwn(own.env ?? {}, name) && (value === written || escapePlaceholders(value) !== value)
    const isUnwanted = build.image && (!build.variables?.includes(name) || value.length > ARGUMENT_CHARACTERS_MAX)
    if (isUnwanted || isForProgram || /\{(uses|volume):/.test(value)) withheld.push(name)
    else {
      env.set(name, value)
      if (value !== written) standIns.push(name)
    }
  }
  return {
    env: Object.fromEntries([...env].sort(([a], [b]) => (a < b ? -1 : 1))),
    differences: [
      ...(withheld.length > 0
        ? [`The build did not get ${listOf(withheld)}. If it needs one, add it to "build.env" or "build.secrets"`]
        : []),
      ...(standIns.length > 0
        ? [`A build cannot reach a database, so it got a stand-in for ${listOf(standIns)}. Run migrations in "release"`]
        : []),
    ],
  }
}

function listOf(names: readonly string[]): string {
  const all = [...new Set(names)].sort()
  return all.slice(0, NAMES_SHOWN_MAX).join(', ') + (all.length > NAMES_SHOWN_MAX ? ' and others' : '')
}
