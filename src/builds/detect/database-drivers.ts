import type { DatabaseKind } from '../../base/services/databases.ts'
import { dependencyNames } from './dependencies.ts'
import { frameworkOf } from './frameworks.ts'
import { prismaProvider } from './prisma.ts'

type Store = DatabaseKind | 'sqlite'

/** Packages of npm, PyPI, RubyGems, Packagist, Hex, Go and Maven, and Prisma's providers. */
const SQL_DRIVERS: readonly [Store, RegExp][] = [
  [
    'postgres',
    /^(pg|pgsql|postgrex|gorm\.io\/driver\/postgres|pg-promise|postgres|(quarkus-jdbc-)?postgresql|slonik|postgis|r2dbc-postgresql|@(mikro-orm\/postgresql|payloadcms\/db-postgres)|psycopg-binary|pg8000|@prisma\/adapter-pg|psycopg2?(-binary)?|asyncpg|ext-(pdo_)?pgsql|github\.com\/(lib\/pq|jackc\/pgx.*))$/,
  ],
  [
    'mysql',
    /^(mysql2?|myxql|gorm\.io\/driver\/mysql|mysqlclient|mysql-connector-(j|java|python)|quarkus-jdbc-mysql|pymysql|aiomysql|asyncmy|@mikro-orm\/mysql|trilogy|ext-(mysqli|pdo_mysql)|github\.com\/go-sql-driver\/mysql)$/,
  ],
  ['mariadb', /^(mariadb(-java-client)?|quarkus-jdbc-mariadb)$/],
  [
    'sqlite',
    /^((better-)?sqlite3?|aiosqlite|ecto_sqlite3|sqlite-jdbc|@libsql\/client|modernc\.org\/sqlite|gorm\.io\/driver\/sqlite|@payloadcms\/db-sqlite|github\.com\/((mattn|ncruces)\/go-sqlite3|glebarez\/(go-)?sqlite))$/,
  ],
]
const KEY_VALUE_DRIVERS: typeof SQL_DRIVERS = [
  [
    'redis',
    /^((io|django-)?redis|bull(mq)?|(django-)?rq|arq|sidekiq|resque|spring-boot-starter-data-redis|channels-redis|ext-redis|predis\/predis|github\.com\/((go-)?redis\/(go-)?redis.*|hibiken\/asynq))$/,
  ],
  ['valkey', /^((io)?valkey|@valkey\/valkey-glide)$/],
]

export function sqlStoreOf(driver: string): Store | undefined {
  return SQL_DRIVERS.find(([, pattern]) => pattern.test(driver))?.[0]
}

/** Returns the servers for which the app in a folder has a driver, each with the name of that dependency. */
export function databaseDrivers(folder: string): Map<Store, string> {
  const names = dependencyNames(folder)
  const among = (drivers: typeof SQL_DRIVERS) =>
    drivers.flatMap(([store, pattern]) =>
      names
        .filter((name) => pattern.test(name))
        .slice(0, 1)
        .map((name) => [store, name] as const),
    )
  // An app's settings choose among its SQL drivers.
  const framework = frameworkOf(folder)
  const provider = prismaProvider(folder)
  const chosen = sqlStoreOf(provider ?? framework?.driver ?? '')
  if (chosen === undefined) return new Map(among([...SQL_DRIVERS, ...KEY_VALUE_DRIVERS]))
  const name = provider === undefined ? `${framework?.name}'s ${framework?.driver}` : `Prisma's ${provider}`
  return new Map([[chosen, name], ...among(KEY_VALUE_DRIVERS)])
}
