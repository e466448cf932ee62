import { readdirSync } from 'node:fs'
import { join, relative } from 'node:path'
import type { CodeFile } from './app-code.ts'
import { dependencyNames } from './dependencies.ts'
import { type JavaVariable, javaVariables } from './java-variables.ts'
import { matches, text } from './project.ts'
import { failingReads, uncheckedUse } from './required-variables.ts'
import { pydanticFields } from './pydantic-settings.ts'

const READ = /(?:env\w{0,12}|environ|(?<!app\.)config(?:Service)?)(?:\.\w+)?(?:\.|(?:<\w+>)?[([]\s*["'])(\w+)/gi
/** A tag of a Go struct, and a placeholder in the settings of Spring or Quarkus. */
const BOUND = /(?:\b(?:env|envconfig|mapstructure):"|^[ \t]*[\w.%-]+ *[=:].{0,200}?\$\{)([A-Z]\w+)/gm
const OF_SYMFONY = /%env\((?:\w+:)*([A-Z]\w+)\)%/g
const UNPACKED = /\{([\w\s,]{1,400})\} *(?:= *process\.env|from ["']\$env)/g
const SCHEMA_FIELD = /^[ \t]+([A-Z][A-Z\d_]+): *(?:z|Joi|joi|yup|v|Env)\./gm
const SELECTS_POSTGRES =
  /\b((?:DB|DATABASE)(?:_(?:ENGINE|CLIENT|DIALECT|TYPE|DRIVER))?)["'\])]* *===? *["'](pg|postgres(?:ql)?)["']/g
/** A variable and its default: in a call, after an operator, in a Go tag or test, in a schema, or in a typed field. */
const DEFAULTS = [
  /(?:[eE]nv\w{0,12}(?:\.\w+)?|config|SetDefault)\(\s*["']([A-Z]\w+)["'],\s*(?:default *= *)?["']([^"'\n]{1,300})/g,
  /\b([A-Z][A-Z\d_]+)["'\])]*\s+(?:\|\||\?\?|or)[\s\\]+["'`]([^"'`\n]{1,300})/g,
  /\benv(?:config)?:"([A-Z]\w+)[^`\n]{0,80}[dD]efault(?::"|=)([^"\n]{1,300})/g,
  /Getenv\("([A-Z]\w+)"\)\s+if [\w.]+ == "" \{\s+[\w.]+ = "([^"\n]{1,300})/g,
  /^[ \t]+([A-Z][A-Z\d_]+): .{0,80}\.default\(["']([^"'\n]{1,300})/gm,
  /^ {4}([A-Z][A-Z\d_]+): [^=\n]{1,60}= (?:["']|(?=\[))((?<=["'])[^"'\n]{1,300}|\[.{0,300})/gm,
]
/** A variable whose default is a URL. */
const DEFAULT_URL =
  /\b([A-Z][A-Z\d_]+)["'\])]* *(?:,|\|\||\?\?|or|:)[\s\\]*(?:default *= *)?["'`]?([a-z][\w+:]{1,30}:\/\/)/g
const EXAMPLE = /^\.?env([._-]\w+)?[._-](example|sample|template|dist)([._-]\w+)?$|^\.?(example|sample|app)\.env$/
/** The variables that a package reads itself, with an example of each. */
const OF_PACKAGES: readonly [RegExp, Record<string, string>][] = [
  [/^next-auth$/, { NEXTAUTH_SECRET: '', NEXTAUTH_URL: 'http://localhost', AUTH_TRUST_HOST: 'true' }],
  [/^@auth\/(sveltekit|express|qwik)$/, { AUTH_SECRET: '', AUTH_TRUST_HOST: 'true' }],
  [/^better-auth$/, { BETTER_AUTH_SECRET: '', BETTER_AUTH_URL: 'http://localhost' }],
  [/^nuxt-auth-utils$/, { NUXT_SESSION_PASSWORD: '' }],
  [/^@clerk\/nextjs$/, { CLERK_SECRET_KEY: '', NEXT_PUBLIC_CLERK_PUBLISHABLE_KEY: '' }],
]

const MENTIONS_MAX = 20
const STATEMENT_LINES_MAX = 3

export interface AppVariables {
  /** The names that its code, its packages or its example file mention. */
  read: Set<string>
  /** The values with which variables select PostgreSQL, as in `getenv("DB") == "postgres"`. */
  selectors: Map<string, string>
  /** Those that its settings, its packages or a call that fails without them demand, each with the file that does. */
  required: Map<string, string>
  /** Those that its example file lists and its code uses without any default or test, each with the file that does. */
  expected: Map<string, string>
  /** The defaults in its code. They may be credentials. */
  defaults: Map<string, string>
  /** The other variables that together make one unnecessary, as SPRING_DATASOURCE_URL does for that property's. */
  overrides: Map<string, string[]>
  /** For each address, the other variables that the code names in its default. */
  ingredients: Map<string, string[]>
  /** The values in its example file. They are for development, and may be credentials. */
  examples: Map<string, string>
  exampleFile: string | undefined
  /** The scheme of each variable whose example or default is a URL, such as `postgresql+asyncpg`. */
  schemes: Map<string, string>
}

/** Searches an app's source for the environment variables that it reads. It misses names that the code computes. `root` is its workspace, or else its folder. */
export function appVariables(
  { folder, root, hasCommittedEnv }: { folder: string; root: string; hasCommittedEnv: boolean },
  code: readonly CodeFile[],
  javaProfiles?: string,
): AppVariables {
  const candidates = [folder, root].flatMap((each) =>
    readdirSync(each)
      .filter((name) => EXAMPLE.test(name) && !/test|docker|ci\b/.test(name))
      .sort((a, b) => Number(b.includes('prod')) - Number(a.includes('prod')) || a.length - b.length)
      .map((name) => relative(folder, join(each, name))),
  )
  const exampleFile = [...candidates, ...(hasCommittedEnv ? ['.env'] : [])].find((each) => text(folder, each) !== '')
  const examples = valuesIn(text(folder, exampleFile ?? ''))
  const dependencies = dependencyNames(folder)
  const implied = OF_PACKAGES.filter(([pattern]) => dependencies.some((name) => pattern.test(name))).flatMap(
    ([, variables]) => Object.entries(variables),
  )
  for (const [name, value] of implied) if (value !== '') examples.set(name, value)
  const required = failingReads(code)
  for (const [name] of implied) required.set(name, 'a package')
  for (const name of requiredBySchema(text(folder, '.env.schema'))) required.set(name, '.env.schema')
  const read = new Set([...examples.keys(), ...required.keys()])
  const selectors = new Map<string, string>()
  const urls: [name: string, value: string][] = []
  for (const [path, source] of code) {
    for (const name of namesIn([path, source])) read.add(name)
    for (const [, name = '', value = ''] of source.matchAll(SELECTS_POSTGRES)) selectors.set(name, value)
    for (const [, name = '', value = ''] of source.matchAll(DEFAULT_URL)) urls.push([name, value])
    if (/dj_database_url|env\.(dj_)?db(_url)?\(\)|["']DATABASE_URL["']/.test(source)) read.add('DATABASE_URL')
    if (source.includes('.from_prefixed_env()')) read.add('FLASK_SECRET_KEY')
    if (source.includes('gin-gonic/gin') && /\b(r|router|engine)\.Run\(\)/.test(source)) read.add('PORT')
  }
  // Only the schemes of a developer's own .env are used.
  const schemes = [...urls, ...valuesIn(text(folder, '.env')), ...examples].flatMap(([name, value]) => {
    const scheme = /^([a-z][\w+:]*?):\/\/|^(file|sqlite3?):/.exec(value)?.slice(1).join('')
    return scheme !== undefined && read.has(name) ? [[name, scheme] as const] : []
  })

  const variables: AppVariables = {
    read,
    selectors,
    required,
    expected: new Map(),
    defaults: defaultsIn(code),
    overrides: new Map(),
    ingredients: ingredientsIn(code, read),
    examples,
    exampleFile,
    schemes: new Map(schemes),
  }
  addJavaVariables(variables, javaVariables(folder, code, javaProfiles))
  addExpected(variables, code, text(folder, exampleFile ?? ''))
  return variables
}

function namesIn([path, source]: CodeFile): string[] {
  const patterns = [READ, UNPACKED, SCHEMA_FIELD, ...(/\.(go|properties|ya?ml)$/.test(path) ? [BOUND, OF_SYMFONY] : [])]
  const mentioned = patterns.flatMap((pattern) => matches(source, pattern)).flatMap((list) => list.split(/[\s,]+/))
  const fields = pydanticFields(source).map(({ name }) => name)

  return [...mentioned, ...fields].filter(isVariable)
}

function defaultsIn(code: readonly CodeFile[]): Map<string, string> {
  const matches = code.flatMap(([, source]) => DEFAULTS.flatMap((pattern) => [...source.matchAll(pattern)]))
  const defaults = new Map(matches.map(([, name = '', value = '']) => [name, value]))

  for (const { name, fallback } of code.flatMap(([, source]) => pydanticFields(source)))
    if (fallback !== undefined) defaults.set(name, fallback)
  return defaults
}

function ingredientsIn(code: readonly CodeFile[], read: ReadonlySet<string>): Map<string, string[]> {
  const addresses = [...read].filter((name) => ['URL', 'URI', 'DSN', 'STRING'].some((end) => name.endsWith(end)))
  const ingredients = new Map<string, string[]>()

  for (const name of addresses) {
    const statements = code.flatMap(([, source]) => statementsAfter(name, source)).join('\n')
    ingredients.set(
      name,
      [...read].filter((other) => statements.includes(other)),
    )
  }
  return ingredients
}

/** Returns the rest of each line that has a name, with the lines that continue it. */
function statementsAfter(name: string, source: string): string[] {
  return source
    .split(name, MENTIONS_MAX)
    .slice(1)
    .map((rest) => {
      const lines = rest.split('\n', STATEMENT_LINES_MAX)
      const isOpen = ['(', '||', '??', '='].some((end) => lines[0]?.trimEnd().endsWith(end))
      return isOpen ? lines.join('\n') : (lines[0] ?? '')
    })
}

function addJavaVariables({ read, required, defaults, overrides }: AppVariables, found: readonly JavaVariable[]): void {
  for (const { name, file, fallback, override = name } of found) {
    read.add(name)
    if (fallback !== undefined) {
      defaults.set(name, fallback)
      continue
    }

    required.set(name, file)
    overrides.set(name, [...(overrides.get(name) ?? []), override])
  }
}

/** @param example the text of the example file, in which a comment may call a line or the rest of a paragraph optional */
function addExpected({ expected, defaults }: AppVariables, code: readonly CodeFile[], example: string): void {
  const optional = /^#.*\b(optional|only (if|for|when)|leave \w* ?(blank|empty)).*(\n.+)*|^\w.*#.*\boptional.*/gim
  const listed = valuesIn(example.replaceAll(optional, ''))

  for (const name of listed.keys()) {
    const file = defaults.has(name) ? undefined : uncheckedUse(name, code)
    if (file !== undefined) expected.set(name, file)
  }
}

/** Lists the variables without a value that Varlock's schema insists on. */
function requiredBySchema(source: string): string[] {
  const isDefault = !/@defaultRequired=(false|infer)/.test(source)
  return [...source.matchAll(/^((?:#.*\n){0,20})([A-Z]\w*)=[ \t]*(#.*)?$/gm)].flatMap(
    ([, above, name = '', beside = '']) =>
      !/@optional|@required=false/.test(above + beside) && (isDefault || /@required/.test(above + beside)) ? name : [],
  )
}

function isVariable(name: string): boolean {
  return /^[A-Z][A-Z\d_]*[A-Z\d]$/.test(name)
}

function valuesIn(source: string): Map<string, string> {
  const lines = source.matchAll(/^(?:export )?([A-Z]\w*) *= *(?:"(.*)"|'(.*)'|([^#\n]*))/gm)
  return new Map(Array.from(lines, ([, name = '', ...value]) => [name, value.join('').trim()]))
}
