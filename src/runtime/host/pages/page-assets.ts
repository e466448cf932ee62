import { hash } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { ASSETS_MAX } from '../../../base/services/page-state.ts'
import type { PageResponse } from './request-page.ts'

/** The parser yields to the event loop after this much text. */
const SLICE_CHARACTERS = 4_096
/** The parser's time for a tag grows with the number of open elements. */
const DEPTH_MAX = 1_000
const URL_CHARACTERS_MAX = 4_096
const JAVASCRIPT = /^((text|application)\/(x-)?(java|ecma)script|text\/(javascript1\.[0-5]|jscript|livescript))$/
/** A browser loads nothing that is named inside these. */
const INERT: ReadonlySet<string> = new Set(['template', 'noscript', 'svg', 'math'])

/** As in `main.3f9a1c.js` and `jquery-3.7.1.js`. */
const HEX_HASH_OR_VERSION = /[\da-f]{6,}|\d+(\.\d+)+/g
/** Eight characters before the extension, as in Vite's `index-BxK3_z9Q.js`. */
const FILE_HASH = /(?<=[-./])[\w-]{8}(?=\.\w+$)/
/** A folder with a long name, such as the build ID of Next.js. */
const FOLDER_HASH = /(?<=\/)[\w-]{20,}(?=\/)/g
const ASSET_KEY_CHARACTERS = 8

export interface PageAsset {
  url: URL
  kind: 'script' | 'module' | 'stylesheet'
  /** Whether a browser insists on the content type. */
  isStrict: boolean
}

type Attributes = Partial<Record<string, string>>

/** Lists the scripts and stylesheets that a browser would load. It stops at one more than {@link ASSETS_MAX}. */
export async function findAssets(html: string, page: URL, isWanted: (url: URL) => boolean): Promise<PageAsset[]> {
  const { Parser } = await import('htmlparser2')
  const assets = new Map<string, PageAsset>()
  let base: URL | undefined
  let isStandardsMode = false
  let depth = 0
  let inertDepth = 0

  const add = (kind: PageAsset['kind'], address = ''): void => {
    if (address.trim() === '' || address.length > URL_CHARACTERS_MAX || assets.size > ASSETS_MAX) return
    const url = URL.parse(address, (base ?? page).href)
    if (!url || !isWanted(url)) return

    const isStrict = kind === 'module' || (kind === 'stylesheet' && isStandardsMode)
    assets.set(`${kind} ${url.href}`, { url, kind, isStrict })
  }
  const parser = new Parser({
    onprocessinginstruction(_name, text) {
      if (depth === 0 && /^!doctype\s+html\s*$/i.test(text)) isStandardsMode = true
    },
    onopentag(name, attributes: Attributes) {
      depth++
      if (INERT.has(name)) inertDepth++
      if (inertDepth > 0) return

      const { href, src } = attributes
      if (name === 'base' && href !== undefined) base ??= URL.parse(href, page.href) ?? page
      if (name !== 'script' && name !== 'link') return
      const kind = name === 'script' ? scriptKind(attributes) : linkKind(attributes)
      if (kind) add(kind, name === 'script' ? src : href)
    },
    onclosetag(name) {
      depth--
      if (INERT.has(name)) inertDepth--
    },
  })

  for (let at = 0; at < html.length; at += SLICE_CHARACTERS) {
    parser.write(html.slice(at, at + SLICE_CHARACTERS))
    if (assets.size > ASSETS_MAX || depth > DEPTH_MAX) break
    await setImmediate()
  }
  return [...assets.values()]
}

function scriptKind({ type = '', nomodule }: Attributes): PageAsset['kind'] | undefined {
  const name = type.trim().toLowerCase()
  if (name === 'module') return 'module'
  return nomodule === undefined && (type === '' || JAVASCRIPT.test(name)) ? 'script' : undefined
}

function linkKind({ rel = '', type = '', as = 'script', disabled }: Attributes): PageAsset['kind'] | undefined {
  const relations = rel.toLowerCase().split(/\s+/)
  if (relations.includes('modulepreload')) return as === 'script' ? 'module' : undefined

  const isApplied = relations.includes('stylesheet') && !relations.includes('alternate') && disabled === undefined
  return isApplied && /^(text\/css\b|$)/i.test(type) ? 'stylesheet' : undefined
}

/** Says why a browser could not use a response as this asset, if it could not. */
export function assetProblem(asset: PageAsset, response: PageResponse): string | undefined {
  const { status, error, body = '', contentType } = response
  if (status === undefined) return `does not respond (${error})`
  if (status >= 300) return `responds with ${status}`
  // The type does not tell: PHP, for one, labels the scripts that it generates as HTML, and browsers run them.
  if (looksLikeHtml(body)) return 'responds with an HTML page'
  if (hasFittingType(asset, response)) return undefined

  return `has ${contentType ? `the content type ${contentType}` : 'no content type'}, which browsers reject`
}

function hasFittingType({ kind, isStrict }: PageAsset, { contentType = '', forbidsSniffing }: PageResponse): boolean {
  if (kind === 'stylesheet')
    return contentType === 'text/css' || (!forbidsSniffing && (contentType === '' || !isStrict))
  if (isStrict || forbidsSniffing) return JAVASCRIPT.test(contentType)
  return !/^(image\/|audio\/|video\/|text\/csv$)/.test(contentType)
}

export function looksLikeHtml(body: string): boolean {
  const start = body.slice(0, SLICE_CHARACTERS).replace(/<!--.*?(-->|$)/gs, '')
  return /^\s*<(!doctype|[a-z])/i.test(start)
}

/** Identifies an asset across builds, which change its query and the hashes and versions in its path. */
export function assetKey({ url }: PageAsset): string {
  // The zeros keep the length for now, because a mixed hash is recognised by its length and may contain a run of hex digits.
  const zeroed = url.pathname.replace(HEX_HASH_OR_VERSION, (part) => '0'.repeat(part.length))
  const masked = zeroed.replace(FILE_HASH, maskUnlessWord).replace(FOLDER_HASH, maskUnlessWord)
  // Now the length must go, so that version 1.9 equals version 1.10.
  const stablePath = masked.replace(/0+/g, '0')

  return hash('sha256', url.hostname + stablePath, 'base64url').slice(0, ASSET_KEY_CHARACTERS)
}

/** A word such as "calendar" has the length of a hash, but no digit or capital. */
function maskUnlessWord(part: string): string {
  return /[\dA-Z]/.test(part) ? '#' : part
}
