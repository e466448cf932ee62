import { posix } from 'node:path'
import { dependencyNames } from './dependencies.ts'
import type { Framework } from './framework.ts'
import { has, text } from './project.ts'
import { djangoRoot, settingsModule } from './python-apps.ts'

/** Describes a Django project by reading its settings for production. */
export function describeDjango(folder: string): Framework | false {
  const root = djangoRoot(folder)
  const dependencies = dependencyNames(folder)
  if (root === undefined || dependencies.includes('flask')) return false
  const manage = `python3 ${posix.join(root, 'manage.py')}`
  const { project, production, source } = settingsOf(posix.join(folder, root))
  const valueOf = (setting: string): string =>
    [...source.matchAll(new RegExp(String.raw`^[ \t]*${setting}\b[^=\n]*= *(.*(?:[([]\n.*)?)`, 'gm'))].at(-1)?.[1] ?? ''
  const variableOf = (setting: string): string | undefined =>
    new RegExp(String.raw`^[ \t]*${setting}\b[^=\n]*=.*?(?:env|config)[\w.]*[([]\s*["']([A-Z]\w*)`, 'mi').exec(
      source,
    )?.[1]
  const appended = (setting: string): string | undefined => {
    const name = new RegExp(String.raw`\b${setting}\.append\((\w+)\)`).exec(source)?.[1]
    return name && variableOf(name)
  }
  const [key, hosts, origins] = ['SECRET_KEY', 'ALLOWED_HOSTS', 'CSRF_TRUSTED_ORIGINS'].map(
    (setting) =>
      variableOf(setting) ??
      appended(setting) ??
      new RegExp(String.raw`env[\w.]*[([]["'](\w*${setting})["']`).exec(source)?.[1],
  )
  const collect = `${manage} collectstatic --noinput`
  const debug = valueOf('DEBUG')
  const withoutDebug = debugSwitch(debug)
  const media = /(?:BASE_DIR|ROOT|_DIR)\W{1,12}["']([\w-]+(?:\/[\w-]+)*)\/?["']\)*$/.exec(valueOf('MEDIA_ROOT'))?.[1]
  const hasMedia = media !== undefined && /BASE_DIR/.test(valueOf('MEDIA_ROOT'))
  const hasDriver = dependencies.some((name) => /psycopg|mysql/.test(name))
  const problems: [isProblem: boolean, text: string][] = [
    [
      key === undefined && /^["']/.test(valueOf('SECRET_KEY')),
      'SECRET_KEY is in the repository. Make the settings read it from a variable, and add that to "secrets"',
    ],
    [
      !withoutDebug && /True|not in|!=/.test(debug),
      'the settings may leave DEBUG on, which shows their values to visitors. Turn it off',
    ],
    [
      hosts === undefined && valueOf('ALLOWED_HOSTS') !== '' && !/^ALLOWED_HOSTS.*["']\*["']/m.test(source),
      'ALLOWED_HOSTS must include your host',
    ],
    [
      valueOf('MEDIA_ROOT') !== '' && !hasMedia,
      'uploads need a volume at MEDIA_ROOT, such as "volumes: [media:media]"',
    ],
    [
      source.includes('contrib.staticfiles') &&
        !dependencies.some((name) => /^(whitenoise|django-(storages|heroku|on-heroku))$/.test(name)),
      'nothing serves the static files. Add WhiteNoise, or deploy STATIC_ROOT as a site at HOST/static',
    ],
    [
      !hasDriver && /ssl_require|backends\.postg/.test(source),
      'the requirements have no driver for PostgreSQL. Add psycopg[binary], and run p2p init again',
    ],
    [
      dependencies.includes('channels') && !has(folder, 'Procfile'),
      'gunicorn serves no WebSockets. Set "command" to daphne or uvicorn with the ASGI application',
    ],
  ]
  const engines = new Set(Array.from(source.matchAll(/backends\.(sqlite|postg|mysql)/g), ([, name]) => name))
  const readsUrl = /dj_database_url|DATABASE_URL|\.(dj_)?db(_url)?\(|django_(on_)?heroku/.test(source)
  const hasServer = source.includes('ssl_require') || hasDriver
  const isSqlite = engines.has('sqlite') ? !hasServer || (engines.size === 1 && !readsUrl) : readsUrl && !hasServer
  const celery = ['celery', 'celery_app'].find((name) => has(folder, `${root}/${project}/${name}.py`))
  const celeryCall = `python3 -m celery ${root === '.' ? '' : `--workdir ${root} `}-A ${project}${celery === 'celery' ? '' : `.${celery}`}`
  return {
    name: 'Django',
    loadsInBuild: true,
    sharesSessions: true,
    ...(key !== undefined && { key: { variable: key } }),
    env: { ...(production !== undefined && { DJANGO_SETTINGS_MODULE: production }), ...withoutDebug },
    atHost: (host) => ({
      ...(hosts !== undefined && { [hosts]: host }),
      ...(origins !== undefined && { [origins]: `https://${host}` }),
    }),
    ...(hasMedia && { volumes: { media: posix.join(root, media) } }),
    driver: isSqlite ? 'sqlite' : undefined,
    build:
      valueOf('COMPRESS_OFFLINE') === 'True'
        ? `${collect} && ${manage} compress --force && ${collect}`
        : root !== '.' && valueOf('STATIC_ROOT') !== ''
          ? collect
          : undefined,
    migration: `${manage} migrate --noinput`,
    worker: celery && `${celeryCall} worker`,
    scheduler: celery && /BEAT_SCHEDULE|django_celery_beat/.test(source) ? `${celeryCall} beat` : undefined,
    warnings: problems.flatMap(([isProblem, warning]) => (isProblem ? warning : [])),
  }
}

/** Returns the project's package, its module for production if manage.py names another, and the text of those settings and of their base. */
function settingsOf(root: string): { project: string; production: string | undefined; source: string } {
  const named = settingsModule(root)?.split('.') ?? []
  const directory = has(root, `${named.join('/')}.py`) ? named.slice(0, -1) : named
  const other = ['production', 'prod'].find((name) => has(root, `${directory.join('/')}/${name}.py`))
  // A package's __init__.py may choose the settings itself.
  const isChosen = directory === named && /import/.test(text(root, `${named.join('/')}/__init__.py`))
  const parts = other === undefined || isChosen ? named : [...directory, other]
  const bases = ['base', 'common', 'defaults', 'settings'].map((name) => [...directory, name])
  const files = new Set([...bases, [...named, '__init__'], parts].map((each) => `${each.join('/')}.py`))
  return {
    project: named[0] ?? '',
    production: parts.join('.') === named.join('.') ? undefined : parts.join('.'),
    source: Array.from(files, (file) => text(root, file))
      .join('\n')
      .replaceAll(/^[ \t]*#.*| {2}# .*/gm, ''),
  }
}

/** Returns the variable that turns off a DEBUG which is on by default. Python takes any other text than the empty one for true. */
function debugSwitch(expression: string): Record<string, string> | undefined {
  const [, absent] = /^["'](\w+)["'] not in os\.environ/.exec(expression) ?? []
  if (absent !== undefined) return { [absent]: 'true' }
  const [, name] = /(?:env|config)[\w.]*[([]\s*["']([A-Z]\w*)/i.exec(expression) ?? []
  if (name === undefined) return undefined
  const [, unequal] = /!= *["'](\w+)["']/.exec(expression) ?? []
  if (unequal !== undefined) return { [name]: unequal }
  if (!/DEBUG/.test(name)) return undefined
  return {
    [name]: /\bint\(/.test(expression) ? '0' : /==| in |\.bool\(|cast=|tobool|_bool/.test(expression) ? 'False' : '',
  }
}
