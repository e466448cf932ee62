import { posix } from 'node:path'
import { dependencyNames } from './dependencies.ts'
import { DjangoSettings } from './django-settings.ts'
import type { Framework } from './framework.ts'
import { has } from './project.ts'
import { djangoRoot } from './python-apps.ts'
import { pathInApp } from './python-paths.ts'

/** Describes a Django project by reading its settings for production. Its build checks these guesses by asking it. */
export function describeDjango(folder: string): Framework | false {
  const root = djangoRoot(folder)
  const dependencies = dependencyNames(folder)
  if (root === undefined || dependencies.includes('flask')) return false

  const settings = new DjangoSettings(folder, root)
  const { production, source } = settings
  const manage = `python3 ${posix.join(root, 'manage.py')}`
  const key = settings.variableOf('SECRET_KEY')
  const hosts = settings.variableOf('ALLOWED_HOSTS')
  const origins = settings.variableOf('CSRF_TRUSTED_ORIGINS')
  const media = pathInApp(settings.textOf('MEDIA_ROOT'))
  const hasDriver = dependencies.some((name) => /psycopg|mysql/.test(name))

  const warnings: string[] = []
  if (dependencies.includes('channels') && !has(folder, 'Procfile'))
    warnings.push('gunicorn serves no WebSockets. Set "command" to daphne or uvicorn with the ASGI application')

  return {
    name: 'Django',
    loadsInBuild: true,
    sharesSessions: true,
    ...(key !== undefined && { key: { variable: key } }),
    env: {
      ...(production !== undefined && { DJANGO_SETTINGS_MODULE: production }),
      ...debugSwitch(settings.expressionOf('DEBUG')),
    },
    atHost: (host) => ({
      ...(hosts !== undefined && { [hosts]: host }),
      ...(origins !== undefined && { [origins]: `https://${host}` }),
    }),
    ...(media !== undefined && media !== root && { volumes: { media } }),
    driver: usesSqlite(source, hasDriver) ? 'sqlite' : undefined,
    build: buildStep(settings, root, manage),
    migration: `${manage} migrate --noinput`,
    ...celeryCommands(folder, root, settings),
    warnings,
  }
}

function usesSqlite(source: string, hasDriver: boolean): boolean {
  const engines = new Set(Array.from(source.matchAll(/backends\.(sqlite|postg|mysql)/g), ([, name]) => name))
  const readsUrl = /dj_database_url|DATABASE_URL|\.(dj_)?db(_url)?\(|django_(on_)?heroku/.test(source)
  const hasServer = source.includes('ssl_require') || hasDriver

  if (!engines.has('sqlite')) return readsUrl && !hasServer
  return !hasServer || (engines.size === 1 && !readsUrl)
}

/** A build detects only a plain `collectstatic` in the service's own folder. */
function buildStep(settings: DjangoSettings, root: string, manage: string): string | undefined {
  const collect = `${manage} collectstatic --noinput`
  if (settings.expressionOf('COMPRESS_OFFLINE') === 'True')
    return `${collect} && ${manage} compress --force && ${collect}`
  return root !== '.' && settings.expressionOf('STATIC_ROOT') !== '' ? collect : undefined
}

function celeryCommands(
  folder: string,
  root: string,
  settings: DjangoSettings,
): Pick<Framework, 'worker' | 'scheduler'> {
  const { project, source } = settings
  const module = ['celery', 'celery_app'].find((name) => has(folder, `${root}/${project}/${name}.py`))
  if (module === undefined) return {}

  const directory = root === '.' ? '' : `--workdir ${root} `
  const call = `python3 -m celery ${directory}-A ${module === 'celery' ? project : `${project}.${module}`}`
  const hasSchedule = /BEAT_SCHEDULE|django_celery_beat/.test(source)
  return { worker: `${call} worker`, scheduler: hasSchedule ? `${call} beat` : undefined }
}

/** Returns the variable that turns off a DEBUG which is on by default. Python takes any other text than the empty one for true. */
export function debugSwitch(expression: string): Record<string, string> | undefined {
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
