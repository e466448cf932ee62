/* What the round trip of a service with the key `database` needs to know about each kind. */
import type { DatabaseKind } from '../../../../src/base/databases.ts'
import { NEW_POSTGRES } from '../../../../scripts/parts.ts'
import type { Image, Variables } from './database.ts'
import { postgres } from './postgres.ts'
import { redis } from './redis.ts'

export interface ManagedKind {
  kind: DatabaseKind
  /** The official image, without its tag. */
  repository: string
  version: string
  image: Image
  /** The version that it is upgraded to. */
  next?: { version: string; image: Image & { prefix: string } }
  settings: Record<string, string | number | boolean>
  /** The arguments with which its client shows one of those settings, and what it then prints. */
  shown: [args: string[], output: RegExp]
  /** Flags of `p2p backups set`, of which the seed chooses one. */
  backups: [string[], ...string[][]]
  /** Commands that print a dump, of which the seed chooses one. They run with the service's tools. */
  dumps?: [string, ...string[]]
  /** The error of a wrong password. */
  refusal: RegExp
  /** A service with the plain image, and how an app reaches it. Its secret is `password`. */
  plain: { env: Variables; secrets: Variables; command?: string; url: string }
}

const PLAIN_LOGIN = '{secret:password|url}@{uses:db}'

export function managedPostgres(): ManagedKind {
  const image = postgres(18, NEW_POSTGRES).image as Image & { prefix: string }
  return {
    kind: 'postgres',
    repository: 'postgres',
    version: '15',
    image: postgres(15).image,
    next: { version: '18', image },
    settings: { max_connections: 77, log_line_prefix: "%m {it's} " },
    shown: [['-Atc', 'SHOW max_connections'], /^77$/m],
    backups: [[], ['--logical'], ['--continuous']],
    dumps: ['as_admin pg_dump', 'as_admin pg_dump --format=custom', 'as_admin pg_dump --clean | gzip'],
    refusal: /password authentication failed/,
    plain: {
      env: { POSTGRES_USER: 'shop', POSTGRES_DB: 'store' },
      secrets: { POSTGRES_PASSWORD: 'password' },
      url: `postgresql://shop:${PLAIN_LOGIN}/store`,
    },
  }
}

export function managedRedis(kind: 'redis' | 'valkey'): ManagedKind {
  return {
    kind,
    repository: kind === 'redis' ? 'redis' : 'valkey/valkey',
    version: kind === 'redis' ? '7' : '9',
    image: redis(kind).image,
    settings: { 'maxmemory-policy': 'allkeys-lru', appendonly: false },
    shown: [['config', 'get', 'maxmemory-policy'], /allkeys-lru/],
    backups: [[]],
    refusal: /invalid username-password pair/,
    plain: {
      env: {},
      secrets: { REDIS_PASSWORD: 'password' },
      command: `exec docker-entrypoint.sh ${kind}-server --requirepass "$REDIS_PASSWORD"`,
      url: `redis://default:${PLAIN_LOGIN}/0`,
    },
  }
}
