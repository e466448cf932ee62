import { existsSync, globSync, lstatSync } from 'node:fs'
import { dirname, join, resolve, sep } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { tryOr } from '../../base/try-or.ts'

/* Finds the files that a module names by their place relative to itself, such as templates and the scripts of workers, without running it. */

const STRING = String.raw`'[^'\n\\]*'|"[^"\n\\]*"|${'`[^`\\n\\\\]*`'}`
const MODULE_URL = String.raw`import\.meta\.url`
const MODULE_FILE = String.raw`import\.meta\.filename|__filename|(?:\w+\.)?fileURLToPath\(\s*${MODULE_URL}\s*\)`
const MODULE_FOLDER = String.raw`import\.meta\.dirname|__dirname|\b(?:\w+\.)?dirname\(\s*(?:${MODULE_FILE})\s*\)`
const AS_URL = new RegExp(
  String.raw`(?<=new URL\(\s*)(?:${STRING})(?=\s*,\s*${MODULE_URL})|(?<=import\.meta\.resolve\(\s*)(?=.\.)(?:${STRING})`,
  'g',
)
const FROM_WORKING_FOLDER = new RegExp(
  String.raw`(?<=\b(?:readFile|readdir|createReadStream|Worker|fork)(?:Sync)?\(\s*)(?=.\.\./)(?:${STRING})`,
  'g',
)
const OWN_LOCATION = new RegExp(String.raw`${MODULE_FOLDER}|,\s*${MODULE_URL}`)
const WITH_VARIABLE = new RegExp(String.raw`(?:${MODULE_FOLDER})\s*,\s*[\w.]|new URL\(\s*[\w.]+\s*,\s*${MODULE_URL}`)
/** Matches the start of a declaration such as `const root = path.join(`, up to the path. */
const DECLARATION = /\b(?:const|let|var)\s+(\w+)\s*(?::\s*\w+\s*)?=\s*(?:[\w.]+\(\s*|new URL\(\s*)*$/
const DECLARATION_LENGTH_MAX = 120
/** Stands for whatever is appended to a string with `+`. */
const CONTINUED = '${}'
const COMPUTED = /\$\{[^}]*\}/g

/** A path in a module's source. */
export interface FileReference {
  /** The path, or if part of it is computed, the folder in which that part begins. */
  path: string
  /** The rest as a glob pattern, if there is one. */
  pattern: string | undefined
  index: number
  length: number
  /** Returns the code that replaces this reference if `path` is moved. The new path starts at the module's folder, unless {@link isFromRoot}. */
  rewritten(path: string): string
  /** Whether the path starts at the working directory. */
  isFromRoot?: true
}

/**
 * Lists the paths that a module builds from its own location. A folder that contains the module is not listed, but the paths that are built from it are.
 * @param root the service's folder, which is its working directory
 */
export function fileReferences(module: string, source: string, root: string): FileReference[] {
  const here = dirname(module)
  const folderCode = module.endsWith('.cjs') || !/\bimport\.meta\b/.test(source) ? '__dirname' : 'import.meta.dirname'
  const references: FileReference[] = []
  const anchors = new Map([[MODULE_FOLDER, here]])

  const add = (match: RegExpExecArray, base: string, text: string, render: (path: string) => string): void => {
    const [fixed, computed] = splitAtComputed(text)
    const path = join(base, fixed)
    if (computed === '' && isWithin(here, path)) {
      const [, name] =
        DECLARATION.exec(source.slice(Math.max(0, match.index - DECLARATION_LENGTH_MAX), match.index)) ?? []
      if (name !== undefined && !anchors.has(name)) anchors.set(name, resolve(path))
      return
    }

    const rest = computed === '' ? (fixed.endsWith('/') ? '/' : '') : `/${computed}`
    references.push({
      path: resolve(path),
      pattern: computed === '' ? undefined : computed.replace(COMPUTED, '*'),
      index: match.index,
      length: match[0].length,
      rewritten: (moved) => render(moved + rest.replace(CONTINUED, '')),
    })
  }

  const asTemplate = (path: string): string => `\`${path}\``
  for (const match of source.matchAll(AS_URL)) {
    const text = match[0].slice(1, -1)
    if (!/^(\w+:|\/|\$\{)/.test(text)) add(match, here, text, asTemplate)
  }

  // A map's iterator also visits the entries that are added meanwhile.
  for (const [anchor, base] of anchors) {
    const start = String.raw`(?<![\w$.])(?:${anchor})(?![\w$])`
    for (const match of source.matchAll(new RegExp(String.raw`(?<!\$\{)${start}((?:\s*[,+]\s*(?:${STRING}))*)`, 'g'))) {
      const [, list = ''] = match
      const parts = [...list.matchAll(new RegExp(String.raw`([,+])\s*(${STRING})`, 'g'))]
      const text = parts.map(([, sign, part = '']) => (sign === ',' ? '/' : '') + part.slice(1, -1)).join('')
      const isContinued = text !== '' && /^\s*\+/.test(source.slice(match.index + match[0].length))
      add(match, base, isContinued ? text + CONTINUED : text, (path) => `${folderCode} + \`/${path}\``)
    }
    for (const match of source.matchAll(new RegExp(String.raw`\$\{${start}\}((?:\$\{[^}]*\}|[^${'`'}\s'"])*)`, 'g')))
      add(match, base, match[1] as string, (path) => `\${${folderCode}}/${path}`)
  }

  const count = references.length
  if (isWithin(module, root))
    for (const match of source.matchAll(FROM_WORKING_FOLDER)) add(match, root, match[0].slice(1, -1), asTemplate)
  return references.map((reference, index) => (index < count ? reference : { ...reference, isFromRoot: true }))
}

/** Whether a module builds paths from its own location that {@link fileReferences} cannot follow. @param isAnyFound whether it followed any */
export function mayReadOtherFiles(source: string, isAnyFound: boolean): boolean {
  return (isAnyFound ? WITH_VARIABLE : OWN_LOCATION).test(source)
}

/** Splits `mails/${name}.html` into `mails/` and `${name}.html`. */
function splitAtComputed(text: string): [fixed: string, computed: string] {
  const at = text.indexOf('${')
  if (at < 0) return [text, '']

  const end = text.lastIndexOf('/', at) + 1
  return [text.slice(0, end), text.slice(end)]
}

/**
 * Lists the files and links that a reference may mean. It lists nothing for a folder that contains the service, and skips the packages and
 * hidden entries below a folder.
 * @param root the service's folder
 */
export function referencedFiles({ path, pattern }: FileReference, root: string): string[] {
  const facts = tryOr(() => lstatSync(path), undefined)
  if (!facts?.isDirectory()) {
    // A worker's script may be named as it would be after compiling.
    const file = facts ? path : path.replace(/(?<=\.m?)js$/, 'ts')
    return pattern === undefined && (facts || existsSync(file)) ? [file] : []
  }
  if (isWithin(root, path) && (pattern === undefined || /^\*+(\/|$)/.test(pattern))) return []

  const exclude = ({ name }: { name: string }): boolean => name === 'node_modules'
  const entries = globSync(pattern ?? '**', { cwd: path, withFileTypes: true, exclude })
  const files = entries
    .filter((entry) => !entry.isDirectory())
    .map(({ parentPath, name }) => resolve(path, parentPath, name))
  return files.filter((file) => file.startsWith(path + sep)).sort()
}
