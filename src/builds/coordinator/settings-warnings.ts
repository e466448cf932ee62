/* Compares an app's answers with its deployment. Each warning starts with the framework's name, and ends with the fix. */
import { posix } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { plain } from '../../base/text/plain.ts'
import type { AppAnswers, AppSettings } from '../contract/probe.ts'
import { STAND_IN_HOST } from './build-variables.ts'
import { type PlannedProbe, STAND_IN } from './plan-probe.ts'

interface Comparison extends PlannedProbe {
  app: AppSettings
}

type UploadFolder = AppSettings['uploads'][number]

export function settingsWarnings(probe: PlannedProbe, answers: AppAnswers): string[] {
  const { framework } = probe.request
  if ('unknown' in answers) {
    const text = `${framework}'s database, upload folder and key are unknown. The build tried to load the app, without its secrets and servers, but ${answers.unknown}. Check that its data is in a database server or a volume`
    return [plain(text)]
  }

  const comparison = { ...probe, app: answers }
  const predicates = [
    ...databaseProblems(comparison),
    ...outermost(answers.uploads).map((folder) => unkeptUploads(comparison, folder)),
    ...answers.uploads.map((folder) => unservedUploads(comparison, folder)),
    keyProblem(comparison),
    debugProblem(comparison),
    hostProblem(comparison),
  ]
  return predicates.flatMap((predicate) => (predicate === undefined ? [] : plain(`${framework} ${predicate}`)))
}

function databaseProblems(comparison: Comparison): string[] {
  const ignored = ignoredDatabase(comparison)
  if (ignored !== undefined) return [ignored]

  return comparison.app.databases.flatMap((database) => {
    if (database.kind === 'memory')
      return `keeps its database in memory, so each restart deletes it. Use a file in a volume, or a service with "database"${selectorAdvice(comparison)}`
    if (database.kind === 'server' || isKept(comparison, database.path)) return []

    return `keeps its SQLite database in ${database.path}, which is in no volume, so it is lost at each restart. ${sqliteFix(comparison, database.path)}`
  })
}

function sqliteFix(comparison: Comparison, path: string): string {
  const folder = posix.dirname(path)
  // Any other folder of the app may hold code, which a volume would hide from later versions.
  if (/(^|\/)instance$|^[/~]/.test(folder)) return volumeFix(comparison, 'data', folder)
  return `Add "keep: { ${path}: data }" to the service in p2p.yaml`
}

/** Notices that the deploy provides a database, and that the app has chosen another. */
function ignoredDatabase(comparison: Comparison): string | undefined {
  const { app, provided, request } = comparison
  const [used] = app.databases
  const ofVolume = Object.entries(request.env).find(([, value]) => /\{(volume:.+|data)\}.*\.(db|sqlite3?)$/.test(value))
  const variable = provided.database?.variable ?? ofVolume?.[0]
  if (!used || variable === undefined) return undefined

  const usesProvided = app.databases.some((database) => {
    if (database.kind === 'server') return [STAND_IN_HOST, STAND_IN].some((host) => database.host.includes(host))
    return !provided.database && database.kind === 'sqlite' && isKept(comparison, database.path)
  })
  if (usesProvided) return undefined

  const given = provided.database ? `the database ${provided.database.service}` : 'the database in its volume'
  return `ignores ${given}, and uses ${databaseText(comparison, used)}. Its settings must read ${variable}${selectorAdvice(comparison)}`
}

function databaseText(comparison: Comparison, database: AppSettings['databases'][number]): string {
  if (database.kind === 'server') return `a server at ${database.host}`
  if (database.kind === 'memory') return 'one in memory, which each restart deletes'

  const loss = isKept(comparison, database.path) ? '' : ', which is in no volume and is lost at each restart'
  return `the SQLite file ${database.path}${loss}`
}

function selectorAdvice({ app }: Comparison): string {
  if (app.selectors.length === 0) return ''
  return `. If it has other settings for production, select them with ${app.selectors.join(' or ')} under "env"`
}

/** One volume is enough for a folder and its subfolders. */
function outermost(folders: readonly UploadFolder[]): UploadFolder[] {
  return folders.filter(({ path }) => !folders.some((other) => path.startsWith(`${other.path}/`)))
}

function unkeptUploads(comparison: Comparison, { setting, path }: UploadFolder): string | undefined {
  const isTemporary = ['/tmp', ...comparison.provided.scratch].some((folder) => isAtOrBelow(path, folder))
  if (isTemporary || isKept(comparison, path)) return undefined

  if (path === '.')
    return `saves uploads beside its code, where they are lost at each restart. Set ${setting} to a subfolder, and add that to "volumes"`

  const fix = volumeFix(comparison, setting === 'MEDIA_ROOT' ? 'media' : 'uploads', path)
  return `saves uploads in ${path} (${setting}), which is in no volume, so they are lost at each restart. ${fix}`
}

function unservedUploads(comparison: Comparison, { path, url, isRouted }: UploadFolder): string | undefined {
  if (url === undefined || isRouted !== false || url.includes(STAND_IN)) return undefined

  // Whoever serves only some subfolders means the others to be private.
  const isServed = comparison.provided.served.some((prefix) => url.startsWith(prefix) || prefix.startsWith(url))
  if (isServed) return undefined

  const entry = `${url.replace(/\/$/, '')}: ${placeInVolume(comparison, path) ?? 'media'}`
  return `links to uploads under ${url} (MEDIA_URL), but does not serve them, so they respond with 404. To make those files public, add "serve: { ${entry} }" to the service in p2p.yaml`
}

function keyProblem({ app, request }: Comparison): string | undefined {
  if (app.key !== 'missing' && app.key !== 'constant') return undefined

  const problem =
    app.key === 'missing'
      ? 'has no SECRET_KEY, so sessions and sign-ins fail'
      : 'has a SECRET_KEY that is in its source, so whoever reads that can forge sessions'
  const fix =
    request.framework === 'Django'
      ? 'Add "secrets: { DJANGO_OVERRIDE_SECRET_KEY: { generate: true } }"'
      : 'Make the app read it from a variable, and add "secrets: { SECRET_KEY: { generate: true } }"'
  return `${problem}. ${fix} to the service in p2p.yaml`
}

function debugProblem(comparison: Comparison): string | undefined {
  const { app, request, provided } = comparison
  if (!app.isDebug || provided.secrets.some((name) => name.includes('DEBUG'))) return undefined

  const fix =
    request.framework === 'Django'
      ? 'Turn it off, or add "DJANGO_OVERRIDE_DEBUG: false" and "DJANGO_OVERRIDE_SERVE_STATIC: true" to "env"'
      : 'Turn it off'
  return `runs with DEBUG, which can show its code and settings to visitors. ${fix}${selectorAdvice(comparison)}`
}

function hostProblem({ app, request, provided }: Comparison): string | undefined {
  const patterns = app.hosts?.map((pattern) => pattern.toLowerCase())
  if (!patterns || patterns.some((pattern) => pattern === '*' || pattern.includes(STAND_IN))) return undefined

  // In both frameworks, a leading dot stands for a domain and its subdomains.
  const hostnames = new Set(provided.hosts.map((host) => host.toLowerCase().replaceAll(/^\*|\/.*/g, '')))
  const isAccepted = (host: string): boolean =>
    patterns.some((pattern) => pattern === host || (pattern.startsWith('.') && `.${host}`.endsWith(pattern)))
  const refused = [...hostnames].filter((host) => !isAccepted(host)).join(', ')
  if (refused === '') return undefined

  const fix =
    request.framework === 'Django'
      ? `ALLOWED_HOSTS, or set DJANGO_OVERRIDE_ALLOWED_HOSTS to "${[...hostnames].join(',')}" under "env"`
      : 'TRUSTED_HOSTS'
  return `responds with 400 to requests for ${refused}. Add that to ${fix}`
}

function volumeFix({ provided }: Comparison, usualName: string, folder: string): string {
  const isTaken = Object.values(provided.mounts).includes(usualName)
  const name = isTaken ? `${usualName}-${Object.keys(provided.mounts).length + 1}` : usualName

  if (posix.isAbsolute(folder) && !provided.isContainer)
    return `Add "volumes: [${name}]" to the service in p2p.yaml, and give the app the path {volume:${name}} in a variable`
  return `Add "volumes: [${name}:${folder.startsWith('~') ? '~' : folder}]" to the service in p2p.yaml`
}

/** A path that comes from a secret may be anywhere, so it counts as kept. */
function isKept(comparison: Comparison, path: string): boolean {
  if (path.includes(STAND_IN) || placeInVolume(comparison, path) !== undefined) return true

  const absolute = (each: string): string => posix.resolve(comparison.app.folder, each)
  return ['{data}', ...comparison.provided.kept].some((kept) => isAtOrBelow(absolute(path), absolute(kept)))
}

/** Returns VOLUME or VOLUME/SUBFOLDER, as `serve` takes it. */
function placeInVolume({ app, provided }: Comparison, path: string): string | undefined {
  if (path.startsWith('{volume:')) return path.replace(/^\{volume:(.+?)\}/, '$1')

  const absolute = posix.resolve(app.folder, path)
  for (const [mount, volume] of Object.entries(provided.mounts)) {
    const top = posix.resolve(app.folder, mount)
    if (isAtOrBelow(absolute, top)) return volume + absolute.slice(top.length)
  }
  return undefined
}
