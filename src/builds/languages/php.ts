import { posix } from 'node:path'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import { hasBuildScript } from '../tool/buildable.ts'
import { dependencyNames } from '../detect/dependencies.ts'
import { PRIVATE_PATHS, UPLOAD_LIMITS } from '../detect/php-site.ts'
import { procfileOf } from '../detect/procfile.ts'
import { lockedPhpNeeds } from '../detect/runtime-pins.ts'
import { settingOf } from '../detect/settings-files.ts'
import { pathIn } from '../packing/reserved-files.ts'
import { writeLines } from './instructions.ts'
import { documentRoot } from './start-line.ts'
import { PACKAGE_CACHE, type Template, type TemplateApp } from './template.ts'

const BUILT_IN =
  'ctype curl date dom fileinfo filter hash iconv json libxml mbstring mysqlnd opcache openssl pcre pdo pdo_sqlite phar posix random readline reflection session simplexml sodium spl sqlite3 standard tokenizer xml xmlreader xmlwriter zend-opcache zlib'.split(
    ' ',
  )
/** The extensions in PHP's source. All others come from PECL. */
const BUNDLED =
  'bcmath bz2 calendar dba exif ffi ftp gd gettext gmp intl ldap mysqli odbc pcntl pdo_mysql pdo_odbc pdo_pgsql pgsql shmop snmp soap sockets sysvmsg sysvsem sysvshm tidy xsl zip'.split(
    ' ',
  )
/** The Debian packages that an extension needs. */
const LIBRARIES = new Map(
  Object.entries({
    amqp: 'librabbitmq-dev',
    bz2: 'libbz2-dev',
    ffi: 'libffi-dev',
    gd: 'libfreetype-dev libjpeg-dev libpng-dev libwebp-dev',
    gmp: 'libgmp-dev',
    imagick: 'libmagickwand-dev',
    intl: 'libicu-dev',
    ldap: 'libldap2-dev',
    memcached: 'libmemcached-dev libssl-dev zlib1g-dev',
    mongodb: 'libssl-dev',
    odbc: 'unixodbc-dev',
    pdo_odbc: 'unixodbc-dev',
    pdo_pgsql: 'libpq-dev',
    pgsql: 'libpq-dev',
    snmp: 'libsnmp-dev',
    soap: 'libxml2-dev',
    tidy: 'libtidy-dev',
    xsl: 'libxslt1-dev',
    yaml: 'libyaml-dev',
    zip: 'libzip-dev',
  }),
)
/** The commands that an extension needs before it is compiled. */
const CONFIGURE = new Map(
  Object.entries({
    gd: 'docker-php-ext-configure gd --with-freetype --with-jpeg --with-webp',
    // On its own, this extension would turn on the drivers of all vendors.
    odbc: `docker-php-source extract && cd /usr/src/php/ext/odbc && phpize && sed -i 's/test "$PHP_[A-Z0-9_]*" = "no" && PHP_.*=yes/:/' configure && ./configure --with-unixODBC=shared,/usr`,
    pdo_odbc: 'docker-php-ext-configure pdo_odbc --with-pdo-odbc=unixODBC,/usr',
  }),
)

/** These are private too if the whole folder is the document root. */
const besideSource = (directory: string): string =>
  String.raw`^${directory.replaceAll('+', '[+]')}/vendor/.*\.php$|/(config|parameters|settings|secrets|database|db)[^/]*\.json$`

export const php: Template = (app) => {
  const extensions = extensionsOf(app)
  if (extensions.includes('imap') && !app.settings.packages?.some((name) => name.startsWith('libc-client')))
    throw unbuildableError(
      'ext-imap',
      'needs a library that Debian 13 no longer has. Use a package that does without it, or add a Dockerfile based on php:VERSION-apache-bookworm',
    )
  const { bundled = [], pecl = [] } = Object.groupBy(extensions, (name) =>
    BUNDLED.includes(name) ? 'bundled' : 'pecl',
  )
  const hasComposer = app.has('composer.json')
  const dependencies = dependencyNames(app.folder)
  const build: [isNeeded: boolean, command: string][] = [
    // Laravel Mix has no script "build".
    [app.has('webpack.mix.js') && !hasBuildScript(app.folder), 'npm run --if-present production'],
    [
      app.has('artisan'),
      'mkdir -p storage/app/public && { test -e public/storage || ln -sf ../storage/app/public public/storage; }',
    ],
    [dependencies.includes('symfonycasts/sass-bundle'), 'php bin/console sass:build'],
    [dependencies.includes('symfonycasts/tailwind-bundle'), 'php bin/console tailwind:build --minify'],
    [dependencies.includes('symfony/asset-mapper'), 'php bin/console asset-map:compile'],
  ]
  // Symfony reads its variables from $_ENV.
  const settings = Object.entries({
    ...UPLOAD_LIMITS,
    variables_order: 'EGPCS',
    memory_limit: '256M',
    expose_php: 'Off',
  })
  app.notes.push(`Adding the PHP extensions ${extensions.join(', ')}. For another, require ext-NAME in composer.json`)
  if (app.settings.command === undefined && settingOf(app.folder, 'composer.json', 'scripts.compile'))
    app.notes.push(
      'The script "compile" does not run. Put any of its steps that the app needs in "build.command" or "release"',
    )
  if (/heroku-php-\w+.* -[CcFi] /.test(procfileOf(app.folder).get('web') ?? ''))
    app.notes.push("Warning: the server's settings that the Procfile names are not used. Move them to .htaccess")
  return [
    `FROM php:${app.version('php')}-apache`,
    ...app.packages([
      ...(hasComposer ? ['git', 'unzip'] : []),
      ...extensions.flatMap((name) => LIBRARIES.get(name)?.split(' ') ?? []),
    ]),
    ...bundled.flatMap((name) => (CONFIGURE.has(name) ? `RUN ${CONFIGURE.get(name)}` : [])),
    `RUN docker-php-ext-install -j"$(nproc)" ${bundled.join(' ')}`,
    ...pecl.map((name) => app.download(`yes '' | pecl install ${name} && docker-php-ext-enable ${name}`)),
    'RUN cp "$PHP_INI_DIR/php.ini-production" "$PHP_INI_DIR/php.ini"',
    writeLines(
      '"$PHP_INI_DIR/conf.d/app.ini"',
      settings.map((pair) => pair.join('=')),
    ),
    writeLines('/etc/apache2/sites-available/000-default.conf', apacheSite(app)),
    "RUN echo 'Listen ${PORT}' >/etc/apache2/ports.conf && rm /etc/apache2/mods-enabled/alias.conf && a2enmod expires headers remoteip rewrite",
    '# The image would send SIGWINCH, which only Apache understands.',
    'STOPSIGNAL SIGTERM',
    ...(hasComposer
      ? ['COPY --from=composer:2 /usr/bin/composer /usr/local/bin/', `ENV COMPOSER_CACHE_DIR=${PACKAGE_CACHE}/composer`]
      : []),
    ...app.node(),
    ...app.user(),
    ...(app.has('config/bundles.php') ? ['ENV APP_ENV=prod'] : []),
    ...app.steps({
      install: hasComposer ? ['composer install --no-dev --no-interaction --optimize-autoloader'] : [],
      build: build.flatMap(([isNeeded, command]) => (isNeeded ? command : [])),
    }),
  ]
}

/** Few apps declare their database's driver, which a variable chooses. Without a lock file, the needs of its packages are unknown. */
function extensionsOf(app: TemplateApp): string[] {
  const dependencies = dependencyNames(app.folder)
  const declared = [...dependencies, ...lockedPhpNeeds(app.folder).map(([name]) => name.toLowerCase())]
  const usesRedis =
    app.settings.variables.some((name) => name.startsWith('REDIS_')) && !declared.includes('predis/predis')
  const all = [
    ...declared.flatMap((name) => /^ext-([a-z][\w-]*)$/.exec(name)?.[1] ?? []),
    'mysqli',
    'pdo_mysql',
    'pdo_pgsql',
    ...(app.has('composer.lock') ? [] : ['exif', 'gd', 'intl', 'pgsql', 'zip']),
    ...(declared.includes('intervention/image') ? ['gd'] : []),
    // Without it, a queue's worker can neither time out nor finish its job when it is stopped.
    ...(app.has('app/Jobs') ? ['pcntl'] : []),
    ...(usesRedis ? ['redis'] : []),
  ]
  return [...new Set(all)].filter((name) => !BUILT_IN.includes(name)).sort()
}

/** Returns a pattern for each reserved path below the document root, such as the script of a cron job. */
function reservedPatterns(app: TemplateApp, served: string): string[] {
  const isPrivate = (path: string): boolean => PRIVATE_PATHS.some((pattern) => new RegExp(pattern, 'i').test(path))
  const paths = new Set(app.settings.reserved?.map(({ path }) => pathIn(app.folder, path)))
  const hidden = [...paths]
    .filter((path) => !path.startsWith('../') && app.has(path))
    .map((path) => posix.join(app.directory, path))
    .filter((path) => path.startsWith(posix.join(served, '/')) && !isPrivate(path))
    .sort()
  if (hidden.length > 0) app.notes.push(`Not served, because the deploy uses them otherwise: ${hidden.join(', ')}`)
  // Hex escapes mean nothing to the shell or to Apache's configuration.
  const escaped = (text: string): string => Buffer.from(text).toString('hex').replaceAll(/../g, '\\x$&')
  return hidden.map((path) => `^${path.replaceAll(/[^\w/]+/g, escaped)}(/|$)`)
}

function apacheSite(app: TemplateApp): string[] {
  const root = documentRoot(app.folder, app.settings.start) ?? 'public'
  const path = posix.join(app.directory, root)
  return [
    'ServerName localhost',
    `DocumentRoot ${path}`,
    '# Requests come from a gateway, which replaces these headers.',
    'RemoteIPHeader X-Forwarded-For',
    '# Otherwise a private address in that header would be ignored.',
    'RemoteIPInternalProxy 0.0.0.0/1 128.0.0.0/1 ::/1 8000::/1',
    'SetEnvIf X-Forwarded-Proto ^https$ HTTPS=on',
    '# Each open connection would occupy a process.',
    'KeepAlive Off',
    'AllowEncodedSlashes NoDecode',
    `<Directory ${path}>`,
    '  Options FollowSymLinks',
    '  AllowOverride All',
    '  Require all granted',
    '  CGIPassAuth On',
    '  FallbackResource /index.php',
    '</Directory>',
    ...[
      ...PRIVATE_PATHS,
      ...(root === '.' ? [besideSource(app.directory)] : []),
      ...reservedPatterns(app, path),
    ].flatMap((pattern) => [
      `<If "-f %{REQUEST_FILENAME} && %{REQUEST_FILENAME} =~ m#${pattern}#i">`,
      '  Require all denied',
      '</If>',
    ]),
  ]
}
