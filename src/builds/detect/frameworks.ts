/* What each framework needs, however it is started or packaged. See docs/adr/0056-frameworks.md. */
import { HOME_PATH } from '../../service/index.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { dependencyNames } from './dependencies.ts'
import { describeDjango } from './django.ts'
import type { Framework, FrameworkVariables } from './framework.ts'
import { javaFramework } from './java-frameworks.ts'
import { standalonePlace } from './node-apps.ts'
import { has, names, text } from './project.ts'

interface App {
  folder: string
  hasAll: (...paths: string[]) => boolean
  uses: (dependency: string) => boolean
}

/** @returns false for an app of another framework */
type Description = (app: App) => Framework | false

export const RAILS_ENV = { RAILS_ENV: 'production', RAILS_LOG_TO_STDOUT: '1', RAILS_SERVE_STATIC_FILES: '1' }

const RAILS_WORKERS = Object.entries({
  sidekiq: 'bundle exec sidekiq',
  good_job: 'bundle exec good_job start',
  delayed_job_active_record: 'bundle exec rake jobs:work',
  resque: 'env QUEUE="*" bundle exec rake environment resque:work',
  solid_queue: 'bundle exec rake solid_queue:start',
})

const rails: Description = ({ folder, hasAll, uses }) => {
  if (!hasAll('config.ru', 'config/application.rb')) return false
  const databases = text(folder, 'config/database.yml').replaceAll(/^[ \t]*#.*/gm, '')
  const production = /^production:.*\n((?:[ \t].*\n?|\n)*)/m.exec(databases)?.[1] ?? ''
  const driver = /adapter: *(\w+)/.exec(`${production}\n${databases}`)?.[1]
  const STORAGE = /^[^#\n]*\bstorage["'/]/m
  const stores = driver === 'sqlite3' || STORAGE.test(`${text(folder, 'config/storage.yml')}\n${databases}`)
  const others = [...production.matchAll(/^ {2}(\w+):.*((?:\n {4}.*)*)/gm)].flatMap(([, name = '', keys = '']) =>
    /^(cache|queue|cable)$/.test(name) || (name !== 'primary' && keys.includes('migrations_paths')) ? name : [],
  )
  const sample = names(folder, 'config').find((name) => /^database\..*(sample|example)/.test(name))
  // A "url" in the file takes precedence over DATABASE_URL.
  const named = /^ {2}url: *<%= *ENV(?:\[|\.fetch[( ])["'](\w+)/m.exec(production)?.[1]
  const isQueueInPuma = uses('solid_queue') && text(folder, 'config/puma.rb').includes(':solid_queue')
  const settings = ['application', 'environments/production']
    .map((name) => text(folder, `config/${name}.rb`))
    .join('\n')
  const adapter = /^[^#\n]*queue_adapter *= *:(\w+)/m.exec(settings)?.[1]
  const [, worker] =
    RAILS_WORKERS.find(
      ([gem]) =>
        uses(gem) &&
        !/execution_mode.*:async/.test(settings) &&
        (gem !== 'solid_queue' || (adapter === gem && !isQueueInPuma)),
    ) ?? []
  const urls = (of: (suffix: string) => string): FrameworkVariables => ({
    [named ?? 'DATABASE_URL']: of(''),
    ...Object.fromEntries(others.map((name) => [`${name.toUpperCase()}_DATABASE_URL`, of(`_${name}`)])),
  })
  return {
    name: 'Rails',
    sharesSessions: true,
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
    worker,
    redis: 'REDIS_URL',
    optional: /^(RAILS_|BUNDLE_|SOLID_QUEUE|JOB_CONC|PUMA_|PIDFILE|RUBY$|REDIS_URL)|_DATABASE_(URL|PASSWORD)$/,
    warnings: [
      ...(hasAll('config/credentials.yml.enc') || hasAll('config/credentials/production.yml.enc')
        ? ['if the app reads its credentials, give it config/master.key as the secret RAILS_MASTER_KEY']
        : []),
      ...(databases === '' && sample !== undefined
        ? [`config/database.yml is missing. Create it from config/${sample}, commit it, and run p2p init again`]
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
    /'DB_CONNECTION', *'(\w+)'/.exec(text(folder, 'config/database.php') || text(folder, 'app/Config/database.php'))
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
    ...(text(folder, '.env.example').includes('APP_URL=') && {
      atHost: (host: string) => ({ APP_URL: `https://${host}` }),
    }),
    driver: ['ext-pdo_pgsql', 'ext-pgsql', 'ext-pdo_mysql'].find(uses) ?? driver?.[1],
    // The variable for a URL depends on Laravel's version, and these do not.
    connect: (scheme, url) => ({
      DB_CONNECTION: { postgresql: 'pgsql' }[scheme] ?? scheme,
      ...partVariables('DB_', 'DATABASE', url),
    }),
    sqlite: (directory) => ({ DB_CONNECTION: 'sqlite', DB_DATABASE: `${directory}/database.sqlite` }),
    migration: 'php artisan migrate --force',
    optional:
      /^(APP|DB|LOG|SESSION|CACHE|QUEUE|REDIS|MEMCACHED|BROADCAST|FILESYSTEM|AWS|PUSHER|(MIX|VITE)_(PUSHER|APP)|BCRYPT|PHP_CLI|POSTMARK|MAILGUN|RESEND|SLACK)_/,
    scheduler: /^\s*(Schedule::|\$schedule->)/m.test(
      ['routes/console.php', 'app/Console/Kernel.php', 'bootstrap/app.php']
        .map((file) => text(folder, file))
        .join('\n'),
    )
      ? 'php artisan schedule:work'
      : undefined,
    warnings: uses('laravel/passport')
      ? [
          'Passport needs the secrets PASSPORT_PRIVATE_KEY and PASSPORT_PUBLIC_KEY. Create them with "php artisan passport:keys"',
        ]
      : [],
    worker: uses('laravel/horizon') ? 'php artisan horizon' : hasAll('app/Jobs') ? 'php artisan queue:work' : undefined,
  }
}

const symfony: Description = ({ folder, hasAll, uses }) =>
  hasAll('bin/console', 'config/bundles.php') && {
    name: 'Symfony',
    scratch: ['var/cache', 'var/log'],
    key: { variable: 'APP_SECRET' },
    env: { APP_ENV: 'prod' },
    checks: uses('symfony/asset-mapper')
      ? ['on nodes without Docker, the assets need "php bin/console asset-map:compile" in the build']
      : [],
    worker:
      /^ +async:/m.test(text(folder, 'config/packages/messenger.yaml')) && uses('symfony/doctrine-messenger')
        ? 'php bin/console messenger:consume async'
        : undefined,
    driver: /^DATABASE_URL="?(\w+)/m.exec(text(folder, '.env'))?.[1],
    // Without a version, Doctrine connects during the build in order to ask for it.
    connect: (scheme, url) => ({
      DATABASE_URL: `${url()}?serverVersion=${{ postgresql: '16', mysql: '8.0.32' }[scheme]}`,
    }),
    migration:
      uses('doctrine/doctrine-migrations-bundle') &&
      ['migrations', 'src/Migrations'].some((path) => names(folder, path).length > 0)
        ? 'php bin/console doctrine:migrations:migrate --no-interaction --allow-no-migration'
        : undefined,
  }

const django: Description = ({ folder }) => describeDjango(folder)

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
    singleReason: 'Next.js keeps its cache in each instance, so a second one would serve stale pages',
    loadsInBuild: true,
    scratch: [`${output}/cache`, ...(place === undefined ? [] : [`${place}/.next/cache`])],
  }
}

const strapi: Description = ({ uses }) =>
  uses('@strapi/strapi') && {
    name: 'Strapi',
    key: { variable: 'APP_KEYS' },
    volumes: { uploads: 'public/uploads', data: '.tmp' },
    scratch: ['database/migrations'],
    driver: ['pg', 'mysql2', 'better-sqlite3'].find(uses),
    connect: (scheme, url) => ({
      DATABASE_CLIENT: { postgresql: 'postgres' }[scheme] ?? scheme,
      ...partVariables('DATABASE_', 'NAME', url),
    }),
    sqlite: () => ({}),
    migratesAtStart: true,
  }

const codeIgniter: Description = ({ hasAll }) =>
  hasAll('spark', 'app/Config') && {
    name: 'CodeIgniter',
    scratch: ['cache', 'logs', 'session'].map((name) => `writable/${name}`),
    volumes: { uploads: 'writable/uploads' },
    env: { CI_ENVIRONMENT: 'production' },
    atHost: (host) => ({ app_baseURL: `https://${host}/` }),
    driver: hasAll('app/Models') ? 'mysql' : undefined,
    connect: (_scheme, url) => ({
      database_default_hostname: url('.host'),
      database_default_port: url('.port'),
      database_default_database: url('.name'),
      database_default_username: url('.user'),
      database_default_password: url('.password'),
    }),
    migration: 'php spark migrate --all',
  }

const yii: Description = ({ folder, uses }) =>
  uses('yiisoft/yii2') && {
    name: 'Yii',
    scratch: ['runtime', 'web/assets'],
    warnings: [
      ...(/^defined.*'YII_DEBUG', true/m.test(text(folder, 'web/index.php'))
        ? ['web/index.php turns on debugging and the environment for development. Remove those lines']
        : []),
      'add a service with "database" if the app needs one, and make its settings read that and cookieValidationKey from variables',
    ],
  }

function partVariables(prefix: string, database: string, url: (part: string) => string): FrameworkVariables {
  const parts = { HOST: '.host', PORT: '.port', [database]: '.name', USERNAME: '.user', PASSWORD: '.password' }
  return Object.fromEntries(Object.entries(parts).map(([name, part]) => [prefix + name, url(part)]))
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

const svelteKit: Description = ({ folder, uses }) => {
  if (!uses('@sveltejs/kit')) return false
  const config = ['svelte.config.js', 'vite.config.ts', 'vite.config.js'].map((file) => text(folder, file)).join('\n')
  const isAutomatic = /from ["']@sveltejs\/adapter-auto/.test(config)
  // From version 4, adapter-auto takes this variable for a platform that runs Node.js.
  const canChoose = isAutomatic && !/adapter-auto": *"\D*[0-3]\./.test(text(folder, 'package.json'))
  return {
    name: 'SvelteKit',
    loadsInBuild: true,
    ...(canChoose && { buildEnv: { GCP_BUILDPACKS: '1' } }),
    [canChoose ? 'checks' : 'warnings']: isAutomatic
      ? [
          `${canChoose ? 'GCP_BUILDPACKS makes adapter-auto install the latest adapter for Node.js in each build' : 'adapter-auto builds no server'}. Replace it with @sveltejs/adapter-node`,
        ]
      : [],
  }
}

const tanStack: Description = ({ folder, uses }) =>
  (uses('@tanstack/react-start') || uses('@tanstack/solid-start')) && {
    name: 'TanStack Start',
    startProblem: /"start"|nitro/.test(text(folder, 'package.json'))
      ? undefined
      : "its build has no server. Add Nitro's plugin for Vite, or a start script",
  }

const rack: Description = ({ hasAll }) => hasAll('config.ru') && { name: 'Rack', env: { RACK_ENV: 'production' } }

const cakePhp: Description = ({ folder, uses }) =>
  uses('cakephp/cakephp') && {
    name: 'CakePHP',
    key: { variable: 'SECURITY_SALT' },
    env: { DEBUG: 'false' },
    ...(text(folder, 'config/app.php').includes('APP_FULL_BASE_URL') && {
      atHost: (host: string) => ({ APP_FULL_BASE_URL: `https://${host}` }),
    }),
    driver: /'driver' => (\w+)::class/.exec(text(folder, 'config/app.php'))?.[1]?.toLowerCase(),
    migration: uses('cakephp/migrations') ? 'php bin/cake.php migrations migrate' : undefined,
  }

const pocketBase: Description = ({ uses }) =>
  uses('github.com/pocketbase/pocketbase') && { name: 'PocketBase', migratesAtStart: true }

const gin: Description = ({ uses }) => uses('github.com/gin-gonic/gin') && { name: 'Gin', env: { GIN_MODE: 'release' } }

const phoenix: Description = ({ hasAll, uses }) =>
  hasAll('mix.exs') &&
  uses('phoenix') && {
    name: 'Phoenix',
    key: { variable: 'SECRET_KEY_BASE', length: 64 },
    env: { PHX_SERVER: 'true' },
    atHost: (host) => ({ PHX_HOST: host }),
    migration: hasAll('rel/overlays/bin/migrate') ? 'bin/migrate' : undefined,
    singleReason: 'Phoenix broadcasts only within an Erlang cluster',
  }

const astro: Description = ({ folder, uses }) =>
  uses('@astrojs/node') && {
    name: 'Astro',
    warnings: ['mjs', 'js', 'ts'].some((end) => /allowedDomains|checkOrigin/.test(text(folder, `astro.config.${end}`)))
      ? []
      : ['Astro rejects form submissions unless security.allowedDomains in its configuration includes your host'],
  }

const FRAMEWORKS = [
  phoenix,
  wordPress,
  dokuWiki,
  rails,
  laravel,
  symfony,
  codeIgniter,
  yii,
  nodeRed,
  strapi,
  next,
  adonis,
  django,
  svelteKit,
  tanStack,
  rack,
  javaFramework,
  pocketBase,
  gin,
  cakePhp,
  astro,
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

/** Frameworks that need no description, because the general rules cover them, by package. */
const PLAIN_FRAMEWORKS = Object.entries({
  nuxt: 'Nuxt',
  astro: 'Astro',
  '@nestjs/core': 'NestJS',
  '@react-router/node': 'React Router',
  '@remix-run/node': 'Remix',
  express: 'Express',
  fastify: 'Fastify',
  koa: 'Koa',
  hono: 'Hono',
  'socket.io': 'Socket.IO',
  fastapi: 'FastAPI',
  flask: 'Flask',
  streamlit: 'Streamlit',
  'github.com/labstack/echo/v4': 'Echo',
  'github.com/go-chi/chi/v5': 'chi',
  'github.com/gofiber/fiber/v2': 'Fiber',
})

/** Returns undefined if no rule knows the app's framework. */
export function frameworkName(folder: string): string | undefined {
  const dependencies = dependencyNames(folder)
  return frameworkOf(folder)?.name ?? PLAIN_FRAMEWORKS.find(([name]) => dependencies.includes(name))?.[1]
}

/** Generated passwords need no percent-encoding. */
export function urlWithScheme(scheme: string, url: (part: string) => string): string {
  return `${scheme}://${url('.user')}:${url('.password')}@${url('.host')}:${url('.port')}/${url('.name')}`
}
