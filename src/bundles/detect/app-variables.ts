import { findSource } from '../build/source-files.ts'
import { statsOf, text } from './project.ts'

const FILES_MAX = 2_000
const FILE_BYTES_MAX = 256 * 1_024
const CODE = /\.([cm]?[jt]sx?|py|rb|php|go|java|kt|prisma)$|^config\/.*\.(ya?ml|json)$/
const NOT_SERVED = /(^|\/)(\.|(tests?|spec|e2e|docs?|examples?|vendor|public|static)\/)|[._](test|spec)\./
const READ = /(?:env\w*|environ|(?<!app\.)config)(?:\.\w+)?(?:\.|[([]\s*["'])(\w+)/gi
/** A field of a settings class or of a schema, and names that are unpacked from the environment. */
const FIELD = /^[ \t]+(\w+):/gm
const UNPACKED = /\{([\w\s,]{1,400})\} *(?:= *process\.env|from ["']\$env)/g
const SELECTS_POSTGRES =
  /\b((?:DB|DATABASE)(?:_(?:ENGINE|CLIENT|DIALECT|TYPE|DRIVER))?)["'\])]* *===? *["'](pg|postgres(?:ql)?)["']/g
const REQUIRED = /^[^#\n]{0,200}?(?:environ\[|ENV\.fetch\()["']([A-Z]\w+)["'][\])](?! *(?:=[^=]|\{|do\b))/gm
const OPENS_DATABASE =
  /["']sqlite3?:(?!\/*:memory)|sqlite3\.connect\(|\/sqlite"|node:sqlite|new \\?(SQLite3|PDO|mysqli)\(|(mysqli|pg)_connect\(|\bSQLAlchemy\(/
const EXAMPLES = ['.env.example', '.env.sample', '.env.template', '.env.dist', '.example.env']

export interface AppVariables {
  /** The names that its code or its example file mentions. */
  read: Set<string>
  /** The values with which variables select PostgreSQL, as in `getenv("DB") == "postgres"`. */
  selectors: Map<string, string>
  /** Those that it reads without a default, in a way that fails if they are missing. */
  required: Set<string>
  /** The first file that opens a database with a driver that its language or ORM has built in. */
  opensDatabase: string | undefined
  example: { file: string; names: string[] } | undefined
}

/** Searches an app's source for the environment variables that it reads. It misses names that the code computes. */
export async function appVariables(folder: string): Promise<AppVariables> {
  const file = EXAMPLES.find((each) => text(folder, each) !== '')
  const example = file === undefined ? undefined : { file, names: text(folder, file).match(/^[A-Z]\w*(?==)/gm) ?? [] }
  const read = new Set<string>(example?.names)
  const required = new Set<string>()
  let opensDatabase: string | undefined
  const selectors = new Map<string, string>()
  const paths = (await findSource(folder, folder)).paths.filter((path) => CODE.test(path) && !NOT_SERVED.test(path))
  // Settings are near the top.
  for (const path of paths.sort((a, b) => a.split('/').length - b.split('/').length).slice(0, FILES_MAX)) {
    const source = (statsOf(folder, path)?.size ?? 0) > FILE_BYTES_MAX ? '' : text(folder, path)
    const namesOf = (pattern: RegExp): string[] =>
      [...source.matchAll(pattern)].flatMap(([, list = '']) => list.split(/[\s,]+/))
    const fields = /\(BaseSettings\)|\b(createEnv|cleanEnv|Env\.create)\(/.test(source) ? namesOf(FIELD) : []
    for (const name of [...namesOf(READ), ...namesOf(UNPACKED), ...fields.map((each) => each.toUpperCase())])
      if (/^[A-Z][A-Z\d_]+$/.test(name)) read.add(name)
    for (const [, name = '', value = ''] of source.matchAll(SELECTS_POSTGRES)) selectors.set(name, value)
    for (const name of namesOf(REQUIRED)) required.add(name)
    if (OPENS_DATABASE.test(source)) opensDatabase ??= path
    if (/dj_database_url|env\.db(_url)?\(|["']DATABASE_URL["']/.test(source)) read.add('DATABASE_URL')
  }
  return { read, selectors, required, opensDatabase, example }
}
