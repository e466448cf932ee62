import { DATABASE_TITLES, type DatabaseKind } from '../../../base/databases.ts'
import { type AppFacts, jdbcUrl, sqlStoreOf, urlWithScheme } from '../../../bundles/index.ts'
import { serverOf } from '../../../data/index.ts'
import { parseDatabaseKey, usualDatabaseKey } from '../project/database-keys.ts'
import { addToBuild, addVariables, type Draft, isContainer, isSet, type Proposal } from './proposal.ts'

type Url = (part?: string) => string

/** `prefix` matches the start of the variables in which apps expect such a database. */
const USES = {
  sql: {
    key: 'db',
    usual: 'DATABASE_URL',
    prefix: '(?:(?:SQLALCHEMY_|JDBC_)?DATABASE|JDBC|DB|POSTGRES(?:QL)?|PG|MYSQL|SQL)_?',
  },
  keyValue: { key: 'redis', usual: 'REDIS_URL', prefix: '(?:REDIS|VALKEY|(?:CELERY_)?BROKER)_' },
}
const PARTS = {
  host: 'HOST|HOSTNAME|SERVER',
  port: 'PORT',
  user: 'USER|USERNAME',
  password: 'PASSWORD|PASS',
  name: 'NAME|DATABASE|DB',
}

function useOf(store: DatabaseKind | 'sqlite'): keyof typeof USES {
  return store === 'sqlite' || serverOf(store).holds === 'tables' ? 'sql' : 'keyValue'
}

/**
 * Gives a service the database server that its driver is for. An app with drivers for several SQL databases supports any, so the user chooses,
 * unless its code shows how to select PostgreSQL.
 * @returns whether the service has one
 */
export function connectServer(proposal: Proposal, draft: Draft, app: AppFacts, use: keyof typeof USES): boolean {
  const { usual, prefix } = USES[use]
  const servers = [...proposal.databases]
    .map(([key, text]) => ({ key, ...parseDatabaseKey(text) }))
    .filter(({ kind }) => useOf(kind) === use)
  const { env = {}, secrets } = draft.keys
  const connect = use === 'sql' ? app.framework?.connect : undefined
  const urlOf =
    (key: string): Url =>
    (part = '') =>
      `{url:${key}${part}}`
  const declared = servers.find(({ key }) => new RegExp(`\\{url:${key}[.}]`).test(JSON.stringify(env)))
  if (declared) {
    const url = urlOf(declared.key)
    const ofFramework = connect?.(serverOf(declared.kind).url.scheme, url, declared.kind) ?? {}
    for (const name of Object.keys(env))
      if (env[name] === url()) env[name] = ofFramework[name] ?? driverUrl(app, declared.kind, url)
    addVariables(draft, ofFramework)
    return true
  }
  const isAddress = new RegExp(`^${prefix}(URL|URI|DSN|CONNECTION_STRING|HOST)$`)
  if (Object.keys({ ...env, ...secrets }).some((name) => isAddress.test(name))) return true
  const stores = [...app.drivers.keys()].filter((store) => useOf(store) === use)
  const kind = stores.find((store): store is DatabaseKind => store !== 'sqlite')
  if (kind === undefined) return false
  const names = stores.map((store) => app.drivers.get(store)).join(' and ')
  const selectors = [...app.variables.selectors].filter(
    ([name, value]) => sqlStoreOf(value) === kind && app.variables.read.has(name),
  )
  if (use === 'sql' && stores.length > 1 && selectors.length === 0) {
    proposal.warnings.add(
      `the app depends on ${names}, so choose its database. Add a service such as db: { database: "${usualDatabaseKey(kind)}" }, and pass "{url:db}" under "env". SQLite needs a volume instead`,
    )
    return false
  }
  const key = servers.find((each) => each.kind === kind)?.key ?? proposal.addDatabase(USES[use].key, kind)
  const url = urlOf(key)
  const reads = (ends: string): string[] =>
    [...app.variables.read].filter((name) => new RegExp(`^${prefix}(${ends})$`).test(name))
  const whole = reads('URL|URI|DSN|CONNECTION_STRING').map((name) => [name, driverUrl(app, kind, url)] as const)
  const parts = Object.entries(PARTS).flatMap(([part, ends]) =>
    (use === 'keyValue' && part === 'name' ? [] : reads(ends)).map((name) => [name, url(`.${part}`)] as const),
  )
  const usesParts = !connect && whole.length === 0 && reads(PARTS.host).length > 0
  const variables =
    connect?.(serverOf(kind).url.scheme, url, kind) ??
    Object.fromEntries(usesParts ? parts : whole.length > 0 ? whole : [[usual, driverUrl(app, kind, url)]])
  if (use === 'keyValue' && app.dependencies.includes('rq')) variables['RQ_REDIS_URL'] = url()
  addVariables(draft, { ...variables, ...Object.fromEntries(selectors) })
  proposal.guesses.add(
    `${key} is a new ${DATABASE_TITLES[kind]} database, because the app depends on ${names}. The app gets its address as ${Object.keys(variables).join(', ')}`,
  )
  for (const part of usesParts ? (['port', 'password'] as const) : [])
    if (reads(PARTS[part]).length === 0)
      proposal.warnings.add(
        `the app does not seem to read the ${part} of ${key}. Make it read a variable with "${url(`.${part}`)}"`,
      )
  for (const name of connect || use === 'keyValue' ? [] : reads('|ENGINE|CLIENT|DIALECT|TYPE|DRIVER'))
    if (!isSet(draft, name))
      proposal.warnings.add(`the app reads ${name}. Set it if it selects ${DATABASE_TITLES[kind]}`)
  if (!connect && !usesParts && whole.length === 0)
    proposal.warnings.add(
      `no code was found that reads ${usual}. Check that the app takes the address of ${key} from it`,
    )
  return true
}

/** Returns the address in the form that the app's driver takes. */
function driverUrl({ drivers, dependencies, runtimes }: AppFacts, kind: DatabaseKind, url: Url): string {
  const driver = drivers.get(kind)?.replace(/-binary$/, '') ?? ''
  if (runtimes.includes('java') && useOf(kind) === 'sql')
    return `${jdbcUrl(kind, url)}?user=${url('.user')}&password=${url('.password')}`
  if (driver === 'github.com/lib/pq') return `${url()}?sslmode=disable`
  if (/^(github\.com|gorm\.io)\/.*\/mysql$/.test(driver))
    return `${url('.user')}:${url('.password')}@tcp(${url('.host')}:${url('.port')})/${url('.name')}?parseTime=true`
  const isSqlAlchemy =
    dependencies.some((name) => /^((flask-)?sqlalchemy|sqlmodel)$/.test(name)) && !dependencies.includes('django')
  if (!isSqlAlchemy || !/^(psycopg2?|asyncpg|pymysql|aiomysql)$/.test(driver)) return url()
  // Beside asyncpg, another driver is usually only for migrations.
  return urlWithScheme(`${serverOf(kind).url.scheme}+${dependencies.includes('asyncpg') ? 'asyncpg' : driver}`, url)
}

/** Puts the file of an app that supports only SQLite in a volume. @returns whether the app will find it there */
export function connectSqlite(proposal: Proposal, draft: Draft, { drivers, framework, variables }: AppFacts): boolean {
  const { key, keys } = draft
  if (!drivers.has('sqlite') || [...drivers.keys()].filter((store) => useOf(store) === 'sql').length > 1) return false
  const [volume, path = ''] =
    keys.volumes?.find((each) => each.endsWith(Object.values(framework?.volumes ?? {})[0] ?? '\0'))?.split(':') ?? []
  if (framework?.sqlite && volume !== undefined) {
    addVariables(draft, framework.sqlite(isContainer(draft) ? path : `{volume:${volume}}`))
    return true
  }
  const variable = [...variables.read].find((name) =>
    /^(DATABASE|DB|SQLITE(_DB)?)_(URL|PATH|FILE(_?NAME)?)$/.test(name),
  )
  const scheme = SQLITE_SCHEMES.get(framework?.name ?? '') ?? SQLITE_SCHEMES.get(drivers.get('sqlite') ?? '')
  if (variable === undefined || scheme === undefined || isContainer(draft) || isSet(draft, variable)) {
    proposal.warnings.add(
      `${key} uses SQLite, whose file is read-only or lost at each restart unless it is in a volume. Check "volumes" and the file's path, and migrate it in "release"`,
    )
    return false
  }
  const prefix = variable.endsWith('URL') || scheme === 'file:' ? scheme : ''
  const own = keys.path === '.' ? 'data' : `${key}-data`
  keys.volumes = [...(keys.volumes ?? []), own]
  addVariables(draft, { [variable]: `${prefix}{volume:${own}}/app.db` })
  addToBuild(draft, { env: { [variable]: `${prefix}:memory:` } })
  proposal.guesses.add(`${key} keeps a new SQLite database in the volume ${own}`)
  return true
}

/** What precedes the path of the file, by framework or driver. */
const SQLITE_SCHEMES = new Map(
  Object.entries({
    Django: 'sqlite:///',
    'better-sqlite3': '',
    '@libsql/client': 'file:',
    "Prisma's sqlite": 'file:',
    'github.com/mattn/go-sqlite3': '',
    'modernc.org/sqlite': '',
  }),
)
