import { posix } from 'node:path'
import { appEntry } from './app-entry.ts'
import type { CodeFile } from './app-code.ts'
import { dependencyNames } from './dependencies.ts'
import { debugSwitch } from './django.ts'
import { DjangoSettings } from './django-settings.ts'
import type { Framework } from './framework.ts'
import { text } from './project.ts'
import { djangoRoot } from './python-apps.ts'
import { type PythonData, pythonData } from './python-data.ts'

/** The read of a variable that selects an app's settings, and whose default is development. */
const SELECTOR =
  /(?:getenv|environ\.get)\(\s*["'](\w*(?:CONFIG|ENV|SETTINGS|MODE)\w*)["'](?:, *(?:default=)?|\) *or +)["']((?:\w+\.)*)(dev\w*|default|local)["']/i
const REMOTE_STORAGE = /^(django-(storages|s3-storage|cloudinary-storage)|cloudinary)$/
/** The route from Django's documentation, with which anyone may read every upload. It has no view or subfolder of its own. */
const PUBLIC_MEDIA_ROUTE =
  /\bstatic\(\s*(?:prefix *= *)?(?:settings\.)?MEDIA_URL,\s*document_root *= *(?:settings\.)?MEDIA_ROOT(?:,\s*show_indexes *= *\w+)?,?\s*\)/
/** Code that sends files itself, or puts a login in front of every route. Either may be there to keep uploads private. */
const GUARDS_FILES =
  /\bFileResponse\(|sendfile|X-Accel-Redirect|Content-Disposition|private_storage|downloadview|Login\w*Middleware|stronghold|decorator_include|HttpResponse\([^\n]*\.(?:read|open)\(/i
const COMMENT_OR_DOCSTRING = /#.*|"{3}[^]*?"{3}|'{3}[^]*?'{3}/g

/** The settings of Django that are wrong for production, and that no variable of the app's own can correct. */
export type FixedSetting = 'SECRET_KEY' | 'ALLOWED_HOSTS' | 'DEBUG' | 'MEDIA_ROOT' | 'SERVE_STATIC'

/** What the source of a Python app says about its needs, beyond the description of its framework. */
export interface PythonFacts extends PythonData {
  /** The variables that select production, and that let `flask` find the app. */
  env: Record<string, string>
  fixedSettings: FixedSetting[]
  /** Django's MEDIA_URL without its final slash, unless the app has a view for those files. */
  mediaUrl?: string | undefined
  /** Set if the app's own routes let anyone read the files at MEDIA_URL, and nothing in its code seems to guard them. */
  hasPublicMedia?: boolean
}

export function pythonFacts(folder: string, allCode: readonly CodeFile[], framework?: Framework): PythonFacts {
  const code = allCode.filter(([path]) => path.endsWith('.py'))
  if (framework?.name === 'Django') return djangoFacts(folder, code)

  const env = { ...productionSelector(code), ...flaskApp(folder, code) }
  return { ...pythonData(code), env, fixedSettings: [] }
}

function djangoFacts(folder: string, code: readonly CodeFile[]): PythonFacts {
  const settings = new DjangoSettings(folder, djangoRoot(folder) ?? '.')
  const sqliteFile = settings.sqliteFile()
  const mediaPath = /^\/?([\w-]+(?:\/[\w-]+)*)\/$/.exec(settings.textOf('MEDIA_URL') ?? '')?.[1]

  return {
    sqliteFiles: sqliteFile === undefined ? [] : [sqliteFile],
    uploadFolders: [],
    instanceFolder: undefined,
    env: {},
    fixedSettings: fixedSettings(settings, code, dependencyNames(folder)),
    mediaUrl: mediaPath && !hasMediaView(code, mediaPath) ? `/${mediaPath}` : undefined,
    hasPublicMedia: declaresPublicMedia(code),
  }
}

/** Such a view may check who asks for a file. */
function hasMediaView(code: readonly CodeFile[], mediaPath: string): boolean {
  const route = new RegExp(String.raw`(?:path|url)\(\s*(?:r?["']\^?${mediaPath}/|.{0,40}MEDIA_URL)`)
  return mentions(code, route)
}

function declaresPublicMedia(code: readonly CodeFile[]): boolean {
  const isRouted = code.some(([, source]) => PUBLIC_MEDIA_ROUTE.test(source.replaceAll(COMMENT_OR_DOCSTRING, '')))
  return isRouted && !mentions(code, GUARDS_FILES)
}

function fixedSettings(settings: DjangoSettings, code: readonly CodeFile[], dependencies: string[]): FixedSetting[] {
  const { source } = settings
  const key = settings.expressionOf('SECRET_KEY')
  const hosts = settings.expressionOf('ALLOWED_HOSTS')
  const debug = settings.expressionOf('DEBUG')

  // A key that is new at each start would end all sessions.
  const hasBadKey = key === '' ? !mentions(code, /^\s*SECRET_KEY\b/m) : /^\(?\s*["']|^get_random_secret_key/.test(key)
  const savesFiles = source.includes('MEDIA_ROOT') || mentions(code, /models\.(File|Image)Field\(|default_storage\b/)
  const hasWhiteNoise = dependencies.includes('whitenoise') && source.includes('STATIC_ROOT')
  const servesStatic = (hasWhiteNoise && mentions(code, /WhiteNoise/)) || /django_(on_)?heroku/.test(source)

  const isFixed: Record<FixedSetting, boolean> = {
    SECRET_KEY: hasBadKey && !settings.variableOf('SECRET_KEY'),
    ALLOWED_HOSTS: !/["']\*["']/.test(hosts) && !settings.variableOf('ALLOWED_HOSTS'),
    DEBUG: /True|not in|!=/.test(debug) && !debugSwitch(debug),
    MEDIA_ROOT: savesFiles && !dependencies.some((name) => REMOTE_STORAGE.test(name)),
    SERVE_STATIC: source.includes('contrib.staticfiles') && !servesStatic,
  }
  return (Object.keys(isFixed) as FixedSetting[]).filter((name) => isFixed[name])
}

/** Sets a selector such as FLASK_CONFIG, if the code shows what it calls production. */
function productionSelector(code: readonly CodeFile[]): Record<string, string> {
  const [, variable, module = '', usual = ''] = firstMatch(code, SELECTOR) ?? []
  if (variable === undefined) return {}

  const namesClass = module !== '' || usual.endsWith('Config')
  const production = firstMatch(
    code,
    namesClass ? /^class (Prod(?:uction)?(?:Config|Settings)?)\b/m : /["'](prod(?:uction)?)["']/i,
  )?.[1]
  return production === undefined ? {} : { [variable]: module + production }
}

/** The command `flask` finds only app.py and wsgi.py by itself. */
function flaskApp(folder: string, code: readonly CodeFile[]): Record<string, string> {
  const hasCommands = mentions(code, /flask_migrate|\.cli\./)
  const entry = hasCommands && !text(folder, '.flaskenv').includes('FLASK_APP') && appEntry(folder)
  if (!entry) return {}

  const path = posix.join(entry.directory, entry.imports[0] ?? '.', entry.target)
  return /^(app|wsgi)(:|$)/.test(path) ? {} : { FLASK_APP: path }
}

function firstMatch(code: readonly CodeFile[], pattern: RegExp): RegExpExecArray | undefined {
  const [, source = ''] = code.find((file) => pattern.test(file[1])) ?? []
  return pattern.exec(source) ?? undefined
}

function mentions(code: readonly CodeFile[], pattern: RegExp): boolean {
  return firstMatch(code, pattern) !== undefined
}
