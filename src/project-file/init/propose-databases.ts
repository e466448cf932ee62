import { DATABASE_TITLES, type DatabaseKind } from '../../base/services/databases.ts'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import { urlWithScheme } from '../../builds/detect/frameworks.ts'
import { jdbcUrl } from '../../builds/detect/java-frameworks.ts'
import { sqlStoreOf } from '../../builds/detect/database-drivers.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import { parseDatabaseKey, usualDatabaseKey } from '../project/database-keys.ts'
import { connectEmbedded } from './propose-embedded.ts'
import { addToBuild, addVariables, type Draft, fixWith, isSet, type Proposal } from './proposal.ts'
import { connectSqlite, SQL_ALCHEMY } from './propose-sqlite.ts'

type Url = (part?: string) => string
type Use = keyof typeof USES

/** `prefix` matches the start of the variables in which apps expect such a database. */
const USES = {
  sql: {
    key: 'db',
    usual: 'DATABASE_URL',
    prefix: '(?:(?:\\w+_)?(?:DATABASE|DB|POSTGRES(?:QL)?|MYSQL)|JDBC|PG|SQL|TYPEORM)_{0,2}',
  },
  keyValue: {
    key: 'redis',
    usual: 'REDIS_URL',
    prefix: '(?:(?:\\w+_)?REDIS(?:_(?:CACHE|QUEUE))?|VALKEY|(?:CELERY_)?BROKER)__?',
  },
}
/** Variables for another purpose, or another kind of server. */
const OTHER_DATABASE =
  /(^|_)(TEST(ING)?|DEV(ELOPMENT)?|LOCAL|STAGING|CI|SHADOW|ROOT|REPLICA|MONGO|FIREBASE|UPSTASH|TURSO|INFLUX|VECTOR)(_|$)/
const SELECTOR = /^(DB|DATABASE|SQL)(_(ENGINE|CLIENT|DIALECT|TYPE|DRIVER|CONNECTION))?$/
const MONGO_DRIVER =
  /^(mongoose|mongodb|pymongo|(flask-)?(pymongo|mongoengine)|mongoid|motor|beanie|.*-data-mongodb(-reactive)?|go\.mongodb\.org.*|@payloadcms\/db-mongodb)$/
const MONGO_PASSWORD = 'MONGO_INITDB_ROOT_PASSWORD'
const PARTS = {
  host: 'HOST|HOSTNAME|SERVER',
  port: 'PORT',
  user: 'USER|USERNAME',
  password: 'PASSWORD|PASSWD|PASS|PWD',
  name: 'NAME|DATABASE|DB',
}
const PG_VARIABLES = { PGHOST: 'host', PGPORT: 'port', PGUSER: 'user', PGPASSWORD: 'password', PGDATABASE: 'name' }

function useOf(store: DatabaseKind | 'sqlite'): Use {
  return store === 'sqlite' || serverOf(store).holds === 'tables' ? 'sql' : 'keyValue'
}

/** Returns the kind of database that a URL's scheme or a selector's value names. */
function storeNamed(word: string): DatabaseKind | 'sqlite' | undefined {
  const name = word.replace(/(?<=^pg)x$|^jdbc:|^django\.db\.backends\.|\+.*/g, '')
  return name.startsWith('redis') ? 'redis' : name === 'file' ? 'sqlite' : sqlStoreOf(name)
}

/** Gives a service the databases that its drivers are for. @returns whether it has one with tables */
export function connectDatabases(
  proposal: Proposal,
  draft: Draft,
  app: AppFacts,
  image: ImageLayout | undefined,
): boolean {
  const { opensDatabase } = app.signs
  const hasServerDriver = [...app.drivers.keys()].some((store) => store !== 'sqlite' && useOf(store) === 'sql')
  const isFixed = hasFixedSqlite(app)
  const hasServer = !isFixed && connectServer(proposal, draft, app, 'sql')

  const sqlite = { proposal, draft, app, image, variable: sqliteVariable(app) }
  const hasTables =
    hasServer ||
    connectEmbedded(proposal, draft, app, image) ||
    ((isFixed || !hasServerDriver) && connectSqlite(sqlite))
  if (!hasTables && opensDatabase && ![...app.drivers.keys()].some((store) => useOf(store) === 'sql')) {
    draft.singleReason ??= 'it may use SQLite'
    proposal.warnings.add(
      `${opensDatabase.file} seems to open a database. A file of SQLite is lost unless it is in one of "volumes". For a server, add a service with "database"`,
    )
  }
  connectServer(proposal, draft, app, 'keyValue')
  connectMongo(proposal, draft, app, hasTables)
  return hasTables
}

/** Python's requirements often list a server's driver although the code can only open its SQLite file. */
function hasFixedSqlite(app: AppFacts): boolean {
  const hasVariable = variablesFor(app, 'sql', '\\w*').length > 0 || app.variables.schemes.size > 0
  return !app.framework && Boolean(app.python?.sqliteFiles.length) && !hasVariable
}

function sqliteVariable(app: AppFacts): string | undefined {
  const [usual] = variablesFor(app, 'sql', 'URL|URI|PATH|FILE(?:_?NAME)?')
  return usual ?? [...app.variables.read].find((name) => /^SQLITE_(PATH|FILE)$/.test(name))
}

/** Lists the variables for a database that an app reads. @param ends a pattern for the rest of their names */
function variablesFor({ variables }: AppFacts, use: Use, ends: string): string[] {
  const pattern = new RegExp(`^${USES[use].prefix}(${ends})$`)
  return [...variables.read].filter(
    (name) =>
      pattern.test(name) && !OTHER_DATABASE.test(name) && (use !== 'sql' || !/REDIS|^(CACHE|QUEUE|CABLE)_/.test(name)),
  )
}

function selectorsOf({ variables }: AppFacts, use: Use): string[] {
  return use === 'sql' ? [...variables.read].filter((name) => SELECTOR.test(name)) : []
}

/**
 * An app with drivers for several SQL databases supports any, so the user chooses, unless its code or its examples show how to select one.
 * @returns also the variables that select it
 */
function chooseStore(app: AppFacts, use: Use): { kind: DatabaseKind; selectors: [string, string][] } | undefined {
  const { selectors: compared, examples, schemes, read } = app.variables
  const kinds = [...app.drivers.keys()].filter(
    (store): store is DatabaseKind => store !== 'sqlite' && useOf(store) === use,
  )
  const written = selectorsOf(app, use).map((name): [string, string] => [name, examples.get(name) ?? ''])
  const choosing = (kind: DatabaseKind): [string, string][] =>
    [...compared, ...written].filter(
      ([name, value]) => read.has(name) && !value.includes('/') && storeNamed(value) === kind,
    )
  const hasSqlite = use === 'sql' && app.drivers.has('sqlite')
  const isByUrl = variablesFor(app, use, 'URL|URI').length > 0 && selectorsOf(app, use).length === 0
  const kind =
    use === 'keyValue' || (kinds.length === 1 && !hasSqlite)
      ? kinds[0]
      : (kinds.find((each) => choosing(each).length > 0) ??
        kinds.find((each) => schemes.values().some((scheme) => storeNamed(scheme) === each)) ??
        // In Python and Ruby, the URL selects the driver. Elsewhere, SQLite beside one server is for development.
        (isByUrl && (kinds.length === 1 || app.runtimes.some((each) => /python|ruby/.test(each)))
          ? kinds[0]
          : undefined))
  return kind && { kind, selectors: choosing(kind) }
}

/** Returns the variables under which the app's own code expects a server. */
function readVariables(app: AppFacts, kind: DatabaseKind, url: Url): Record<string, string> {
  const use = useOf(kind)
  const { schemes } = app.variables
  const isOfKind = (name: string): boolean =>
    useOf(storeNamed(schemes.get(name) ?? '') ?? 'sqlite') === use && storeNamed(schemes.get(name) ?? '') !== undefined
  const byScheme = [...schemes.keys()].filter(
    (name) =>
      isOfKind(name) && !OTHER_DATABASE.test(name) && (use !== 'sql' || storeNamed(schemes.get(name) ?? '') === kind),
  )
  const direct =
    app.prismaProvider !== undefined && use === 'sql'
      ? [...app.variables.read].filter((name) => /^DIRECT_URL$|_(PRISMA_URL|URL_NON_POOLING|URL_UNPOOLED)$/.test(name))
      : []
  const byName = variablesFor(app, use, 'URL|URI|DSN|CONN(?:ECTION)?_?STRING|SOURCE').filter(
    (name) => !schemes.has(name) || isOfKind(name),
  )
  const whole = [...byName, ...byScheme, ...direct].map((name) => [name, driverUrl(app, kind, url, schemes.get(name))])
  const addresses = variablesFor(app, use, 'ADDR|ADDRESS').map((name) => [name, `${url('.host')}:${url('.port')}`])
  const hasParts =
    addresses.length > 0 || variablesFor(app, use, PARTS.host).length > 0 || app.runtimes.includes('java')
  const parts = Object.entries(hasParts ? PARTS : {}).flatMap(([part, ends]) =>
    (use === 'keyValue' && part === 'name' ? [] : variablesFor(app, use, ends)).map((name) => [name, url(`.${part}`)]),
  )
  const isForOther = (word: string): boolean => {
    const store = /^(MYSQL|POSTGRES|PG)/.test(word) ? sqlStoreOf(word.replace(/^PG.*/, 'PG').toLowerCase()) : undefined
    return (
      word === 'PREFIX' ||
      (store !== undefined && store !== 'sqlite' && serverOf(store).url.scheme !== serverOf(kind).url.scheme)
    )
  }
  const ofDriver =
    app.signs.usesPgVariables && app.drivers.get(kind) === 'pg'
      ? Object.entries(PG_VARIABLES).map(([name, part]) => [name, url(`.${part}`)])
      : []
  // The app composes such an address from the parts, possibly in another form than ours.
  const isComposed = (name: string): boolean =>
    ['.host', '.password'].every((part) =>
      parts.some(([each = '', value]) => value === url(part) && app.variables.ingredients.get(name)?.includes(each)),
    )
  const needed = whole.filter(([name = '']) => !isComposed(name))
  const all = [...needed, ...addresses, ...parts, ...ofDriver].filter(
    ([name = '']) => !name.split('_').some(isForOther),
  )
  return Object.fromEntries(all) as Record<string, string>
}

/** @returns whether the service has such a server */
function connectServer(proposal: Proposal, draft: Draft, app: AppFacts, use: Use): boolean {
  const { usual, prefix } = USES[use]
  const servers = [...proposal.databases]
    .map(([key, text]) => ({ key, ...parseDatabaseKey(text) }))
    .filter(({ kind }) => useOf(kind) === use)
  const { env = {}, secrets } = draft.keys
  const urlOf =
    (key: string): Url =>
    (part = '') =>
      `{url:${key}${part}}`
  const ofFramework = (kind: DatabaseKind, url: Url): Record<string, string> | undefined =>
    use === 'sql'
      ? app.framework?.connect?.(serverOf(kind).url.scheme, url, kind)
      : app.framework?.redis === undefined
        ? undefined
        : { [app.framework.redis]: url() }
  const declared = servers.find(({ key }) => new RegExp(`\\{url:${key}[.}]`).test(JSON.stringify(env)))
  if (declared) {
    const url = urlOf(declared.key)
    const known = ofFramework(declared.kind, url)
    // Other platforms give Java a plain URL, and that of JDBC under another name.
    for (const name of app.runtimes.includes('java') ? [] : Object.keys(env))
      if (env[name] === url())
        env[name] = known?.[name] ?? driverUrl(app, declared.kind, url, app.variables.schemes.get(name))
    const read = Object.entries(readVariables(app, declared.kind, url))
    addVariables(draft, { ...known, ...Object.fromEntries(read.filter(([name]) => name.startsWith('JDBC_'))) })
    return true
  }
  const isAddress = new RegExp(`^${prefix}(URL|URI|DSN|CONNECTION_STRING|HOST)$`)
  if (Object.keys({ ...env, ...secrets }).some((name) => isAddress.test(name) && !OTHER_DATABASE.test(name)))
    return true
  const stores = [...app.drivers.keys()].filter((store) => useOf(store) === use)
  const server = stores.find((store): store is DatabaseKind => store !== 'sqlite')
  if (server === undefined) return false
  const { kind, selectors = [] } = chooseStore(app, use) ?? {}
  if (kind === undefined) {
    proposal.warnings.add(
      `the app depends on ${stores.map((store) => app.drivers.get(store)).join(' and ')}, so choose its database. Add a service such as db: { database: "${usualDatabaseKey(server)}" }, and pass "{url:db}" under "env". SQLite needs a volume instead`,
    )
    return false
  }
  const key = servers.find((each) => each.kind === kind)?.key ?? proposal.addDatabase(USES[use].key, kind)
  const url = urlOf(key)
  const known = ofFramework(kind, url)
  const read = Object.entries(readVariables(app, kind, url)).filter(
    ([name]) => !known || (use === 'keyValue' && name.endsWith('URL')) || app.variables.required.has(name),
  )
  const variables = {
    ...Object.fromEntries(read),
    ...(known ?? (read.length === 0 && { [usual]: driverUrl(app, kind, url) })),
  }
  if (use === 'keyValue' && app.dependencies.includes('rq')) variables['RQ_REDIS_URL'] = url()
  addVariables(draft, { ...variables, ...(!known && Object.fromEntries(selectors)) })
  proposal.guesses.add(
    `${key} is a new ${DATABASE_TITLES[kind]} database, because the app depends on ${app.drivers.get(kind)}. The app gets its address as ${Object.keys(variables).join(', ')}`,
  )
  if (known) return true
  const values = Object.values(variables).join(' ')
  const needsPassword = values.includes(url('.host')) || !values.includes(url())
  if (needsPassword && !values.includes(url('.password')))
    proposal.warnings.add(
      `the app does not seem to read the password of ${key}${values.includes(url()) ? ' wherever it reads the host' : ''}. Make it read a variable with "${url('.password')}"`,
    )
  for (const name of selectorsOf(app, use))
    if (!isSet(draft, name))
      proposal.warn(
        `the app reads ${name}. Set it if it selects ${DATABASE_TITLES[kind]}`,
        fixWith(draft, `Set it to ${kind}`, { path: ['env', name], set: kind }),
      )
  if (read.length === 0)
    proposal.warnings.add(
      `no code was found that reads ${usual}. Check that the app takes the address of ${key} from it`,
    )
  return true
}

/** MongoDB is not one of the managed databases, so it runs from its image. */
function connectMongo(proposal: Proposal, draft: Draft, app: AppFacts, hasTables: boolean): void {
  const { read, schemes } = app.variables
  const driver = app.dependencies.find((name) => MONGO_DRIVER.test(name))
  const names = [
    ...[...read].filter((name) =>
      schemes.has(name)
        ? schemes.get(name)?.startsWith('mongodb')
        : /MONGO(DB|\w*(URL|URI|STRING))?$/.test(name) ||
          (!hasTables && /^(DB|DATABASE|ATLAS)_(URL|URI|STRING)$/.test(name)),
    ),
    ...(app.framework?.name === 'Spring Boot' ? ['SPRING_DATA_MONGODB_URI', 'SPRING_MONGODB_URI'] : []),
  ].filter((name) => !/TEST|DEV|LOCAL/.test(name))
  if (
    MONGO_DRIVER.test(app.prismaProvider ?? '') ||
    (driver !== undefined &&
      (names.length === 0 ||
        (hasTables && !draft.keys.uses && names.every((name) => !app.variables.required.has(name)))))
  )
    proposal.warnings.add(
      `${draft.key} depends on ${driver ?? 'MongoDB, which Prisma needs as a replica set'}. Add MongoDB as a service with "image", or pass the address of a hosted one`,
    )
  else if (driver !== undefined && !names.some((name) => isSet(draft, name))) {
    const { key } =
      proposal.drafts.find(({ keys }) => keys.secrets?.[MONGO_PASSWORD]) ??
      proposal.add('mongo', {
        image: 'mongo:8',
        ports: { main: 27_017 },
        env: { MONGO_INITDB_ROOT_USERNAME: 'root' },
        secrets: { [MONGO_PASSWORD]: { generate: true } },
      })
    const each = (url: string): Record<string, string> => Object.fromEntries(names.map((name) => [name, url]))
    draft.keys.uses = { ...draft.keys.uses, mongo: `${key}:main` }
    addVariables(draft, each(`mongodb://root:{secret:${MONGO_PASSWORD}}@{uses:mongo}/app?authSource=admin`))
    if (app.framework?.loadsInBuild) addToBuild(draft, { env: each('mongodb://database.invalid/app') })
    proposal.guesses.add(
      `${key} is a new MongoDB database, because the app depends on ${driver}. The app gets its address as ${names.join(', ')}`,
    )
  }
}

/** Returns the address in the form that the app's driver takes. */
function driverUrl(app: AppFacts, kind: DatabaseKind, url: Url, example = ''): string {
  const { drivers, dependencies, runtimes } = app
  const driver = drivers.get(kind)?.replace(/-binary$/, '') ?? ''
  if (runtimes.includes('java') && useOf(kind) === 'sql')
    return `${jdbcUrl(kind, url)}?user=${url('.user')}&password=${url('.password')}`
  if (/^(postgresql|mysql)\+\w+$/.test(example) && storeNamed(example) === kind) return urlWithScheme(example, url)
  // These drivers would use TLS, which adds only cost on a local address.
  if (/^(github\.com\/(lib\/pq|jackc\/pgx)|gorm\.io\/driver\/postgres)/.test(driver)) return `${url()}?sslmode=disable`
  if (/^(github\.com|gorm\.io)\/.*\/mysql$/.test(driver))
    return `${url('.user')}:${url('.password')}@tcp(${url('.host')}:${url('.port')})/${url('.name')}?parseTime=true`
  const isSqlAlchemy = dependencies.some((name) => SQL_ALCHEMY.test(name)) && !dependencies.includes('django')
  if (!isSqlAlchemy || !/^(psycopg2?|asyncpg|pg8000|pymysql|aiomysql|asyncmy)$/.test(driver)) return url()
  // Beside asyncpg, another driver is usually only for migrations.
  return urlWithScheme(`${serverOf(kind).url.scheme}+${dependencies.includes('asyncpg') ? 'asyncpg' : driver}`, url)
}
