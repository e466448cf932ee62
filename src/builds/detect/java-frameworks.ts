import type { DatabaseKind } from '../../base/services/databases.ts'
import { javaBuild } from '../tool/java-commands.ts'
import { dependencyNames, javaModules } from './dependencies.ts'
import type { EmbeddedDatabase, Framework, FrameworkVariables } from './framework.ts'
import { JavaSettings } from './java-settings.ts'
import { names, text } from './project.ts'

interface JavaApp {
  folder: string
  settings: JavaSettings
  uses: (pattern: RegExp) => boolean
}

type Setting = (key: string) => string | undefined
type Connect = NonNullable<Framework['connect']>

const EMBEDDED_URL = /^jdbc:(h2:(?!tcp|ssl)|hsqldb:(?!hsql|http)|derby:(?!\/\/)|sqlite:)/
const MIGRATION_TOOL = /flyway|liquibase/
/** The values with which Hibernate empties the database at every start. */
const DROPS_TABLES = /^(create|create-drop)$/
/** A statement that merely fails if it has run before. */
const ONLY_DEFINES = /^\s*(create|comment|alter table\s+(if exists\s+)?\S+\s+add)\b/i
const JDBC_NAMES: Partial<Record<DatabaseKind, string>> = { postgres: 'postgresql' }
const JDBC_CLASSES: Partial<Record<DatabaseKind, { driver: string; dialect: string }>> = {
  postgres: { driver: 'org.postgresql.Driver', dialect: 'org.hibernate.dialect.PostgreSQLDialect' },
  mysql: { driver: 'com.mysql.cj.jdbc.Driver', dialect: 'org.hibernate.dialect.MySQLDialect' },
  mariadb: { driver: 'org.mariadb.jdbc.Driver', dialect: 'org.hibernate.dialect.MariaDBDialect' },
}
const R2DBC_WARNING =
  'R2DBC needs SPRING_R2DBC_URL, and its user and password. Set them from "{url:db.host}" and the other parts'
/** These servers hand out other services' settings and addresses without a login. */
const INTERNAL_SERVER = /^spring-(cloud-config-server|cloud-starter-netflix-eureka-server|boot-admin-starter-server)$/

/** @returns false for an app of another framework */
export function javaFramework({ folder }: { folder: string }): Framework | false {
  if (javaModules(folder).length === 0) return false

  const dependencies = dependencyNames(folder)
  const uses = (pattern: RegExp): boolean => dependencies.some((name) => pattern.test(name))
  const app = { folder, settings: new JavaSettings(folder), uses }

  if (uses(/^spring-boot/)) return spring(app)
  if (uses(/^quarkus-/)) return quarkus(app)
  return uses(/^micronaut-/) && micronaut(app)
}

export function jdbcUrl(kind: DatabaseKind, url: (part: string) => string): string {
  return `jdbc:${JDBC_NAMES[kind] ?? kind}://${url('.host')}:${url('.port')}/${url('.name')}`
}

function spring(app: JavaApp): Framework {
  const { folder, settings, uses } = app
  const { chosen, active, checks } = springProfiles(settings)
  const setting: Setting = (key) => settings.get(key, active)
  const schema = schemaRules(setting, ['spring.jpa.properties.hibernate.hbm2ddl.auto', 'spring.jpa.hibernate.ddl-auto'])
  const url = ['datasource.url', 'datasource.hikari.jdbc-url', 'r2dbc.url']
    .map((key) => setting(`spring.${key}`))
    .find(Boolean)
  const scriptMode = setting('spring.sql.init.mode') ?? setting('spring.datasource.initialization-mode')
  const implied = impliedBySpring(app, setting)

  return {
    name: 'Spring Boot',
    env: {
      // With the strategy "framework", the server itself would not know of HTTPS, and its session cookie would lack Secure.
      SERVER_FORWARD_HEADERS_STRATEGY: 'native',
      ...(chosen && { SPRING_PROFILES_ACTIVE: active.join(',') }),
      ...schema.env,
    },
    driver: chosen?.startsWith('prod') === false ? chosen : driverIn(url),
    connect: (...server) => ({
      ...jdbcVariables('SPRING_DATASOURCE_', 'URL')(...server),
      ...withoutH2Classes(setting, server[2]),
      ...(url?.includes(':mem:') && implied),
    }),
    embedded: springDatabase(app, setting, implied),
    redis: 'SPRING_DATA_REDIS_URL',
    build: text(folder, 'pom.xml').includes('<id>prod</id>') ? `${javaBuild(folder)} -Pprod` : undefined,
    migratesAtStart: uses(MIGRATION_TOOL) || schema.createsTables || scriptMode === 'always',
    checks: [...checks, ...schema.checks],
    warnings: uses(/^spring-boot-starter-data-r2dbc$/) ? [R2DBC_WARNING] : [],
    isInternal: uses(INTERNAL_SERVER),
  }
}

/** Chooses the profile for production, or else one that replaces an embedded database. */
function springProfiles(settings: JavaSettings): { chosen?: string; active: string[]; checks: string[] } {
  const profiles = settings.profiles.filter((name) => !/^(test|dev|local|default)/.test(name))
  const written = /^[\w, -]+$/.exec(settings.get('spring.profiles.active') ?? '')?.[0].match(/[\w-]+/g) ?? ['default']
  const isEmbedded = /^(h2|hsqldb)$/.test(driverIn(settings.get('spring.datasource.url')) ?? 'h2')
  const candidates = ['prod', 'production', ...(isEmbedded ? ['postgres', 'postgresql', 'mysql'] : [])]
  const chosen = candidates.find((name) => profiles.includes(name))

  if (chosen === undefined) {
    const check = `if the app needs one of its profiles (${profiles.join(', ')}), set SPRING_PROFILES_ACTIVE`
    return { active: written, checks: profiles.length > 0 ? [check] : [] }
  }

  // The variable replaces the whole list.
  const others = written.filter(
    (name) => name !== chosen && !/^(dev|local|test|default|h2|hsqldb|postgres|mysql)/.test(name),
  )
  return { chosen, active: [chosen, ...others], checks: [] }
}

function springDatabase(app: JavaApp, setting: Setting, implied: FrameworkVariables): EmbeddedDatabase | undefined {
  // Without a URL, Spring creates a database in memory with the driver that it finds.
  const found = ['h2', 'hsqldb', 'derby'].find((name) => app.uses(new RegExp(`^${name}$`)))
  const usual = found && app.uses(/jdbc|jpa|jooq|mybatis/) ? `jdbc:${found}:mem:app` : ''
  const url = setting('spring.datasource.url') ?? usual
  if (!EMBEDDED_URL.test(url)) return undefined

  const unrepeatable = springScripts(app, setting).find((path) =>
    unguardedStatements(text(app.folder, path)).some((statement) => !ONLY_DEFINES.test(statement)),
  )
  return {
    url,
    variable: 'SPRING_DATASOURCE_URL',
    implied: { ...implied, ...(unrepeatable && { SPRING_SQL_INIT_MODE: 'always' }) },
    unrepeatable,
  }
}

/** Returns the settings that Spring assumes only for a database in memory. Any other would get no tables without them. */
function impliedBySpring(app: JavaApp, setting: Setting): FrameworkVariables {
  const generates = app.uses(/jpa/) && !app.uses(MIGRATION_TOOL) && !setting('spring.jpa.hibernate.ddl-auto')
  const scripts = springScripts(app, setting).map((path) => text(app.folder, path))
  const unguarded = scripts.flatMap(unguardedStatements)
  // A script that changes rows would do so again at each start.
  const runsScripts = scripts.length > 0 && unguarded.every((statement) => ONLY_DEFINES.test(statement))
  return {
    ...(generates && { SPRING_JPA_HIBERNATE_DDLAUTO: 'update' }),
    ...(runsScripts && { SPRING_SQL_INIT_MODE: 'always' }),
    ...(runsScripts && unguarded.length > 0 && { SPRING_SQL_INIT_CONTINUEONERROR: 'true' }),
  }
}

/** Lists the SQL files that Spring runs at each start. */
function springScripts({ folder, settings }: JavaApp, setting: Setting): string[] {
  if (setting('spring.sql.init.mode') === 'never') return []

  const locations = ['schema', 'data'].flatMap((kind) => setting(`spring.sql.init.${kind}-locations`)?.split(',') ?? [])
  const named = locations.map((path) =>
    path.replace(/.*:\/?/, '').replaceAll(/\$\{([\w.-]+)\}/g, (_, key: string) => setting(key) ?? ''),
  )
  return settings.resources
    .flatMap((path) => {
      const usual = names(folder, path).filter((name) => /^(schema|data)(-h2|-hsqldb)?\.sql$/.test(name))
      return [...usual, ...named].map((name) => `${path}/${name}`.replace(/^\.\//, ''))
    })
    .filter((path) => text(folder, path) !== '')
}

/** Lists the statements that fail or change data when a script runs a second time. */
function unguardedStatements(script: string): string[] {
  return script
    .replaceAll(/--.*/g, '')
    .split(';')
    .filter((statement) => !/^\s*$|\bnot exists\b|\bon conflict\b|\bmerge into\b|\bor replace\b/i.test(statement))
}

/** Settings that were written for H2 may name its classes, which refuse the URL of a server. */
function withoutH2Classes(setting: Setting, kind: DatabaseKind): FrameworkVariables {
  const { driver = '', dialect = '' } = JDBC_CLASSES[kind] ?? {}
  const replacements = Object.entries({
    'spring.datasource.driver-class-name': driver,
    'spring.jpa.database-platform': dialect,
    'spring.jpa.properties.hibernate.dialect': dialect,
  })
  const needed = replacements.filter(([key]) => /\.h2/i.test(setting(key) ?? ''))
  return Object.fromEntries(needed.map(([key, value]) => [variableOf(key), value]))
}

function quarkus({ settings, uses }: JavaApp): Framework {
  const setting: Setting = (key) => settings.get(key, ['prod'])
  const keys = ['database.generation', 'schema-management.strategy'].map((end) => `quarkus.hibernate-orm.${end}`)
  const schema = schemaRules(setting, keys)
  const hasFlyway = uses(/^quarkus-flyway$/)
  const url = setting('quarkus.datasource.jdbc.url') ?? (uses(/^quarkus-jdbc-h2$/) ? 'jdbc:h2:mem:app' : '')

  return {
    name: 'Quarkus',
    env: {
      QUARKUS_HTTP_PROXY_PROXY_ADDRESS_FORWARDING: 'true',
      QUARKUS_HTTP_PROXY_ENABLE_FORWARDED_HOST: 'true',
      ...(hasFlyway && { QUARKUS_FLYWAY_MIGRATE_AT_START: 'true' }),
      ...schema.env,
    },
    driver: setting('quarkus.datasource.db-kind'),
    connect: jdbcVariables('QUARKUS_DATASOURCE_', 'JDBC_URL'),
    embedded: EMBEDDED_URL.test(url) ? { url, variable: 'QUARKUS_DATASOURCE_JDBC_URL' } : undefined,
    migratesAtStart: hasFlyway || schema.createsTables,
    checks: schema.checks,
  }
}

function micronaut({ settings, uses }: JavaApp): Framework {
  const active = ['prod', 'production'].filter((name) => settings.profiles.includes(name))
  const setting: Setting = (key) => settings.get(key, active)
  const schema = schemaRules(setting, ['jpa.default.properties.hibernate.hbm2ddl.auto'])
  const generation = setting('datasources.default.schema-generate') ?? ''
  const url = setting('datasources.default.url') ?? ''

  return {
    name: 'Micronaut',
    env: {
      ...(active.length > 0 && { MICRONAUT_ENVIRONMENTS: active.join(',') }),
      // It reads the gateway's headers for its own address, but not for its cookies.
      ...(uses(/^micronaut-.*session$/) && { MICRONAUT_SESSION_HTTP_COOKIE_SECURE: 'true' }),
      ...(uses(/^micronaut-security-jwt$/) && { MICRONAUT_SECURITY_TOKEN_COOKIE_COOKIE_SECURE: 'true' }),
      ...(/drop/i.test(generation) && { DATASOURCES_DEFAULT_SCHEMA_GENERATE: 'CREATE' }),
      ...schema.env,
    },
    driver: driverIn(url),
    connect: jdbcVariables('DATASOURCES_DEFAULT_', 'URL'),
    embedded: EMBEDDED_URL.test(url) ? { url, variable: 'DATASOURCES_DEFAULT_URL' } : undefined,
    migratesAtStart: uses(MIGRATION_TOOL) || schema.createsTables || /^create/i.test(generation),
    checks: schema.checks,
  }
}

/** Reads how Hibernate treats the tables, and keeps it from dropping them. @param keys the names of that setting */
function schemaRules(
  setting: Setting,
  keys: readonly string[],
): { env: FrameworkVariables; checks: string[]; createsTables: boolean } {
  // In Quarkus, "create" only adds tables.
  const dropping = keys.filter((key) => (key.startsWith('quarkus') ? /^drop/ : DROPS_TABLES).test(setting(key) ?? ''))
  return {
    env: Object.fromEntries(dropping.map((key) => [variableOf(key), 'update'])),
    checks: dropping.map(
      (key) => `${key} would empty the database at every start. Keep the variable that overrides it`,
    ),
    createsTables: keys.some((key) => /create|update/.test(setting(key) ?? '')),
  }
}

function variableOf(key: string): string {
  const written = key.startsWith('spring.') ? key.replaceAll('-', '') : key
  return written.toUpperCase().replaceAll(/\W/g, '_')
}

function driverIn(url = ''): string | undefined {
  return /(?:jdbc|r2dbc):(\w+)/.exec(url)?.[1]
}

function jdbcVariables(prefix: string, name: string): Connect {
  return (_scheme, url, kind) => ({
    [prefix + name]: jdbcUrl(kind, url),
    [`${prefix}USERNAME`]: url('.user'),
    [`${prefix}PASSWORD`]: url('.password'),
  })
}
