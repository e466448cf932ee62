/* Reads an app's code for signs of what it needs. Patterns miss things, so nothing but `p2p init` and warnings may depend on them. */
import { statsOf, text } from './project.ts'

/** A file of an app's own code, without its comment lines. */
export type CodeFile = readonly [path: string, source: string]

const FILES_MAX = 2_000
const FILE_BYTES_MAX = 256 * 1_024
const CODE =
  /\.([cm]?[jt]sx?|vue|svelte|astro|py|rb|php|go|java|kt|exs?|rs|prisma)$|^config\/.*\.(ya?ml|json)$|^bin\/www$|\/application(-prod\w*)?\.(properties|ya?ml)$/
const NOT_SERVED =
  /(^|\/)(\.|(_*tests?_*|spec|e2e|cypress|docs?|examples?|vendor|static|scripts|tasks|seed(er)?s|stubs)\/|(conftest|seed|(playwright|vitest|jest|cypress)\.config)\.|(environments|settings|config)\/(dev|development|local|test|testing|ci|staging)\.)|[._](test|spec|min|d)\.|(^|\/)public\/.*(?<!\.php)$/
export const COMMENT = /^[ \t]*(#|\/\/|\/?\*).*/gm

/** What precedes the folder of uploads in Multer's options, in a constant, and in the settings of a Java app. */
const BEFORE_UPLOADS = [
  /(?:multer\(\{\s*dest:|\bdestination:|\bcb\(null,(?= *["'`][./\w-]*(?:uploads?|images)\b)) *["'`]/,
  /(?:UPLOADS?_(?:FOLDER|DIR)|[uU]ploads?(?:Folder|Dir))\w*["'\]]* *:?= *(?:Paths?\.(?:get|of)\()?["'`]/,
  /^ *(?:[\w-]+\.)*(?:uploads?[.-](?:dir|directory|folder|path)|storage\.location)(?:=|: +)["']?(?:\$\{\w+:)?/,
]
const RELATIVE_FOLDER = /(?:\.\/)?(\w[\w-]*(?:\/[\w-]+)*)\/?(?:["'`}]|$)/

/** The first group that matches is the sign's value. */
const SIGNS = {
  /** With a driver that its language or ORM has built in. */
  opensDatabase:
    /["']sqlite3?:(?!\/*:memory)|sqlite3\.connect\(|\/sqlite"|(node|bun):sqlite|new \\?(SQLite3|PDO|mysqli)\(|(mysqli|pg)_connect\(|\bSQLAlchemy\(/,
  /** The relative path of a SQLite file. */
  sqliteFile:
    /["'`](?:jdbc:sqlite:|sqlite(?:\+\w+)?:\/\/\/|file:)?(?:\.\/)?((?:\w[\w-]*\/)?\w[\w.-]*\.(?:db|sqlite3?))["'`?]/,
  /** The same, where Go or Java opens it or has it as a default, so that it is not just the end of a path. */
  wholeSqlitePath:
    /(?:(?:"sqlite3?", *|sqlite\.Open\(|[dD]efault:|= *|\("[A-Z_]+", *)"(?:file:)?|"jdbc:sqlite:)(?:\.\/)?((?:\w[\w-]*\/)*\w[\w.-]*\.(?:db|sqlite3?))["?]/,
  /** The URL of a database that runs inside a Java app. */
  embeddedUrl: /[(=] *"(jdbc:(?:h2:(?!tcp|ssl)|hsqldb:(?:mem|file)|derby:(?!\/\/))[^"\n]+)"/,
  /** The code passes SQLite a path, or makes the URL from one. */
  takesSqlitePath: /["'/]better-sqlite3["']|`file:\$\{|["']file:["'] *\+/,
  /** By default, Django and Rails keep these in each instance. */
  usesCache:
    /\bcache_page\b|django\.core\.cache import|LocMemCache|CacheMiddleware|InMemoryChannelLayer|sessions\.backends\.(?:cache|file)|Rails\.cache\b/,
  /** Without settings, node-postgres reads PGHOST and the other variables of libpq. */
  usesPgVariables: /\bnew (?:(?:pg\.)?Pool|pg\.Client)\(\s*\)/,
  createsTables:
    /\.create_all\b|\bAutoMigrate\(|\b(?:[sS]equelize|db)\s*\.sync\(|synchronize: *true|migrationsRun: *true|\bmigrate\.New\w*\(|[mM]igrator(?:\(\))?\.up\(|goose\.Up|\.Schema\.Create\(|generate_schemas|^[^-\n]{0,200}CREATE TABLE IF NOT EXISTS/m,
  emptiesTables: /\.sync\(\{ *force: *true/,
  /** A variable by which the app recognises another platform. */
  platform:
    /["'.](DYNO|RENDER|FLY_APP_NAME|RAILWAY_ENVIRONMENT|WEBSITE_HOSTNAME)(?:["']\)? +(?:not )?in os\.environ|["'][\])])/,
  port: /(?:\.listen\(\s*(?:\{\s*port: *)?|\b(?:const|let|var) (?:port|PORT)(?:: number)? = |(?:ListenAndServe|\.Run|\.Start|\.Listen)\("[\w.]*:|\bAddr: +"[\w.]*:|\.run\([^)\n]{0,80}\bport=|\.start\()(\d{4})\b/,
  listens: /\blisten\b|\bserve\(|\.start\(|startStandaloneServer\(/,
  /** The folder that receives uploads. */
  uploads: new RegExp(`(?:${BEFORE_UPLOADS.map(({ source }) => source).join('|')})${RELATIVE_FOLDER.source}`, 'm'),
  writesFiles:
    /\b(?:writeFile|appendFile)(?:Sync)?\(|createWriteStream\(|transports\.File\(|DailyRotateFile\(|move_uploaded_file\(|file_put_contents\(/,
  needsEnvFile:
    /(godotenv)\.Load\([^)]{0,40}\)(?:;|\s+if) err != nil \{\s+(?:log\.Fatal|panic)|SetConfigFile\("\.env"\)|Dotenv::create\w+\([^)]{0,80}\)(?:;\s+\$dotenv)?->load\(/,
  absolutePath: /["'`]((?:\/var\/(?:data|lib|log|www)|\/mnt)\/[\w./-]*)["'`]/,
  /** The subfolder whose build the server sends to browsers. */
  servedFolder: /["'/](client|frontend|web|ui)(?:\/|["'], *["'])(?:build|dist)\b/,
  /** The subcommand of a Go program that starts its server. */
  serveCommand: /\b(?:Use|Name): +"(serve|server)["\s]/,
}

export type CodeSigns = Partial<Record<keyof typeof SIGNS, { file: string; value: string }>>

/** Returns the files that may run in production, those near the top first. */
export function appCode(folder: string, paths: readonly string[]): CodeFile[] {
  // A subfolder with its own packages is another app.
  const others = paths.flatMap((path) => /^(.+\/)package\.json$/.exec(path)?.[1] ?? [])
  const isOwn = (path: string): boolean =>
    !others.some((other) => path.startsWith(other) && /(^|\/)(client|front-?end|ui|mobile)\/$/.test(other))
  return paths
    .filter((path) => CODE.test(path) && !NOT_SERVED.test(path) && isOwn(path))
    .sort((a, b) => a.split('/').length - b.split('/').length)
    .slice(0, FILES_MAX)
    .filter((path) => (statsOf(folder, path)?.size ?? 0) <= FILE_BYTES_MAX)
    .map((path) => [path, text(folder, path).replaceAll(COMMENT, '')])
}

/** Finds a folder that git ignores, and that the code names as the place of its data. */
export function dataFolder(folder: string, code: readonly CodeFile[]): string | undefined {
  return text(folder, '.gitignore')
    .match(/(?<=^\/?)\w[\w-]*(?=(\/\*?)?$)/gm)
    ?.find((name) => {
      const purpose = /^(data|storage)$/.test(name) ? '' : '(data|save|storage)_?'
      const setting = String.raw`${purpose}(dir|directory|path|folder)["']? *[=:].{0,60}["'](\.?/)?${name}/?["']`
      const pattern = new RegExp(setting, 'i')
      return code.some(([, source]) => pattern.test(source))
    })
}

/**
 * Finds the first file with each sign. Migrations do not count, because they run only when a command applies them.
 * @param ofServer the part of the code that the server runs. Only that creates tables when it starts
 */
export function codeSigns(code: readonly CodeFile[], ofServer = code): CodeSigns {
  const signs = Object.entries(SIGNS).flatMap(([name, pattern]) => {
    const files = name === 'createsTables' ? ofServer : code
    const [file, source = ''] =
      files.find(([path, each]) => !/migrat(e|ions?)[/.]/.test(path) && pattern.test(each)) ?? []
    return file === undefined ? [] : [[name, { file, value: pattern.exec(source)?.[1] ?? '' }]]
  })
  return Object.fromEntries(signs) as CodeSigns
}
