/* What each framework needs, however it is started or packaged. See docs/adr/0056-frameworks.md. */
import type { DatabaseKind } from '../../base/databases.ts'
import { HOME_PATH } from '../../service/index.ts'
import { readPackageJson } from '../archive/installed-packages.ts'
import { dependencyNames } from './dependencies.ts'
import { standalonePlace } from './node-apps.ts'
import { has, names, text } from './project.ts'
import { djangoSettings } from './python-apps.ts'

type Variables = Record<string, string>

export interface Framework {
  name: string
  scratch?: string[]
  /** Folders with users' files, by the name of their volume. */
  volumes?: Record<string, string>
  /** The variable of a random key without which it does not start. */
  key?: { variable: string; length?: number }
  /** Set if its build runs the app's code, which may insist on its keys. */
  loadsInBuild?: true
  /** The variables that select production. */
  env?: Variables
  /** The database that its settings choose, in the words of a driver. */
  driver?: string | undefined
  /** Returns the variables for an SQL server whose URLs have this scheme. @param url returns the placeholder of its URL, or of a part such as `.host` */
  connect?: (scheme: string, url: (part?: string) => string, kind: DatabaseKind) => Variables
  /** Returns the variables that put SQLite in the first of `volumes`. */
  sqlite?: (directory: string) => Variables
  migration?: string | undefined
  migratesAtStart?: boolean
  /** The command that runs background jobs. */
  worker?: string | undefined
  /** What the user has to check, as sentences without final full stops. */
  warnings?: string[]
}

interface App {
  folder: string
  hasAll: (...paths: string[]) => boolean
  uses: (dependency: string) => boolean
}

/** @returns false for an app of another framework */
type Description = (app: App) => Framework | false

export const RAILS_ENV = { RAILS_ENV: 'production', RAILS_LOG_TO_STDOUT: '1', RAILS_SERVE_STATIC_FILES: '1' }

const rails: Description = ({ folder, hasAll, uses }) => {
  if (!hasAll('config.ru', 'config/application.rb')) return false
  const databases = text(folder, 'config/database.yml').replaceAll(/^[ \t]*#.*/gm, '')
  const production = /^production:.*\n((?:[ \t].*\n?|\n)*)/m.exec(databases)?.[1] ?? ''
  const driver = /adapter: *(\w+)/.exec(`${production}\n${databases}`)?.[1]
  const STORAGE = /^[^#\n]*\bstorage["'/]/m
  const stores = driver === 'sqlite3' || STORAGE.test(`${text(folder, 'config/storage.yml')}\n${databases}`)
  const others = ['cache', 'queue', 'cable'].filter((name) => production.includes(`  ${name}:`))
  const urls = (of: (suffix: string) => string): Variables => ({
    DATABASE_URL: of(''),
    ...Object.fromEntries(others.map((name) => [`${name.toUpperCase()}_DATABASE_URL`, of(`_${name}`)])),
  })
  return {
    name: 'Rails',
    scratch: ['tmp', 'tmp/pids', 'tmp/sockets', 'log'],
    ...(stores && { volumes: { storage: 'storage' } }),
    key: { variable: 'SECRET_KEY_BASE' },
    env: {
      ...RAILS_ENV,
      ...(uses('solid_queue') &&
        text(folder, 'config/puma.rb').includes('SOLID_QUEUE_IN_PUMA') && { SOLID_QUEUE_IN_PUMA: '1' }),
    },
    driver,
    connect: (scheme, url) =>
      urls(
        (suffix) =>
          (driver === undefined || driver === scheme
            ? url()
            : urlWithScheme({ sqlite3: scheme }[driver] ?? driver, url)) + suffix,
      ),
    sqlite: (directory) =>
      STORAGE.test(production) ? {} : urls((suffix) => `sqlite3:${directory}/production${suffix}.sqlite3`),
    migration: 'ruby bin/rails db:prepare',
    worker: uses('sidekiq') ? 'bundle exec sidekiq' : undefined,
    warnings: [
      ...(hasAll('config/credentials.yml.enc')
        ? ['if the app reads its credentials, give it config/master.key as the secret RAILS_MASTER_KEY']
        : []),
      ...(/mysql|trilogy/.test(driver ?? '')
        ? others.map((name) => `create the database app_${name} with p2p db shell --admin, and grant it to the app`)
        : []),
    ],
  }
}

const laravel: Description = ({ folder, hasAll, uses }) => {
  if (!hasAll('artisan', 'bootstrap/app.php')) return false
  const driver =
    /^DB_CONNECTION=(\w+)/m.exec(text(folder, '.env.example')) ??
    /'DB_CONNECTION', *'(\w+)'/.exec(text(folder, 'config/database.php'))
  return {
    name: 'Laravel',
    scratch: [
      'bootstrap/cache',
      ...['cache', 'sessions', 'views'].map((name) => `storage/framework/${name}`),
      'storage/logs',
    ],
    volumes: { storage: 'storage/app' },
    key: { variable: 'APP_KEY', length: 32 },
    env: { LOG_CHANNEL: 'stderr' },
    driver: ['ext-pdo_pgsql', 'ext-pgsql', 'ext-pdo_mysql'].find(uses) ?? driver?.[1],
    // The variable for a URL depends on Laravel's version, and these do not.
    connect: (scheme, url) => ({
      DB_CONNECTION: { postgresql: 'pgsql' }[scheme] ?? scheme,
      DB_HOST: url('.host'),
      DB_PORT: url('.port'),
      DB_DATABASE: url('.name'),
      DB_USERNAME: url('.user'),
      DB_PASSWORD: url('.password'),
    }),
    sqlite: (directory) => ({ DB_CONNECTION: 'sqlite', DB_DATABASE: `${directory}/database.sqlite` }),
    migration: 'php artisan migrate --force',
    worker: uses('laravel/horizon') ? 'php artisan horizon' : hasAll('app/Jobs') ? 'php artisan queue:work' : undefined,
  }
}

const symfony: Description = ({ folder, hasAll, uses }) =>
  hasAll('bin/console', 'config/bundles.php') && {
    name: 'Symfony',
    scratch: ['var/cache', 'var/log'],
    key: { variable: 'APP_SECRET' },
    env: { APP_ENV: 'prod' },
    warnings: uses('symfony/asset-mapper')
      ? ['on nodes without Docker, the assets need "php bin/console asset-map:compile" in the build']
      : [],
    driver: /^DATABASE_URL="?(\w+)/m.exec(text(folder, '.env'))?.[1],
    // Without a version, Doctrine connects during the build in order to ask for it.
    connect: (scheme, url) => ({
      DATABASE_URL: `${url()}?serverVersion=${{ postgresql: '16', mysql: '8.0.32' }[scheme]}`,
    }),
    migration: uses('doctrine/doctrine-migrations-bundle')
      ? 'php bin/console doctrine:migrations:migrate --no-interaction --allow-no-migration'
      : undefined,
  }

const django: Description = ({ folder, hasAll, uses }) => {
  if (!hasAll('manage.py') || uses('flask')) return false
  const { project, source } = djangoSettings(folder)
  const variable = /^SECRET_KEY\s*=\s*[\w.]+[([]\s*["'](\w+)/m.exec(source)?.[1]
  const problems: [isProblem: boolean, text: string][] = [
    [
      /^SECRET_KEY\s*=\s*["']/m.test(source),
      'SECRET_KEY is in the repository. Make the settings read it from a variable, and add that to "secrets"',
    ],
    [
      /^DEBUG\s*=.*(True|not in|!=)/m.test(source),
      'the settings may leave DEBUG on, which shows their values to visitors. Turn it off',
    ],
    [
      /^\s*ALLOWED_HOSTS\b/m.test(source) && !/^ALLOWED_HOSTS.*["']\*["']/m.test(source),
      'ALLOWED_HOSTS must include your host',
    ],
    [
      /ssl_require\s*=\s*True/.test(source),
      "remove ssl_require from the settings. The nodes encrypt the database's connection themselves",
    ],
    [/^MEDIA_ROOT\b/m.test(source), 'uploads need a volume at MEDIA_ROOT, such as "volumes: [media:media]"'],
    [
      source.includes('contrib.staticfiles') && !uses('whitenoise'),
      'nothing serves the static files. Add WhiteNoise, or deploy STATIC_ROOT as a site at HOST/static',
    ],
  ]
  const hasServer = source.includes('ssl_require') || dependencyNames(folder).some((name) => /psycopg|mysql/.test(name))
  return {
    name: 'Django',
    loadsInBuild: true,
    ...(variable !== undefined && { key: { variable } }),
    driver: !hasServer && source.includes('backends.sqlite3') ? 'sqlite' : undefined,
    migration: 'python3 manage.py migrate --noinput',
    worker: hasAll(`${project}/celery.py`) ? `python3 -m celery -A ${project} worker` : undefined,
    warnings: problems.flatMap(([isProblem, warning]) => (isProblem ? warning : [])),
  }
}

const adonis: Description = ({ hasAll, uses }) =>
  hasAll('adonisrc.ts') && {
    name: 'AdonisJS',
    key: { variable: 'APP_KEY' },
    env: { LOG_LEVEL: 'info', SESSION_DRIVER: 'cookie' },
    ...((uses('better-sqlite3') || uses('sqlite3')) && { volumes: { data: 'build/tmp' }, sqlite: () => ({}) }),
    migration: uses('@adonisjs/lucid') ? 'node build/ace.js migration:run --force' : undefined,
  }

const next: Description = ({ folder, hasAll, uses }) => {
  if (!uses('next') && !hasAll('.next/BUILD_ID') && !hasAll('.next/standalone')) return false
  const config = ['js', 'mjs', 'ts'].map((end) => text(folder, `next.config.${end}`)).join('\n')
  const output = /^[^/\n]*\bdistDir['"]?:\s*['"](?:\.\/)?(\.?\w[\w-]*)['"]/m.exec(config)?.[1] ?? '.next'
  const place = standalonePlace(folder)
  return {
    name: 'Next.js',
    loadsInBuild: true,
    scratch: [`${output}/cache`, ...(place === undefined ? [] : [`${place}/.next/cache`])],
  }
}

const nodeRed: Description = ({ folder, uses }) =>
  uses('node-red') &&
  !/\s(-u|--userDir)\b/.test(`${readPackageJson(folder).scripts?.['start']} ${text(folder, 'Procfile')}`) && {
    name: 'Node-RED',
    volumes: { home: HOME_PATH },
  }

const wordPress: Description = ({ hasAll }) =>
  (hasAll('wp-includes') || hasAll('wp-content', 'wp-config.php')) && {
    name: 'WordPress',
    volumes: { uploads: 'wp-content/uploads' },
  }

const dokuWiki: Description = ({ hasAll }) =>
  hasAll('doku.php', 'data') && { name: 'DokuWiki', volumes: { data: 'data', conf: 'conf' } }

const svelteKit: Description = ({ uses }) => uses('@sveltejs/kit') && { name: 'SvelteKit', loadsInBuild: true }

const tanStack: Description = ({ folder, uses }) =>
  (uses('@tanstack/react-start') || uses('@tanstack/solid-start')) && {
    name: 'TanStack Start',
    warnings: /"start"|nitro/.test(text(folder, 'package.json'))
      ? []
      : ["its build has no server. Add Nitro's plugin for Vite, or a start script"],
  }

const rack: Description = ({ hasAll }) => hasAll('config.ru') && { name: 'Rack', env: { RACK_ENV: 'production' } }

const spring: Description = ({ folder, uses }) => {
  const dependencies = dependencyNames(folder)
  if (!dependencies.some((name) => name.startsWith('spring-boot'))) return false
  const settings = ['properties', 'yml', 'yaml']
    .map((end) => text(folder, `src/main/resources/application.${end}`))
    .join('\n')
  const profiles = names(folder, 'src/main/resources').flatMap(
    (name) => /^application-(?!test|dev|local)([\w-]+)\./.exec(name)?.[1] ?? [],
  )
  const driver = /^[^#\n]*jdbc:(\w+)/m.exec(settings)?.[1]
  const profile =
    driver === undefined || driver === 'h2'
      ? ['postgres', 'postgresql', 'mysql'].find((name) => profiles.includes(name))
      : undefined
  return {
    name: 'Spring Boot',
    env: { SERVER_FORWARD_HEADERS_STRATEGY: 'framework', ...(profile && { SPRING_PROFILES_ACTIVE: profile }) },
    driver: profile ?? driver,
    connect: jdbcVariables('SPRING_DATASOURCE_', 'URL'),
    migratesAtStart:
      dependencies.some((name) => /flyway|liquibase/.test(name)) || /ddl-auto[ =:]+update/.test(settings),
    warnings: [
      ...(profiles.length > 0 && !profile
        ? [`if the app needs one of its profiles (${profiles.join(', ')}), set SPRING_PROFILES_ACTIVE`]
        : []),
      ...(/^[^#\n]*ddl-auto[ =:]+create/m.test(settings)
        ? ['"ddl-auto" in the settings empties the database at every start. Change it']
        : []),
      ...(uses('spring-boot-starter-data-redis')
        ? ['add a service with "database: redis:8", and pass its URL as SPRING_DATA_REDIS_URL']
        : []),
    ],
  }
}

const quarkus: Description = ({ folder, uses }) =>
  dependencyNames(folder).some((name) => name.startsWith('quarkus-')) && {
    name: 'Quarkus',
    connect: jdbcVariables('QUARKUS_DATASOURCE_', 'JDBC_URL'),
    ...(uses('quarkus-flyway') && { env: { QUARKUS_FLYWAY_MIGRATE_AT_START: 'true' }, migratesAtStart: true }),
  }

function jdbcVariables(prefix: string, name: string): NonNullable<Framework['connect']> {
  return (_scheme, url, kind) => ({
    [prefix + name]: jdbcUrl(kind, url),
    [`${prefix}USERNAME`]: url('.user'),
    [`${prefix}PASSWORD`]: url('.password'),
  })
}

const JDBC_NAMES: Partial<Record<DatabaseKind, string>> = { postgres: 'postgresql' }

export function jdbcUrl(kind: DatabaseKind, url: (part: string) => string): string {
  return `jdbc:${JDBC_NAMES[kind] ?? kind}://${url('.host')}:${url('.port')}/${url('.name')}`
}

const cakePhp: Description = ({ folder, uses }) =>
  uses('cakephp/cakephp') && {
    name: 'CakePHP',
    key: { variable: 'SECURITY_SALT' },
    env: { DEBUG: 'false' },
    driver: /'driver' => (\w+)::class/.exec(text(folder, 'config/app.php'))?.[1]?.toLowerCase(),
    migration: uses('cakephp/migrations') ? 'php bin/cake.php migrations migrate' : undefined,
  }

const gin: Description = ({ uses }) => uses('github.com/gin-gonic/gin') && { name: 'Gin', env: { GIN_MODE: 'release' } }

const FRAMEWORKS = [
  wordPress,
  dokuWiki,
  rails,
  laravel,
  symfony,
  nodeRed,
  next,
  adonis,
  django,
  svelteKit,
  tanStack,
  rack,
  spring,
  quarkus,
  gin,
  cakePhp,
]

/** @param folder an absolute path */
export function frameworkOf(folder: string): Framework | undefined {
  const dependencies = dependencyNames(folder)
  const app: App = {
    folder,
    hasAll: (...paths) => paths.every((path) => has(folder, path)),
    uses: (name) => dependencies.includes(name),
  }
  return FRAMEWORKS.values()
    .map((describe) => describe(app))
    .find((found) => found !== false)
}

/** Generated passwords need no percent-encoding. */
export function urlWithScheme(scheme: string, url: (part: string) => string): string {
  return `${scheme}://${url('.user')}:${url('.password')}@${url('.host')}:${url('.port')}/${url('.name')}`
}
