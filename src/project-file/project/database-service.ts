import {
  DATABASE_COPIES,
  DATABASE_LOGINS,
  DATABASE_NAME,
  DATABASE_SECRETS,
  type DatabaseForm,
  type DatabaseVersion,
  databaseTitle,
} from '../../base/services/databases.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { AutoCopies } from '../../databases/contract/database-schemas.ts'
import { conflictingSetting } from '../../databases/engines/replication.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import type { Manifest } from '../../service/index.ts'
import type { Session } from '../../client/session/connect.ts'
import { SpecError } from '../service/spec-keys.ts'
import { parseDatabaseKey } from './database-keys.ts'
import type { ResolvedKeys, ServiceKeys } from './service-keys.ts'

/* Turns a service with the key `database` into the keys that any other service has. */

const PASSWORD_CHARACTERS = 40

/** These would run something else than one server, or break the way in which its password is changed. */
const REFUSED_KEYS =
  'path build command dev exec kind files port hosts login sticky rate-limit deny strip-prefix web serve keep once cron release health reload update data strategy env-file s3'.split(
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

export function fileDatabase(key: string, keys: ResolvedKeys & { database: string }): FileDatabase {
  const { kind, version } = parseDatabaseKey(keys.database)
  const { passwordVariables, database, url, fixedUser } = serverOf(kind)
  const adoptedWith = passwordVariables.find((variable) => keys.secrets?.[variable] !== undefined)
  const given = adoptedWith === undefined ? undefined : keys.secrets?.[adoptedWith]
  const [named] = database.variables.flatMap((variable) => keys.env?.[variable] ?? [])
  const usual = (given && database.adopted) ?? database.usual
  const admin = `${key}.admin-password`
  const user = `${key}.user`
  const password = `${key}.password`
  return {
    kind,
    version,
    adoptedWith,
    name: String(named ?? usual),
    portName: Object.keys(keys.ports ?? {})[0] ?? url.portName,
    secrets: fixedUser ? { admin, password: given ?? password } : { admin: given ?? admin, user, password },
  }
}

/** Returns the keys that a database cannot have, each with the fix. */
export function databaseProblems(keys: ResolvedKeys, database: FileDatabase): [key: string, text: string][] {
  const { kind, name, adoptedWith } = database
  const { reserved, passwordVariables, replication } = serverOf(kind)
  const hasCopies = keys.copies === DATABASE_COPIES
  // With `auto`, the database may have copies already, or get them on another cluster.
  const conflict =
    hasCopies || keys.copies === 'auto'
      ? replication && conflictingSetting(replication, keys.settings ?? {})
      : undefined
  const { variables: nameVariables, adopted } = serverOf(kind).database
  const refused = REFUSED_KEYS.filter((key) => keys[key] !== undefined)
  const setting = Object.keys(keys.settings ?? {}).find((each) => reserved.test(each.toLowerCase()))
  const plain = passwordVariables.find((variable) => keys.env?.[variable] !== undefined)
  const container = keys.container as { command?: unknown; args?: unknown } | false | undefined
  const isNamed = nameVariables.some((variable) => keys.env?.[variable] !== undefined)
  const problems: [isProblem: unknown, key: string, text: string][] = [
    [
      (keys.count ?? 1) !== 1 || keys.every,
      keys.every ? 'every' : 'count',
      'a database runs once, because each instance would have separate data; remove this key, or use "copies" for standbys',
    ],
    [
      hasCopies && !replication,
      'copies',
      `${databaseTitle(database)} cannot have copies, only PostgreSQL, Redis and Valkey can; remove this key`,
    ],
    [
      hasCopies && Number.parseInt(database.version, 10) < (replication?.oldestMajor ?? 0),
      'copies',
      `copies need version ${replication?.oldestMajor} or later; upgrade the database first`,
    ],
    [
      conflict,
      'settings',
      `with this value of ${conflict?.name}, the copies would not protect the data; ${conflict?.allowed ? `set it to ${conflict.allowed}, or remove` : 'remove that setting, or'} "copies"`,
    ],
    [setting, 'settings', `${setting} cannot be changed, because the node depends on it; remove it`],
    [plain, 'env', `${plain} must be a secret; store it with p2p secrets set, and list it under "secrets"`],
    [!DATABASE_NAME.test(name), 'env', `the database name "${name}" must be 1 to 40 letters, digits, "_" or "-"`],
    [
      adoptedWith && adopted === undefined && !isNamed,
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

/** A database or a bucket, as the coordinator is asked about it. */
export interface ServerRequest {
  project: string
  service: string
  labels: Record<string, string>
  autoCopies?: AutoCopies | undefined
}

/** Asks the coordinator how a database runs. @param note receives what was chosen. @throws {CliError} */
export async function manifestOf(
  session: Pick<Session, 'call'>,
  { project, autoCopies, ...service }: ServerRequest,
  { keys, database }: { keys: ResolvedKeys; database: FileDatabase },
  note: (text: string) => void,
): Promise<Manifest> {
  const { image } = keys
  const { kind, version, name, portName } = database
  const form = requiredForm(keys)
  const options = {
    name,
    portName,
    isAdopted: database.adoptedWith !== undefined,
    hasOwnImage: image !== undefined,
    memoryMb: keys.memory || (keys.limits?.memoryMb ?? 0),
    settings: Object.entries(keys.settings ?? {}).map(([setting, value]) => ({ name: setting, value })),
    ...(keys.copies === DATABASE_COPIES && { copies: keys.copies }),
  }
  const body = { ...service, kind, version, form, ...toSnakeCase({ options, autoCopies }) }
  const request = session.call('POST /api/projects/{project}/database-form', { params: { project }, body })
  return (await chosenForm('database', request, note)).manifest as Manifest
}

/** Awaits the coordinator's choice for a database or a bucket, and tells the user of it. @throws {SpecError} if it is refused */
export async function chosenForm<Form extends { reason?: string; single_copy_reason?: string }>(
  key: 'database' | 'bucket',
  request: Promise<Form>,
  note: (text: string) => void,
): Promise<Form> {
  const chosen = await request.catch((error: unknown) => {
    throw codeOf(error) === 'P2P_DEPLOY_REFUSED' ? new SpecError(key, messageOf(error), { cause: error }) : error
  })
  if (chosen.reason !== undefined) note(chosen.reason)
  if (chosen.single_copy_reason !== undefined)
    note(
      `it gets one copy, because ${chosen.single_copy_reason}. It is down while its machine is. If that machine is lost, only what is in a backup survives`,
    )
  return chosen
}

/** Returns the form of a database or a bucket, if its keys leave no choice. */
export function requiredForm({ image, container }: ResolvedKeys): DatabaseForm | undefined {
  if (container === false) return 'program'
  return (image ?? container) ? 'container' : undefined
}

/** Returns the keys that run a database with its manifest. The user's own keys win, and `container` is merged. */
export function expandedKeys(
  keys: ResolvedKeys,
  database: FileDatabase,
  { container, ...manifest }: Manifest,
): ResolvedKeys {
  const { secrets, adoptedWith } = database
  const { database: _database, copies: _copies, settings: _settings, container: written, ports, ...own } = keys
  const { image, volumes, ...program } = container ?? {}
  const extra = (written || {}) as NonNullable<typeof container>
  const isMounted = [keys.volumes ?? []].flat().some((volume) => volumes?.[volume.split(':')[1] ?? ''])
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
    ...(manifest.startTimeoutMs && { deadline: `${manifest.startTimeoutMs / 1_000}s` }),
    ...own,
    ...(isFixed && ports && { ports }),
    ...(container && {
      image: keys.image ?? image,
      container: {
        ...(volumes && !isMounted && { volumes }),
        ...program,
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
