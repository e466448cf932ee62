/* Turns a service with the key `bucket` into the keys that any other service has. */
import { toSnakeCase } from '../../base/json/field-names.ts'
import { mapStrings, stringsIn } from '../../base/json/nested-strings.ts'
import { BUCKET_COPIES, BUCKET_DEADLINE_MS, BUCKET_SECRETS, BUCKET_SECRET_DIGITS } from '../../base/services/buckets.ts'
import type { Session } from '../../client/session/connect.ts'
import type { Manifest } from '../../service/index.ts'
import { quotaMbOf } from './bucket-keys.ts'
import { chosenForm, requiredForm, type ServerRequest } from './database-service.ts'
import type { ResolvedKeys, ServiceKeys } from './service-keys.ts'

const ORIGIN_PLACEHOLDER = /\{p2p-origin:([\w-]+)\}/g

/** The node writes the server's command, ports and configuration, so every other key is refused. */
const ALLOWED_KEYS: readonly string[] = [
  'bucket',
  'copies',
  'quota',
  'hosts',
  'backup',
  'name',
  'description',
  'image',
  'container',
  'pull',
  'platform',
  'label',
  'spread-by',
  'memory',
  'cpus',
  'limits',
  'healthy-for',
  'deadline',
  'start-empty',
] satisfies (keyof ServiceKeys)[]

const REFUSAL_REASONS: Readonly<Record<string, string>> = {
  count: 'a bucket has no count; use "copies: 3" to keep it on three machines',
  login: 'S3 clients cannot sign in, and a private bucket accepts only signed requests anyway; remove "login"',
}

/** Returns the name under which a file knows the secret access key of a bucket. */
export function bucketPassword(key: string): string {
  return `${key}.password`
}

/** Returns the keys that a bucket cannot have, each with the fix. */
export function bucketProblems({ written }: ResolvedKeys): [key: string, text: string][] {
  const { container, image, hosts = [] } = written
  const refused = Object.keys(written).filter((key) => !ALLOWED_KEYS.includes(key))
  const problems = refused.map((key): [string, string] => [
    key,
    REFUSAL_REASONS[key] ?? `"${key}" does not apply to a bucket; remove it`,
  ])

  if (container) problems.push(['container', 'a bucket takes only "container: false", which runs the installed Garage'])
  if (container === false && image)
    problems.push(['image', '"image" needs a container; remove it or "container: false"'])

  const partial = [hosts].flat().find((host) => /^\*|\/./.test(host))
  if (partial)
    problems.push(['hosts', `a bucket needs a hostname of its own, such as files.example.com, and not ${partial}`])
  return problems
}

/** Asks the coordinator how a bucket runs. @param note receives what was chosen. @throws {CliError} */
export async function askBucketForm(
  session: Pick<Session, 'call'>,
  { project, autoCopies, ...service }: ServerRequest & { hostname?: string | undefined },
  keys: ResolvedKeys,
  note: (text: string) => void = () => {},
): Promise<{ manifest: Manifest; origin?: string | undefined }> {
  const { bucket: access = 'private', copies, quota = '' } = keys
  const options = { access, copies: copies === BUCKET_COPIES ? copies : undefined, quotaMb: quotaMbOf(quota) }
  const body = { ...service, form: requiredForm(keys), ...toSnakeCase({ options, autoCopies }) }
  const request = session.call('POST /api/projects/{project}/bucket-form', { params: { project }, body })
  const chosen = await chosenForm('bucket', request, note)
  if (chosen.origin?.startsWith('http:'))
    note(`its address is ${chosen.origin}, because that host gets no trusted certificate`)
  return chosen
}

/** Stands for the URL of a bucket's host, until the coordinator has chosen its scheme and port. */
export function originPlaceholder(key: string): string {
  return `{p2p-origin:${key}}`
}

/** Returns the keys of the buckets whose {@link originPlaceholder} a service has. */
export function neededOrigins(keys: ResolvedKeys): string[] {
  const placeholders = stringsIn(keys).flatMap((text) => [...text.matchAll(ORIGIN_PLACEHOLDER)])
  const buckets = placeholders.map(([, bucket = '']) => bucket)
  return [...new Set(buckets)]
}

/** Replaces the {@link originPlaceholder} of one bucket in all of a service's values. */
export function withOrigin(keys: ResolvedKeys, bucket: string, origin: string): ResolvedKeys {
  const placeholder = originPlaceholder(bucket)
  return mapStrings(keys, (text) => text.replaceAll(placeholder, origin))
}

/** Returns the keys that run a bucket with its manifest. */
export function expandedBucketKeys(
  key: string,
  keys: ResolvedKeys,
  { container, ...manifest }: Manifest,
): ResolvedKeys {
  const { bucket: _bucket, copies: _copies, quota: _quota, container: _container, ...own } = keys
  const { image, ...program } = container ?? {}
  const secrets = { [BUCKET_SECRETS.admin]: `${key}.admin-token`, [BUCKET_SECRETS.key]: bucketPassword(key) }
  return {
    ...(manifest as ServiceKeys),
    description: 'S3 bucket',
    deadline: `${BUCKET_DEADLINE_MS / 1_000}s`,
    // A bucket has no page at the root of its host.
    check: false,
    ...own,
    ...(container && { image: keys.image ?? image, container: program }),
    secrets,
    generated: Object.values(secrets).map((name) => ({ name, length: BUCKET_SECRET_DIGITS })),
  }
}
