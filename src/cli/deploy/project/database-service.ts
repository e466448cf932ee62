import {
  DATABASE_LOGINS,
  DATABASE_NAME,
  DATABASE_SECRETS,
  type DatabaseForm,
  type DatabaseVersion,
  databaseTitle,
  isRedis,
} from '../../../base/databases.ts'
import { CliError, codeOf, messageOf } from '../../../base/errors.ts'
import { DATABASE_START_MS, databaseManifest, RECIPES } from '../../../deploy/index.ts'
import type { Session } from '../../session/connect.ts'
import { SpecError } from '../spec-keys.ts'
import { parseDatabaseKey } from './database-keys.ts'
import type { ResolvedKeys, ServiceKeys } from './service-keys.ts'

/* Turns a service with the key `database` into the keys that any other service has. */

const PASSWORD_CHARACTERS = 40

/** These would run something else than one server, or break the way in which its password is changed. */
const REFUSED_KEYS =
  'path build command exec kind files port hosts login web once cron release health reload update data strategy env-file'.split(
    ' ',
  ) as (keyof ServiceKeys)[]

/** A database of a file, as far as its clients need to know it. */
export interface FileDatabase extends DatabaseVersion {
  name: string
  portName: string
  /** Its secrets, as a file names them. Redis has no secret for its user. */
  secrets: { admin: string; user?: string; password: string }
  /** The variable under which the file names the password of existing data. */
  adoptedWith: string | undefined
}

export function databaseIn(key: string, keys: ResolvedKeys & { database: string }): FileDatabase {
  const { kind, version } = parseDatabaseKey(keys.database)
  const { passwordVariables, nameVariables, portName } = RECIPES[kind]
  const adoptedWith = passwordVariables.find((variable) => keys.secrets?.[variable] !== undefined)
  const given = adoptedWith === undefined ? undefined : keys.secrets?.[adoptedWith]
  const [named] = nameVariables.flatMap((variable) => keys.env?.[variable] ?? [])
  const usual = isRedis(kind) ? '0' : kind === 'postgres' && given !== undefined ? 'postgres' : 'app'
  const [admin, user, password] = [`${key}.admin-password`, `${key}.user`, `${key}.password`]
  return {
    kind,
    version,
    adoptedWith,
    name: String(named ?? usual),
    portName: Object.keys(keys.ports ?? {})[0] ?? portName,
    secrets: isRedis(kind) ? { admin, password: given ?? password } : { admin: given ?? admin, user, password },
  }
}

/** Returns the keys that a database cannot have, each with the fix. */
export function databaseProblems(keys: ResolvedKeys, database: FileDatabase): [key: string, text: string][] {
  const { kind, name, adoptedWith } = database
  const { reserved, passwordVariables, nameVariables } = RECIPES[kind]
  const refused = REFUSED_KEYS.filter((key) => keys[key] !== undefined)
  const setting = Object.keys(keys.settings ?? {}).find((each) => reserved.test(each.toLowerCase()))
  const plain = passwordVariables.find((variable) => keys.env?.[variable] !== undefined)
  const container = keys.container as { command?: unknown; args?: unknown } | false | undefined
  const isNamed = nameVariables.some((variable) => keys.env?.[variable] !== undefined)
  const problems: [isProblem: unknown, key: string, text: string][] = [
    [
      (keys.count ?? 1) !== 1 || keys.every,
      keys.every ? 'every' : 'count',
      'a database runs once, because each instance would have separate data; remove this key',
    ],
    [setting, 'settings', `${setting} cannot be changed, because the node depends on it; remove it`],
    [plain, 'env', `${plain} must be a secret; store it with p2p secrets set, and list it under "secrets"`],
    [!DATABASE_NAME.test(name), 'env', `the database name "${name}" must be 1 to 40 letters, digits, "_" or "-"`],
    [
      adoptedWith && nameVariables.length > 0 && kind !== 'postgres' && !isNamed,
      'secrets',
      `with ${adoptedWith}, name the existing database too: "env: { ${nameVariables.at(-1)}: NAME }"`,
    ],
    [Object.keys(keys.ports ?? {}).length > 1, 'ports', 'a database has one port; remove the others'],
    [container === false && keys.image, 'image', '"image" needs a container; remove it or "container: false"'],
    [
      container && (container.command ?? container.args),
      'container',
      'a database has its own command; pass its options under "settings"',
    ],
  ]
  return [
    ...refused.map((key): [string, string] => [key, `"${key}" does not apply to a database; remove it`]),
    ...problems.flatMap(([isProblem, key, text]) => (isProblem ? [[key, text] as [string, string]] : [])),
  ]
}

/** Asks the coordinator, unless the keys leave no choice. @throws {CliError} */
export async function formOf(
  session: Session,
  request: { project: string; service: string; labels: Record<string, string> },
  { image, container }: ResolvedKeys,
  { kind, version }: DatabaseVersion,
): Promise<{ form: DatabaseForm; reason?: string | undefined }> {
  const { project, ...rest } = request
  const form = container === false ? 'program' : (image ?? container) ? 'container' : undefined
  const body = { ...rest, kind, version, form } as const
  return session
    .call('POST /api/projects/{project}/database-form', { params: { project }, body })
    .catch((error: unknown) => {
      if (codeOf(error) === 'P2P_DEPLOY_REFUSED') throw new SpecError('database', messageOf(error), { cause: error })
      throw codeOf(error) === 'P2P_HTTP_NOT_FOUND' ? outdatedCoordinator('"database"') : error
    })
}

export function outdatedCoordinator(feature: string): CliError {
  const message = `The coordinator runs an earlier release, which does not support ${feature}. Run p2p upgrade first`
  return new CliError('P2P_DEPLOY_REFUSED', message)
}

/** Returns the keys that run a database in a form. The user's own keys win, and `container` is merged. */
export function expandedKeys(keys: ResolvedKeys, database: FileDatabase, form: DatabaseForm): ResolvedKeys {
  const { kind, version, secrets, adoptedWith } = database
  const { database: _database, settings = {}, container: written, ports, ...own } = keys
  const { container, ...manifest } = databaseManifest({
    ...database,
    form,
    settings,
    isAdopted: adoptedWith !== undefined,
    hasOwnImage: keys.image !== undefined,
    memoryMb: keys.memory || (keys.limits?.memoryMb ?? 0),
  })
  const extra = (written || {}) as NonNullable<typeof container>
  const isMounted = [keys.volumes ?? []].flat().some((volume) => volume.split(':')[1] === '/data')
  const others = Object.entries(keys.secrets ?? {}).filter(([variable]) => variable !== adoptedWith)
  const roles = Object.entries(secrets) as [keyof typeof DATABASE_SECRETS, string][]
  const generated = roles
    .filter(([, name]) => adoptedWith === undefined || name !== keys.secrets?.[adoptedWith])
    .map(([role, name]) => ({
      name,
      ...(role === 'user' ? { value: DATABASE_LOGINS[0] } : { length: PASSWORD_CHARACTERS }),
    }))
  const isFixed = container === undefined || extra.publishOn !== undefined || extra.ports !== undefined
  return {
    ...(manifest as ServiceKeys),
    deadline: `${DATABASE_START_MS / 1_000}s`,
    ...own,
    ...(isFixed && ports && { ports }),
    ...(container && {
      image: keys.image ?? `${kind === 'valkey' ? 'valkey/valkey' : kind}:${version}`,
      container: {
        // The current images of Redis declare no volume. This is the name that the volume of an earlier one has.
        ...(isRedis(kind) && !isMounted && { volumes: { '/data': 'data' } }),
        ...container,
        ...extra,
        env: { ...container.env, ...extra.env },
        files: { ...extra.files, ...container.files },
      },
    }),
    description: keys.description ?? databaseTitle(database),
    secrets: Object.fromEntries([...others, ...roles.map(([role, name]) => [DATABASE_SECRETS[role], name])]),
    generated: [...keys.generated, ...generated],
  }
}
