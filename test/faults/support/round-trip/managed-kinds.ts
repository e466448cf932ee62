/* What the round trip of a service with the key `database` needs to know about each kind. */
import type { DatabaseKind } from '../../../../src/base/services/databases.ts'
import type { Image, Variables } from './database.ts'
import { mysql } from './mysql.ts'
import { postgres } from './postgres.ts'
import { redis } from './redis.ts'

export interface ManagedKind {
  kind: DatabaseKind
  /** The official image, without its tag. */
  repository: string
  version: string
  image: Image
  /** The version that it is upgraded to. */
  next?: { version: string; image: Image }
  settings: Record<string, string | number | boolean>
  /** The arguments with which its client shows one of those settings, and what it then prints. */
  shown: [args: string[], output: RegExp]
  /** Flags of `p2p backups set`, of which the seed chooses one. */
  backups: [string[], ...string[][]]
  /** The error of a wrong password. */
  refusal: RegExp
  /** A service with the plain image, and how an app reaches it. Its secret is `password`. */
  plain: { env: Variables; secrets: Variables; command?: string; url: string }
}

const PLAIN_LOGIN = '{secret:password|url}@{uses:db}'

export function managedPostgres(): ManagedKind {
  return {
    kind: 'postgres',
    repository: 'postgres',
    version: '15',
    image: postgres(15).image,
    next: { version: '18', image: postgres(18).image },
    settings: { max_connections: 77, log_line_prefix: "%m {it's} " },
    shown: [['-Atc', 'SHOW max_connections'], /^77$/m],
    backups: [[], ['--logical'], ['--continuous']],
    refusal: /password authentication failed/,
    plain: {
      env: { POSTGRES_USER: 'shop', POSTGRES_DB: 'store' },
      secrets: { POSTGRES_PASSWORD: 'password' },
      url: `postgresql://shop:${PLAIN_LOGIN}/store`,
    },
  }
}

export function managedMysql(kind: 'mariadb' | 'mysql'): ManagedKind {
  return {
    kind,
    repository: kind,
    version: kind === 'mysql' ? '9' : '10.11',
    image: mysql(kind).image,
    settings: { max_connections: 77, sql_mode: 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES' },
    shown: [['-Ne', 'SELECT @@max_connections'], /^77$/m],
    backups: [[]],
    refusal: /Access denied/,
    plain: {
      env: { MYSQL_DATABASE: 'store' },
      secrets: { MYSQL_ROOT_PASSWORD: 'password' },
      url: `mysql://root:${PLAIN_LOGIN}/store`,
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
