import { posix } from 'node:path'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { addToBuild, addVariables, addVolume, type Draft, isContainer, isSet, type Proposal } from './proposal.ts'
import { isInVolume } from './propose-python.ts'

export const SQL_ALCHEMY = /^((flask-)?sqlalchemy|sqlmodel)$/

/** What precedes the path of the file, by framework or driver. */
const SQLITE_SCHEMES = new Map(
  Object.entries({
    Django: 'sqlite:///',
    Symfony: 'sqlite:///',
    'better-sqlite3': '',
    sqlite3: '',
    'gorm.io/driver/sqlite': '',
    '@libsql/client': 'file:',
    "Prisma's sqlite": 'file:',
    'github.com/mattn/go-sqlite3': '',
    'modernc.org/sqlite': '',
    'github.com/glebarez/sqlite': '',
    'github.com/glebarez/go-sqlite': '',
    'github.com/ncruces/go-sqlite3': '',
    'sqlite-jdbc': 'jdbc:sqlite:',
  }),
)

interface SqliteService {
  proposal: Proposal
  draft: Draft
  app: AppFacts
  image: ImageLayout | undefined
  /** The variable from which the app seems to read the file's path or URL. */
  variable: string | undefined
}

/**
 * Puts the file of an app without a driver for any SQL server in a volume.
 * @returns whether the app will find it there
 */
export function connectSqlite(service: SqliteService): boolean {
  const { proposal, draft, app } = service
  const hasDriver = app.drivers.has('sqlite')
  // Python has the driver built in.
  const isBuiltIn = usesSqlAlchemy(app) || Boolean(app.python?.sqliteFiles.length)
  if (!hasDriver && !isBuiltIn) return false

  const isKept = useFrameworkVolume(service) || useGivenPath(service) || passPath(service) || keepInPlace(service)
  if (!isKept && hasDriver)
    proposal.warnings.add(
      `${draft.key} uses SQLite, whose file is lost at each restart unless it is in a volume. Check "volumes" and the file's path, and migrate it in "release"`,
    )
  return isKept
}

function usesSqlAlchemy({ signs, dependencies }: AppFacts): boolean {
  return signs.opensDatabase !== undefined && dependencies.some((name) => SQL_ALCHEMY.test(name))
}

function useFrameworkVolume({ draft, app: { framework } }: SqliteService): boolean {
  const [folder] = Object.values(framework?.volumes ?? {})
  const entry = folder && draft.keys.volumes?.find((each) => each.endsWith(folder))
  if (!framework?.sqlite || !entry) return false

  const [volume, path = ''] = entry.split(':')
  addVariables(draft, framework.sqlite(isContainer(draft) ? path : `{volume:${volume}}`))
  return true
}

/** Follows the value that the Dockerfile, or another platform's file, has given the variable. */
function useGivenPath({ proposal, draft, image, variable }: SqliteService): boolean {
  if (variable === undefined) return false

  const folder = /^(?:[\w+]+:(?:\/\/\/)?)?(\/[\w/.-]+)\/[^/]+$/.exec(image?.variables.get(variable) ?? '')?.[1]
  if (draft.keys.volumes && (isSet(draft, variable) || folder !== undefined)) return true
  if (folder === undefined || folder === image?.directory) return false

  proposal.guesses.add(`${draft.key} keeps its SQLite database in the volume ${addVolume(draft, 'data', folder)}`)
  return true
}

/** Tells the app to use a new file in a volume. */
function passPath(service: SqliteService): boolean {
  const { proposal, draft, app, image, variable } = service
  if (variable === undefined || isSet(draft, variable) || !canWriteVolumes(service)) return false

  const prefix = pathPrefix(app, variable)
  if (prefix === undefined) return false

  const { key, keys } = draft
  const volume = keys.path === '.' ? 'data' : `${key}-data`
  keys.volumes = [...new Set([...(keys.volumes ?? []), image ? `${volume}:/data` : volume])]
  addVariables(draft, { [variable]: `${prefix}${image ? '/data' : `{volume:${volume}}`}/app.db` })
  addToBuild(draft, { env: { [variable]: `${prefix}:memory:` } })
  proposal.guesses.add(`${key} keeps a new SQLite database in the volume ${volume}`)
  return true
}

/** Returns what precedes the path in the variable's value, or undefined if that is unknown. */
function pathPrefix(app: AppFacts, variable: string): string | undefined {
  const { variables, signs, prismaProvider } = app
  const example = variables.schemes.get(variable) ?? ''
  const scheme = schemeOf(app, example)
  if (scheme === undefined) return undefined
  if (scheme !== 'file:') return /UR[LI]$/.test(variable) ? scheme : ''

  const hasPathExample = /\.(db|sqlite3?)$/.test(variables.examples.get(variable) ?? '')
  const takesPath = example === '' && (signs.takesSqlitePath !== undefined || hasPathExample)
  return takesPath && prismaProvider === undefined ? '' : scheme
}

function schemeOf(app: AppFacts, example: string): string | undefined {
  const driver = app.drivers.get('sqlite')
  const isOfSqlAlchemy =
    driver === undefined ? usesSqlAlchemy(app) : driver === 'aiosqlite' || example.startsWith('sqlite+')
  if (!isOfSqlAlchemy) return SQLITE_SCHEMES.get(app.framework?.name ?? '') ?? SQLITE_SCHEMES.get(driver ?? '')

  if (example.startsWith('sqlite')) return `${example}:///`
  return driver === undefined ? 'sqlite:///' : 'sqlite+aiosqlite:///'
}

/** Keeps the files at the paths that the code names. */
function keepInPlace(service: SqliteService): boolean {
  const { app, image } = service
  if (!canWriteVolumes(service) || (image && image.directory === undefined)) return false

  const files = app.python?.sqliteFiles ?? []
  if (files.length > 0) return files.every((file) => keepExactFile(service, file))

  const whole = app.signs.wholeSqlitePath
  if (whole && /\.(go|java|kt)$/.test(whole.file)) return keepExactFile(service, whole.value)

  // This name may be only the end of a path, so it counts only with a folder of its own.
  const named = app.signs.sqliteFile?.value
  if (named === undefined || app.dependencies.includes('flask-sqlalchemy')) return false
  return !(image && service.draft.keys.volumes) && mountFolderOf(service, named)
}

function keepExactFile(service: SqliteService, file: string): boolean {
  const { proposal, draft, image } = service
  if (isInVolume(draft, file, image) || mountFolderOf(service, file)) return true

  const { key, keys } = draft
  const volume = keys.path === '.' ? 'data' : volumeName(`${keys.path}-data`)
  keys.keep = { ...keys.keep, [file]: volume }
  draft.singleReason ??= 'it uses SQLite'
  proposal.guesses.add(`${key} keeps ${file} in the volume ${volume}`)
  return true
}

function mountFolderOf({ proposal, draft, app, image }: SqliteService, file: string): boolean {
  const folder = posix.dirname(file)
  if (folder === '.' || app.holdsCode(folder)) return false

  proposal.guesses.add(`${draft.key} keeps ${file} in the volume ${addVolume(draft, 'data', folder, image?.directory)}`)
  return true
}

/** In an image, a new volume belongs to root. */
function canWriteVolumes({ draft, image }: SqliteService): boolean {
  return !isContainer(draft) || image?.hasUser === false
}
