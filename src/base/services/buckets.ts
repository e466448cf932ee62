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
