import type { DatabaseKind } from '../../base/databases.ts'
import { tryParseJson } from '../../base/parse-json.ts'
import { text } from './project.ts'

type Store = DatabaseKind | 'sqlite'

/** Packages of npm, PyPI, RubyGems, Packagist and Go, and Prisma's providers. */
const DRIVERS: readonly [Store, RegExp][] = [
  [
    'postgres',
    /^(pg|pg-promise|postgres|postgresql|slonik|@prisma\/adapter-pg|psycopg2?(-binary)?|asyncpg|ext-(pdo_)?pgsql|github\.com\/(lib\/pq|jackc\/pgx.*))$/,
  ],
  [
    'mysql',
    /^(mysql2?|mysqlclient|pymysql|aiomysql|trilogy|ext-(mysqli|pdo_mysql)|github\.com\/go-sql-driver\/mysql)$/,
  ],
  ['mariadb', /^mariadb$/],
  ['redis', /^((io|django-)?redis|bull(mq)?|rq|sidekiq|ext-redis|predis\/predis|github\.com\/redis\/go-redis.*)$/],
  ['valkey', /^((io)?valkey|@valkey\/valkey-glide)$/],
  ['sqlite', /^((better-)?sqlite3?|aiosqlite|github\.com\/mattn\/go-sqlite3)$/],
]

/** Each pattern finds the name of one dependency. A line that is commented out does not match. */
const LISTS: Readonly<Record<string, RegExp>> = {
  'requirements.txt': /^([\w-]+)/gm,
  'pyproject.toml': /(?<=^\s*|^[^#\n]*[[,] *)["']([\w-]+)/gm,
  Gemfile: /^\s*gem ["']([\w-]+)/gm,
  'go.mod': /^(?:require|\s)\s*(\S+) v\S+\s*$/gm,
  'prisma/schema.prisma': /^\s*provider\s*=\s*"(\w+)"/gm,
}

/** Returns the servers for which the app in a folder has a driver, each with the name of that dependency. */
export function databaseDrivers(folder: string): Map<Store, string> {
  const keysIn = (file: string, section: string): string[] =>
    Object.keys((tryParseJson(text(folder, file).trimStart()) as Record<string, object> | undefined)?.[section] ?? {})
  const listed = Object.entries(LISTS).flatMap(([file, pattern]) =>
    [...text(folder, file).matchAll(pattern)].map(([, name = '']) => name.toLowerCase()),
  )
  const names = [...keysIn('package.json', 'dependencies'), ...keysIn('composer.json', 'require'), ...listed]
  return new Map(
    DRIVERS.flatMap(([store, pattern]) =>
      names
        .filter((name) => pattern.test(name))
        .slice(0, 1)
        .map((name) => [store, name] as const),
    ),
  )
}
