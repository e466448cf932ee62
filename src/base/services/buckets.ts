/* What every layer knows about the buckets that the key `bucket` of p2p.yaml describes. How they work is in buckets/. */
import { SERVER_LABEL_PREFIX } from './databases.ts'

export const BUCKET_ACCESS = ['private', 'public'] as const

/** Garage confirms a write once two of them have it. */
export const BUCKET_COPIES = 3

/** The name that S3 clients use. Because of it, the JavaScript SDK puts the bucket in the path instead of the hostname. */
export const BUCKET_NAME = 's3.app'

/** With `us-east-1`, boto3 presigns links with an older signature, which Garage refuses. */
export const BUCKET_REGION = 'auto'

/** The names under which a bucket's service receives its secrets. `key` is the apps' secret access key. */
export const BUCKET_SECRETS = { admin: 'admin.token', key: 'app.key' } as const

/** How a node's record lists an installed Garage. */
export const INSTALLED_GARAGE = 'garage:2'

/** The label that the planner gives to such a node. */
export const GARAGE_LABEL = SERVER_LABEL_PREFIX + INSTALLED_GARAGE
export const GARAGE_TITLE = 'Garage 2'

/** The only port of a bucket that hosts and other services may name. */
export const BUCKET_PORT = 's3'

export const BUCKET_DEADLINE_MS = 120_000
export const BUCKET_QUOTA_MB_MAX = 2 ** 30

/** Garage accepts only a secret access key of this many hexadecimal digits. */
export const BUCKET_SECRET_DIGITS = 64

/** What the gateways have to know of a deployed bucket. */
export interface DeployedBucket {
  service: string
  isPublic: boolean
  /** The services of its project, other than buckets. */
  apps: readonly string[]
}

type Access = { access: (typeof BUCKET_ACCESS)[number] } | undefined

export function becomesPublic(before: Access, after: Access): boolean {
  return before?.access === 'private' && after?.access === 'public'
}

export function publicationText(service: string): string {
  return `${service} is no longer private: anyone can read its objects, including those that it already has`
}

/** Recognises a bucket in a project's request, which names its bundle only by a digest. It is not for decisions about access. */
export function requestsBucket({ request }: { request: { secrets?: object | undefined } }): boolean {
  return BUCKET_SECRETS.admin in (request.secrets ?? {}) && BUCKET_SECRETS.key in (request.secrets ?? {})
}

/** Formats a quota in the largest unit that needs at most two decimals, so that different quotas never look the same. */
export function quotaText(quotaMb: number): string {
  for (const [unit, unitMb] of [
    ['TB', 2 ** 20],
    ['GB', 2 ** 10],
  ] as const) {
    const amount = Number((quotaMb / unitMb).toFixed(2))
    if (amount >= 1 && Math.floor(amount * unitMb) === quotaMb) return `${amount} ${unit}`
  }
  return `${quotaMb} MB`
}
