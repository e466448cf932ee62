/* Decides what a written file is. Paths are relative to the root of the layer. */
import { type DatabaseFormat, databaseFormatOf } from '../../../base/services/database-files.ts'

/** The folder of a program's upper layer that stands for the root of its sandbox, with /tmp and /var/tmp. */
export const TEMPORARY_ROOT = '.p2p-temporary'

/** The file of lowdb, NeDB, TinyDB and the like. Unlike other JSON, it has a name that suggests records. */
const JSON_DATABASE: DatabaseFormat = { kind: 'JSON', layout: 'files', head: /^\s*[[{]/ }
const JSON_DATABASE_NAME = /(^|[_.-])(db|database|data|store|users|accounts)\.(nd)?json$|\.(ne)?db$/i
/** A plural, as in `orders.json`, suggests records too, unless tools use that name. */
const RECORDS_NAME = /^[a-z]+s\.(nd)?json$/
const TOOL_NAME =
  /(setting|option|stat|asset|route|module|package|service|secret|credential|path|version|host|file|point|font|icon|flag|feature|locale|translation|plugin|type|dep|var|env|param|default|key|cert)s\./
const DATA_FOLDER_NAME = /^[._]?(data|dbs?|databases?)$/i
const RECORDS_FILE = /\.(jsonl?|ndjson|[ct]sv|md|txt|xml|ya?ml|gob|pickle|pkl)$/i

/** Pictures, sound, video, PDF and office documents. */
const MEDIA_HEAD =
  /^(\x89PNG|\xff\xd8\xff|GIF8[79]a|RIFF.{4}(WEBP|WAVE|AVI )|%PDF-|.{4}ftyp|ID3[^ -~]|OggS|\xd0\xcf.\xe0)/s
const OFFICE_NAME = /\.(docx|xlsx|pptx|od[tsp]|epub)$/i

const UPLOADS_NAME = /^(.*[_.-])?(upload(s|ed)?|attachments|avatars)([_-].*)?$|^(user|uploaded)[_-]?(files|content)$/i
/** Builds also use these names, so they mean uploads only outside generated files. */
const MEDIA_NAME = /^(media([_-]?(files|root))?|storage)$/i
const ASSETS_NAME = /^(static.*|.*[_-]static|public|assets|dist|build|out|wwwroot)$/i
const ASSET_FILE = /\.(css|m?js)$/

/** Folders that hold nothing but what a tool or a package manager can make again. */
const TOOL_FOLDER_NAMES = new Set(
  `flask_session __pycache__ node_modules site-packages dist-packages .git .npm
  .yarn .pnpm-store .m2 .gradle .pki .mozilla chromium google-chrome .p2p ${TEMPORARY_ROOT}`.split(/\s+/),
)
const LOGS_NAME = /^logs?$/
const TEMPORARY_NAMES: readonly string[] = ['tmp', 'temp', '.temp']
/** A headless browser keeps its profile, with a dozen databases, among the temporary files. */
const BROWSER_PROFILE = /^(puppeteer_dev|playwright)[_-]|^\.?(org\.chromium|com\.google\.Chrome)\.|^rust_mozprofile/
const CACHE_NAME = /^(.*[_.-])?caches?$/i
const SYSTEM_PATH =
  /^(dev|proc|sys|run|etc\/pki|lib\/apk|var\/(run|cache|lib\/(apt|dnf|dpkg|rpm|yum|nginx|php))|usr\/(lib\/sysimage|share\/(doc|fonts|icons)))$/
const FRAMEWORK_PATH = /(^|\/)(storage\/framework|\.next\/(server|static))$/
/** Laravel keeps its logs and caches beside its uploads. */
const LARAVEL_PATH = /(^|\/)storage\/(framework|logs)(\/|$)/
const IGNORED_FILE = /^\.(git)?(keep|ignore)$|^\.htaccess$|\.(log(\.\d+)?|pid|lock|tmp|py[co])$/
/** In a snapshot without keys, the mark of the end follows the last of the server's own fields. */
const EMPTY_REDIS_HEAD = /^(REDIS|VALKEY).*aof-(base|preamble)\xc0.\xff/s

const CODE_FILE = /\.([cm]?[jt]sx?|py|rb|php|go|java|class|jar|sh|css|sql|prisma|toml|ya?ml)$|^package\.json$/
const PLACEHOLDER = /^(\.(git)?(keep|ignore)|\.p2p-.*|readme(\.\w+)?)$/i

/** Returns the format of a file that holds a database, or an app's records as JSON. */
export function formatOf(path: string, head: string): DatabaseFormat | undefined {
  if (JSON_DATABASE.head.test(head) && isNamedRecords(path) && !isIncidental(path)) return JSON_DATABASE
  return EMPTY_REDIS_HEAD.test(head) ? undefined : databaseFormatOf(path, head)
}

function isNamedRecords(path: string): boolean {
  const name = nameOf(path)
  if (JSON_DATABASE_NAME.test(name)) return true
  if (!RECORDS_NAME.test(name) || TOOL_NAME.test(name) || isTemporary(path)) return false

  const isOfTools = (folder: string): boolean => /^(\.|etc$)/.test(folder) || ASSETS_NAME.test(folder)
  // The files of a data folder form one item.
  return !enclosingFolders(path).some((folder) => isOfTools(nameOf(folder)) || isNamedData(folder))
}

/** Whether a file that is no database may be deleted with its instance, as a log, a lock, bytecode or a temporary file may. */
export function isDisposable(path: string, head: string): boolean {
  if (EMPTY_REDIS_HEAD.test(head)) return true
  if (isAmongData(path)) return false
  return head === '' || IGNORED_FILE.test(nameOf(path)) || path.endsWith('-shm') || isSearchedLast(path)
}

/** Lists the names under which a database may keep its journal and its other parts. */
export function companionsOf(path: string, kind: string): string[] {
  if (kind !== 'HSQLDB') return ['-wal', '-journal', '.wal'].map((suffix) => path + suffix)

  const stem = path.replace(/\.properties$/, '')
  return ['script', 'log', 'data', 'backup', 'lobs'].map((extension) => `${stem}.${extension}`)
}

/** Whether a folder is left out of the search, because it belongs to the system, a tool or a package manager. */
export function isIgnoredFolder(path: string): boolean {
  return isToolFolder(path) && !isAmongData(path)
}

function isToolFolder(path: string): boolean {
  const name = nameOf(path)
  const isHiddenCache = CACHE_NAME.test(name) && /(^|\/)\./.test(pathInSandbox(path) ?? path)
  if (isHiddenCache || TOOL_FOLDER_NAMES.has(name) || BROWSER_PROFILE.test(name)) return true
  return SYSTEM_PATH.test(path) || FRAMEWORK_PATH.test(path)
}

/** Whether a path is below a folder for uploads or data. Users choose the names there, so no name makes a file disposable. */
export function isAmongData(path: string): boolean {
  if (LARAVEL_PATH.test(path)) return false

  for (const folder of enclosingFolders(path)) {
    if (isNamedUploads(folder) || isNamedData(folder) || MEDIA_NAME.test(nameOf(folder))) return true
    if (CACHE_NAME.test(nameOf(folder))) return false
  }
  return false
}

/** Whether a path is in a folder for caches or packages. A database there is set aside, but raises no problem. */
export function isCached(path: string): boolean {
  const isCache = (folder: string): boolean =>
    folder !== TEMPORARY_ROOT && (CACHE_NAME.test(nameOf(folder)) || isToolFolder(folder))
  return enclosingFolders(path).some(isCache)
}

/** Whether a path is in a folder for temporary files, caches or logs. Such folders may be crowded, and rarely hold data. */
export function isSearchedLast(path: string): boolean {
  return isTemporary(path) || isCached(path) || enclosingFolders(path).some((folder) => LOGS_NAME.test(nameOf(folder)))
}

/** Whether a file is in a folder for caches, logs or sessions, where an app's own records and uploads are not expected. */
function isIncidental(path: string): boolean {
  if (isCached(path)) return true

  const names = enclosingFolders(path).map(nameOf)
  return names.some((name) => LOGS_NAME.test(name) || name === 'sessions') && !isAmongData(path)
}

/** Whether a path is a folder for temporary files, or is in one. */
function isTemporary(path: string): boolean {
  return path.split('/').some((name) => TEMPORARY_NAMES.includes(name) || name === TEMPORARY_ROOT)
}

/** Whether a path is a folder that all programs use for their temporary files, so that no volume should take its place. */
export function isTemporaryFolder(path: string): boolean {
  return TEMPORARY_NAMES.includes(nameOf(path))
}

/** Returns the absolute path that a program uses for a file in {@link TEMPORARY_ROOT}, or undefined for any other. */
export function pathInSandbox(path: string): string | undefined {
  return path.startsWith(`${TEMPORARY_ROOT}/`) ? path.slice(TEMPORARY_ROOT.length) : undefined
}

/** If a file is a stylesheet or script that was generated at run time, returns the folder of such assets. */
export function assetsFolderOf(path: string): string | undefined {
  if (!ASSET_FILE.test(path)) return undefined

  const folders = enclosingFolders(path)
  const isUploaded = folders.some(isNamedUploads)
  if (isUploaded) return undefined

  return folders.findLast((folder) => ASSETS_NAME.test(nameOf(folder)))
}

/**
 * If a file looks like an upload, returns the folder that it was uploaded to.
 * @param generated the results of {@link assetsFolderOf}
 */
export function uploadFolderOf(path: string, head: string, generated: ReadonlySet<string>): string | undefined {
  if (IGNORED_FILE.test(nameOf(path)) || isIncidental(path)) return undefined

  const folders = enclosingFolders(path)
  // A temporary picture or document is usually on its way to a user, or to a bucket. An empty file may be a mount point.
  if (isTemporary(path) || head === '') return folders.find(isNamedUploads)

  const named = folders.find((folder) => isNamedUploads(folder) || MEDIA_NAME.test(nameOf(folder)))
  const assets = folders.find((folder) => generated.has(folder))
  if (assets === undefined)
    return named ?? (MEDIA_HEAD.test(head) || OFFICE_NAME.test(path) ? parentOf(path) : undefined)
  if (named === undefined || named.length < assets.length) return named

  // Deeper among collected static files, such a name belongs to a library, as in `static/vendor/file-upload`.
  return parentOf(named) === assets && isNamedUploads(named) ? named : undefined
}

/** If an app seems to keep its records in this plain file, returns its data folder. */
export function dataFolderOf(path: string, head: string, generated: ReadonlySet<string>): string | undefined {
  if (head === '' || !RECORDS_FILE.test(path) || isIncidental(path)) return undefined

  const folders = enclosingFolders(path)
  if (folders.some((folder) => generated.has(folder))) return undefined
  return folders.find(isNamedData)
}

export function isNamedData(folder: string): boolean {
  return DATA_FOLDER_NAME.test(nameOf(folder))
}

export function isNamedUploads(folder: string): boolean {
  return UPLOADS_NAME.test(nameOf(folder))
}

export function isCode(path: string): boolean {
  return CODE_FILE.test(nameOf(path))
}

/** Whether a file exists only so that its folder does. */
export function isPlaceholder(path: string): boolean {
  return PLACEHOLDER.test(nameOf(path))
}

/** Lists the folders that contain a path, outermost first, without the root. */
export function enclosingFolders(path: string): string[] {
  const folders: string[] = []
  for (let end = path.indexOf('/'); end !== -1; end = path.indexOf('/', end + 1)) folders.push(path.slice(0, end))
  return folders
}

/** The root is the empty string. */
export function parentOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')))
}

export function nameOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1)
}
