/* Tells the variables that an app cannot do without from those that have a default or switch on a feature. */
import type { CodeFile } from './app-code.ts'

const SCRIPT = /\.[cm]?[jt]sx?$/
/** Ways of reading a variable that fail if it is missing, by the kind of file. */
const FAILING_READS: readonly [file: RegExp, call: RegExp][] = [
  [
    /\.py$/,
    /(?:os\.environ\[|\b(?:env(?:\.(?!get\b)\w+)?|(?<!\.)config)\()["']([A-Z]\w+)["'](?:, *cast=[\w()]+?)?[\])](?! *=[^=])/g,
  ],
  [
    /\.py$/,
    /(?:\b(?:int|float)\(|(?=os\.[\w.]+\(["']\w+["']\)\.))os\.(?:getenv|environ\.get)\(["']([A-Z]\w+)["']\)[).]/g,
  ],
  [/\.(rb|ya?ml)$/, /ENV\.fetch\(["']([A-Z]\w+)["']\)(?! *(?:\{|do\b))/g],
  [SCRIPT, /(?:process\.env\.(?=\w+!(?!=| *[|?]))|getOrThrow(?:<\w+>)?\(["'])([A-Z]\w+)/g],
  [SCRIPT, /if \(!(?:process\.)?env\.([A-Z]\w+)\)\s*\{?\s*(?:console\..{1,200}\s+)?(?:throw\b|process\.exit)/g],
  [SCRIPT, /\b(?:invariant|assert)\(\s*process\.env\.([A-Z]\w+) *[,)]/g],
  [SCRIPT, /\.get\(["']([A-Z]\w+)["']\)\s*\.required\(\)/g],
  [SCRIPT, /\{([\w\s,]{1,400})\} *from ["']\$env\/static/g],
  // A message such as "TOKEN or TOKEN_FILE must be set" does not make the alternative necessary.
  [/./, /\b(?<![A-Z\d] or )([A-Z]+_[A-Z\d_]+)(?: (?:env|environment) var\w*)? (?:must be set|is required)/g],
  [
    /./,
    /\b(?:throw|raise|panic|Fatal|Errorf|errors\.New).{0,80}?\b([A-Z]+_[A-Z\d_]+)[ a-z]{0,25} not (?:set|defined)/g,
  ],
  [
    /./,
    /(?:(?:[mM]ust|[rR]equired?)_?(?:[gG]et_?)?[eE]nv\w{0,9}|[eE]nvOr(?:Throw|Panic|Die|Fail))\(["']([A-Z]\w+)["']\)/g,
  ],
  [/\.(java|kt)$/, /(?:requireNonNull\(\s*System\.getenv|getRequiredProperty)\("([A-Z]\w+)"/g],
  [/\.exs?$/, /System\.(?:fetch_env!\(|get_env\((?="\w+"\) *\|\|\s*raise))"([A-Z]\w+)/g],
  [/\.rs$/, /env::var\("([A-Z]\w+)"\)\s*\.(?:expect|unwrap)\(/g],
]
/** A read that yields an empty value if the variable is missing. */
const PLAIN_READ =
  /(?:process|import\.meta|Bun)\.env(?:\.|\[["'])([A-Z]\w+)(?:["']\])?|(?:os\.(?:[gG]etenv|environ\.get)|System\.getenv|[cC]onfigService\.get(?:<\w+>)?)\(["']([A-Z]\w+)["']\)/g
const READS_PER_FILE_MAX = 200
const HANDLER_LINES_MAX = 4
const CONTEXT_CHARACTERS = 120
/** A property of a class that class-validator checks, after its decorators. */
const VALIDATED_PROPERTY = /^[ \t]+(@[^;]{1,600}?)\n[ \t]+([A-Z][A-Z\d_]+)\b(.*)/gm
const OPTIONAL_FIELD = /^[ \t]+([A-Z][A-Z\d_]+): .{0,200}\.(?:optional|nullish|default)\(/gm
const FAILS = String.raw`[\s{:]*(?:(?:console\.|s?log|fmt\.|print).*\s+)?(?:throw\b|raise\b|panic\(|log\.Fatal|(?:os|sys|process)\.[eE]xit|return .*(?:errors\.New|Errorf))`

/** How the code treats a missing variable: it stops, it has a default or a test, or it uses the empty value. */
type Handling = 'fails' | 'copes' | 'ignores'

/** Lists the variables for which a file raises an error if they are missing. */
export function failingReads([path, source]: CodeFile): string[] {
  // Unless it comes from the module os, `environ` is usually a WSGI request.
  const code = source.includes('from os import') ? source.replaceAll(' environ[', ' os.environ[') : source
  const matches = FAILING_READS.flatMap(([file, call]) => (file.test(path) ? [...code.matchAll(call)] : []))
  const listed = matches.flatMap(([, list = '']) => list.split(/[\s,]+/))
  const reads = plainReads(source)

  // django-environ takes its defaults from a schema.
  const isOptional = (name: string): boolean => source.includes(`${name}=(`) || isGuarded(name, source)

  return [
    ...listed.filter((name) => !isOptional(name)),
    ...reads.flatMap(([name, handling]) => (handling === 'fails' ? name : [])),
    ...(path.endsWith('.go') ? requiredGoFields(source) : []),
    ...requiredByJsonSchema(source),
    ...validatedProperties(source).flatMap((property) => (property.isOptional ? [] : property.name)),
  ]
}

/** Whether a file sets a variable itself, catches the error, or asks whether it has a value before it uses it. */
function isGuarded(name: string, source: string): boolean {
  const lines = source.split('\n').map((line) => line.trim().replaceAll("'", '"'))

  return lines.some((line, index) => {
    if (!line.includes(name)) return false
    if ([`"${name}" in `, `setdefault("${name}"`, `"${name}"] = `].some((each) => line.includes(each))) return true
    if (lines[index - 1] === 'try:') {
      const handler = lines.slice(index, index + HANDLER_LINES_MAX).join('\n')
      return handler.includes('except KeyError') && !handler.includes('raise') && !handler.includes('exit(')
    }

    const condition = ` ${line}`.split(' if ')[1] ?? ''
    const isNegated = ['(!', 'not os', '==', 'is None', 'environ['].some((each) => condition.includes(each))
    return condition.includes(name) && !condition.startsWith('!') && !condition.startsWith('not ') && !isNegated
  })
}

/** Finds the variables that the code uses without any default or test, each with the first file that does. */
export function uncheckedReads(code: readonly CodeFile[]): Map<string, string> {
  const files = new Map<string, string>()
  const checked = new Set(code.flatMap(([, source]) => optionalBySchema(source)))

  for (const [path, source] of code)
    for (const [name, handling] of plainReads(source)) {
      if (handling === 'copes') checked.add(name)
      else if (!files.has(name)) files.set(name, path)
    }

  return new Map([...files].filter(([name]) => !checked.has(name)))
}

function plainReads(source: string): [name: string, handling: Handling][] {
  return Array.from(source.matchAll(PLAIN_READ).take(READS_PER_FILE_MAX), (match) => {
    const before = source.slice(Math.max(0, match.index - CONTEXT_CHARACTERS), match.index)
    const line = before.slice(before.lastIndexOf('\n') + 1)
    const after = source.slice(match.index + match[0].length)
    return [match[1] ?? match[2] ?? '', handlingOf(line, after)]
  })
}

/** @param before the text of the line before a read @param after the rest of the file */
function handlingOf(before: string, after: string): Handling {
  if (/\bif\b|[!?|&] *$|\bor +$|\b(Boolean|bool|ofNullable|Or)\($/.test(before)) return 'copes'
  if (/^(?: as \w+|!|, *10)?\)*\s*(\|\||&&|\?|[!=]=)|^\)* +(or|and|is|in|if)\b/.test(after)) return 'copes'

  const local = /\b(\w+)(?:: *\w+)? *(?::?=|:) *$/.exec(before)?.[1]
  if (local === undefined) return 'ignores'

  const field = String.raw`(?:\w+\.)*${local}\b`
  const isMissing = String.raw`(?:(?:!|not )${field}|${field} (?:is None|===? (?:""|null|undefined)))`
  if (new RegExp(String.raw`\bif \(?${isMissing}\)?${FAILS}`).test(after)) return 'fails'

  const isTested = new RegExp(String.raw`\bif\b.{0,80}\b${local}\b|\b${local} *(\|\||&&|\?| or )`).test(after)
  return isTested ? 'copes' : 'ignores'
}

function validatedProperties(source: string): { name: string; isOptional: boolean }[] {
  if (!source.includes('class-validator')) return []

  return Array.from(source.matchAll(VALIDATED_PROPERTY), ([, decorators = '', name = '', type = '']) => ({
    name,
    isOptional: /IsOptional|ValidateIf/.test(decorators) || type.includes('='),
  }))
}

/** Reads the schema of @fastify/env or env-schema. They fill in the defaults before they check the list. */
function requiredByJsonSchema(source: string): string[] {
  if (!/["'](@fastify\/env|fastify-env|env-schema)["']/.test(source)) return []

  const list = /\brequired["']?: *\[([^\]]*)\]/.exec(source)?.[1] ?? ''
  const names = Array.from(list.matchAll(/["']([A-Z]\w+)["']/g), ([, name = '']) => name)
  return names.filter((name) => !new RegExp(String.raw`\b${name}["']?: *\{[^}]*\bdefault\b`).test(source))
}

function optionalBySchema(source: string): string[] {
  const properties = validatedProperties(source).flatMap(({ name, isOptional }) => (isOptional ? name : []))
  return [...properties, ...Array.from(source.matchAll(OPTIONAL_FIELD), ([, name = '']) => name)]
}

/** Reads the tags of caarlos0/env, cleanenv, envdecode, both envconfig packages, and Viper with a validator. */
function requiredGoFields(source: string): string[] {
  const prefixed = source.matchAll(/\b(\w+) +`[^`\n]*(?:envPrefix:"|env-prefix:"|prefix=)(\w+)/g)
  const prefixes = new Map(Array.from(prefixed, ([, type, prefix]) => [type, prefix]))
  const appPrefix = /envconfig\.(?:Must)?Process\("(\w*)"/.exec(source)?.[1]

  const names: string[] = []
  let struct: string | undefined
  for (const line of source.split('\n')) {
    struct = /\b(\w+) +struct *\{/.exec(line)?.[1] ?? struct
    const [, field = '', tags = ''] = /^\s*(\w+)[^`]*`(.*)`/.exec(line) ?? []
    if (!/[", ](required|notEmpty)[",]|required:"true"/.test(tags) || /default[:=]/i.test(tags)) continue

    const tagged = /\b(?:env|envconfig|mapstructure):"([A-Z]\w+)/.exec(tags)?.[1]
    if (tagged !== undefined) names.push((prefixes.get(struct) ?? '') + tagged)
    else if (appPrefix !== undefined && tags.includes('required:')) names.push(untaggedName(appPrefix, field, tags))
  }
  return names
}

function untaggedName(prefix: string, field: string, tags: string): string {
  const wordBoundary = /(?<=[a-z\d])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/
  const words = tags.includes('split_words:"true"') ? field.split(wordBoundary) : [field]
  return [prefix, ...words].filter(Boolean).join('_').toUpperCase()
}
