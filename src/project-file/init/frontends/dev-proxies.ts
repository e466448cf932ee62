/* Reads which paths a frontend's development server, or its nginx, forwards to an API. It runs no configuration. */
import { posix } from 'node:path'
import { COMMENT } from '../../../builds/detect/app-code.ts'
import { matches, names, text } from '../../../builds/detect/project.ts'

export interface ProxyRule {
  file: string
  /** `/` stands for every request that is not for a page or a file. */
  path: string
  /** Undefined if the file computes it. */
  target: string | undefined
  /** What happens to `path` before the API gets a request. A host cannot do what `other` stands for. */
  rewrite: 'none' | 'strip' | 'other'
}

const SETTINGS_FILE =
  /^((vite|vue|webpack|rsbuild|nuxt|astro|quasar|craco|next)\.(config|dev)|proxy\.conf(ig)?|setupProxy)\b.*\.([cm]?[jt]s|json)$/
const NGINX_FILE = /^(nginx|default)[\w.-]*\.conf(\.template)?$/
const RULE_CHARACTERS_MAX = 1_000
const TARGET = /\b(?:https?|wss?):\/\/[^\s"'`;]+/

/** The paths that begin a rule: a key of a map, a list under a known key, or the first argument of a middleware. */
const RULE_START =
  /["'`](\^?\/[^"'`\s]*)["'`]\s*:(?!\s*["'`][/"'`])|(?:\b(?:context|source|pathFilter)["']?\s*:|\b(?:use|proxy|createProxyMiddleware)\()\s*(\[[^\]]{0,400}\]|["'`]\/[^"'`\s]*)/g
/** What a rule removes from a path and what it puts there, as a call of `replace` and as a map. */
const REPLACE_CALL = /\.replace\(\s*(.{1,80}?),\s*["'`]([^"'`]*)["'`]/
const REWRITE_MAP = /pathRewrite["']?\s*:\s*\{\s*(\S{1,80}?)\s*:\s*["'`]([^"'`]*)["'`]/

export function proxyRules(folder: string): ProxyRule[] {
  const rules = filesNamed(folder, SETTINGS_FILE).flatMap((file) => rulesIn(file, text(folder, file)))

  // Create React App and Vue CLI also take a single address.
  for (const file of ['package.json', 'vue.config.js']) {
    const [target] = matches(text(folder, file).replace(COMMENT, ''), /\bproxy["']?\s*:\s*["'](https?:[^"']+)/g)
    if (target !== undefined) rules.push({ file, path: '/', target, rewrite: pathOf(target) === '' ? 'none' : 'other' })
  }

  // Where both have a path, the rule for production counts.
  return [...nginxRules(folder), ...rules]
}

export function nginxRules(folder: string): ProxyRule[] {
  return filesNamed(folder, NGINX_FILE).flatMap((file) => {
    const source = text(folder, file).replace(COMMENT, '')
    const locations = source.matchAll(/\blocation\s+(?:[=^~*]+\s+)?(\S+)\s*\{([^}]{0,1000}?)proxy_pass\s+([^;\s]+)/g)

    return [...locations].flatMap(([, pattern = '', before = '', target = '']) =>
      prefixesOf(pattern).map((path): ProxyRule => {
        if (/\brewrite \S+ \/\$1/.test(before)) return { file, path, target, rewrite: 'strip' }

        // A target with a path, even "/", takes the place of the location.
        const forwarded = /\/\/[^/]+\//.test(target) ? pathOf(target) : path
        return { file, path, target, rewrite: rewriteOf(path, forwarded) }
      }),
    )
  })
}

function filesNamed(folder: string, pattern: RegExp): string[] {
  return ['.', 'src', 'config', 'nginx'].flatMap((place) =>
    names(folder, place)
      .filter((name) => pattern.test(name))
      .map((name) => posix.join(place, name)),
  )
}

function rulesIn(file: string, written: string): ProxyRule[] {
  const source = written.replace(COMMENT, '')
  if (!/proxy|rewrites/i.test(file + source)) return []

  const starts = [...source.matchAll(RULE_START)]
  return starts.flatMap((start, index) => {
    const [whole, key, list = ''] = start
    const body = source.slice(start.index + whole.length, starts[index + 1]?.index).slice(0, RULE_CHARACTERS_MAX)
    if (!isProxyBody(file, body)) return []

    const target = TARGET.exec(body)?.[0]
    const patterns = key === undefined ? matches(list, /["'`](\/[^"'`]*)/g) : [key]
    return patterns.flatMap(prefixesOf).map((path) => {
      const forwarded = forwardedPath(file, path, body, target)
      return { file, path, target, rewrite: rewriteOf(path, forwarded) }
    })
  })
}

/** Aliases, headers and redirects have paths as their keys too. */
function isProxyBody(file: string, body: string): boolean {
  // Next.js forwards requests in production too, which fails only for an address of the developer's machine.
  if (file.startsWith('next.')) return /destination[^}]{0,200}\/\/(localhost|127\.0\.0\.1)/.test(body)
  return /^[^}]*(\btarget\b|proxy|pathRewrite|changeOrigin)|^\s*(["'`](http|ws|\$)|[\w.]+\s*[,}|?])/i.test(body)
}

/** Reduces a pattern such as `^/(api|auth)/.*` or `/api/**` to the paths that it begins with. */
function prefixesOf(pattern: string): string[] {
  const plain = pattern.replaceAll(/^\^|\\|\?:/g, '')
  const [, choices] = /^\/\(([\w|.-]+)\)/.exec(plain) ?? []
  if (choices !== undefined) return choices.split('|').map((name) => `/${name}`)

  return /^(\/[\w-]+(\.\w+)?)+/.exec(plain)?.slice(0, 1) ?? []
}

/** Returns the path at which the API gets a request for `path`, or undefined if that is computed. */
function forwardedPath(file: string, path: string, body: string, target = ''): string | undefined {
  const base = pathOf(target)
  // In these, the target takes the place of the matched path.
  if (/^(next|nuxt)\./.test(file) && target !== '' && !/rewrite/i.test(body)) return base
  if (!/\b(rewrite|pathRewrite)\b/.test(body)) return base === path ? path : base + path

  const [, pattern = '', replacement] = REWRITE_MAP.exec(body) ?? REPLACE_CALL.exec(body) ?? []
  if (replacement === undefined) return /(\w+)\)? *=> *\1\s*[,}]/.test(body) ? path : undefined

  const removed = /(\/[\w-]+)+/.exec(pattern.replaceAll('\\', ''))?.[0] ?? path
  return posix.join('/', base, path.replace(removed, replacement)).replace(/\/$/, '')
}

function rewriteOf(path: string, forwarded: string | undefined): ProxyRule['rewrite'] {
  if (forwarded === path) return 'none'
  return forwarded === '' ? 'strip' : 'other'
}

/** Returns the fixed part of an address's path, without a final slash. */
export function pathOf(address: string): string {
  return prefixesOf(address.replace(/^(\w+:\/\/)?[^/]*/, ''))[0] ?? ''
}
