/*
 * Reads which files a site's pages and scripts ask for.
 * This module must not depend on Node.js, because the dashboard also uses it in the browser to pack directories.
 */

const PAGE_OR_ASSET = /\.(x?html?|[cm]?js|css|svg|xml|json|webmanifest|md|markdown)$/i
const PAGE = /\.x?html?$/i
const MARKUP = /\.(x?html?|svg|xml)$/i
const MARKDOWN = /\.(md|markdown)$/i
const SCRIPT = /\.[cm]?js$/i
/** Such a script runs on the developer's computer, so the files that it reads are not part of the site. */
const TOOL_SCRIPT = /^#!|^(import .*from |(const|let|var) .*= *require\()["'](node:)?fs(\/promises)?["']/m
/** The files that these list are those of the project, not of the site. */
const TOOL_SETTINGS = /(^|\/)(package(-lock)?|[jt]sconfig[\w.]*|composer)\.json$/i
const COMMENT = /<!--[^]{0,10000}?-->|^[ \t]*(\/\/.*|\/\*[^]{0,10000}?\*\/)/gm
const SOURCE_MAP = /[#@] sourceMappingURL=([^\s*]{1,300})(?![^\s*])/g

/** Matches all of a page except its prose: an element that holds code, or a tag. */
const CODE_OR_TAG = /<(script|style|py-config|py-script)\b[^]*?(?:<\/\1|$)|<[a-z](?:="[^"]*"|='[^']*'|[^<>])*/gi
const LINK = /^<a\s(?:[^]*?\s)?href\s*=\s*(?:"([^"]*)|'([^']*)|(\S+))/i
const MARKDOWN_CODE = /```[^]*?(?:```|$)|`[^`\n]*`/g
const MARKDOWN_LINK = /(?:\]\(|^ {0,3}\[[^\]\n]{1,100}\]:) *(?:<([^<>\n]{1,300})>|([^\s()]{1,300}))/gm
/** Matches a caption, or the name under which the browser saves something. Neither is requested. */
const LABEL =
  /(?:\.download *= *|\s(?:download|title|alt|placeholder)=|["']download["'], *|\b(?:saveAs|writeFile)\([^,\n]{1,100}, *)(["'`])[^\n]{0,300}?\1/g

/** Counts even in prose, as in `curl https://shop.example/install.sh`. */
const FULL_ADDRESS = /(https?:\/\/[^\s"'<>]{1,300})/g
const ORIGIN = /^(?:https?:)?\/\/([^/:]*)[^/]*/i
/** Matches the tags in which a page, a feed or a sitemap gives the site's own address. */
const OWN_ADDRESS = /<(?:\w+:)?(?:link|meta)\s[^<>]{0,300}?\b(?:canonical|og:url|rel=["']self)\b[^<>]*|<loc>[^<]*/gi

/** Stands for the part of a path that a script computes. */
const COMPUTED = '\0'
const PLACEHOLDER = /\$\{[^{}\n]{1,100}\}|\{\{[\w. ]{1,40}\}\}/g
/** The middle of `'data/' + name + '.json'`, and the end of `'data/' + name`. */
const JOINED_MIDDLE = /["'] *\+ *[\w$.()[\]]{1,100} *\+ *["']/g
const JOINED_END = /\/(["']) *\+/g
/** Lookahead keeps the closing quote, because an apostrophe in the text may have been taken for the opening one. */
const QUOTED =
  /"([^"<>\n]{1,300})(?=")|'([^'<>\n]{1,300})(?=')|`([^`<>\n]{1,300})(?=`)|(?:\b(?:href|src)=|url\()([^\s"'()<>]{1,300})/g

export function isPageOrAsset(path: string): boolean {
  return PAGE_OR_ASSET.test(path) && !TOOL_SETTINGS.test(path)
}

/** Returns the hosts that a file declares to be the site's own. */
export function findOwnHosts(path: string, text: string): string[] {
  if (path === 'CNAME') return [text.trim()]
  if (!MARKUP.test(path)) return []

  return (text.match(OWN_ADDRESS) ?? []).flatMap((tag) => /\/\/([\w.-]+)/.exec(tag)?.[1] ?? [])
}

/** Returns the targets of the links that a visitor can click on an HTML page. */
export function findLinks(path: string, text: string): string[] {
  if (!PAGE.test(path)) return []

  return codeAndTags(text).flatMap((tag) => LINK.exec(tag)?.slice(1).join('') ?? [])
}

export function isMarkdown(path: string): boolean {
  return MARKDOWN.test(path)
}

/** Returns every string and attribute value of a file, because any of them may be a path. In prose, only links and full addresses count. */
export function findReferences(path: string, text: string): string[] {
  if (SCRIPT.test(path) && TOOL_SCRIPT.test(text)) return []
  if (MARKUP.test(path))
    return [...capturesOf(text.replaceAll(COMMENT, ''), FULL_ADDRESS), ...stringsIn(codeAndTags(text).join('\n'))]
  if (!isMarkdown(path)) return [...capturesOf(text, SOURCE_MAP), ...stringsIn(text)]

  const prose = text.replaceAll(COMMENT, '').replaceAll(MARKDOWN_CODE, '')
  return [...capturesOf(prose, MARKDOWN_LINK), ...stringsIn(codeAndTags(prose).join('\n'))]
}

function codeAndTags(page: string): string[] {
  return page.replaceAll(COMMENT, '').match(CODE_OR_TAG) ?? []
}

/** @param pattern has alternatives with one group each */
function capturesOf(text: string, pattern: RegExp): string[] {
  return Array.from(text.matchAll(pattern), (match) => match.slice(1).join(''))
}

function stringsIn(text: string): string[] {
  const marked = text
    .replaceAll(COMMENT, '')
    .replaceAll(LABEL, '')
    .replaceAll(String.raw`\/`, '/')
    .replaceAll(PLACEHOLDER, COMPUTED)
    .replaceAll(JOINED_MIDDLE, COMPUTED)
    .replaceAll(JOINED_END, `/${COMPUTED}$1`)
  return capturesOf(marked, QUOTED)
}

/** Collects the references of a site's files. All paths are relative to the site's folder. */
export class SiteReferences {
  readonly #existing: ReadonlySet<string>
  readonly #hosts: ReadonlySet<string>
  /** The references that lead to a file. */
  readonly #resolved = new Set<string>()
  /** The others, whose start a script or the host's path may supply. */
  readonly #partial = new Set<string>()
  /** The endings of those, for a site whose host has a path. */
  readonly #endings = new Set<string>()
  /** The paths with a computed part, by the fixed folder before that part. */
  readonly #computed = new Map<string, Set<string>>()

  /** @param hosts the site's own hosts. An address with any other host refers to no file of the site. */
  constructor(existing: readonly string[], hosts: readonly string[]) {
    this.#existing = new Set(existing)
    this.#hosts = new Set(hosts.map(bareHost))
  }

  /** @param from the file that has the references */
  add(from: string, references: readonly string[]): void {
    for (const reference of new Set(references)) {
      const address = reference.replace(/[?#].*/, '').trim()
      const host = ORIGIN.exec(address)?.[1]
      if (host !== undefined && !host.includes(COMPUTED) && !this.#hosts.has(bareHost(host))) continue

      const path = decoded(address.replace(ORIGIN, ''))
      const tail = path.replace(/^(\.{0,2}\/|\0\/(?=.*\/))+/, '')

      if (tail.includes(COMPUTED)) this.#addComputed(tail)
      else this.#addFixed(from, path, tail)
    }
  }

  /** Whether a reference leads to exactly this file. */
  leadsTo(path: string): boolean {
    return this.#resolved.has(path)
  }

  /** Whether a reference has this file's name, but another folder. */
  mayName(path: string): boolean {
    return this.#endings.has(path) || endingsOf(path).some((end) => this.#partial.has(end))
  }

  /** Whether a script computes a path that may be this file's, such as `locales/${language}.json`. */
  mayCompute(path: string): boolean {
    // A script may add the extension to a name that it takes from a list.
    const [, stem = '', extension = ''] = /([^/]+)(\.\w+)$/.exec(path) ?? []
    const addsExtension = this.#partial.has(extension) || this.#computed.get('')?.has(extension)
    if (addsExtension && this.#partial.has(stem)) return true

    const folders = path.split('/').slice(0, -1)
    return folders.some((folder) => this.#hasEnd(folder, path)) || this.#hasStart(path)
  }

  /** For `sales-${year}.csv`, which names no folder. */
  #hasStart(path: string): boolean {
    const name = path.slice(path.lastIndexOf('/') + 1)
    const start = /^[^._-]+[._-]/.exec(name)?.[0]
    return start !== undefined && this.#hasEnd(start, name)
  }

  #hasEnd(start: string, text: string): boolean {
    return [...(this.#computed.get(start) ?? [])].some((end) => text.endsWith(end))
  }

  #addFixed(from: string, path: string, tail: string): void {
    const beside = path.startsWith('/') ? tail : normalised(from.replace(/[^/]*$/, '') + path)
    // A script's paths are relative to the page, which is usually at the top.
    const found = [beside, tail].find((candidate) => this.#existing.has(candidate))

    if (found !== undefined) this.#resolved.add(found)
    else if (path.startsWith('/')) for (const ending of endingsOf(tail)) this.#endings.add(ending)
    else this.#partial.add(tail)
  }

  #addComputed(path: string): void {
    const start = path.slice(0, path.indexOf(COMPUTED))
    const end = path.slice(path.lastIndexOf(COMPUTED) + 1)

    // In `${base}/prices.csv`, the name is fixed.
    if (start === '' && /^\/?[^./]/.test(end)) this.#partial.add(end.replace(/^\//, ''))

    const folder = start.split('/').at(-2)
    const key = folder ?? /^[^._-]+[._-]/.exec(start)?.[0] ?? start
    // Without a folder, only an extension shows that the text is a file's name.
    if (folder !== undefined || end.includes('.'))
      this.#computed.set(key, (this.#computed.get(key) ?? new Set()).add(end))
  }
}

/** For `www.shop.example/docs`, returns `shop.example`. */
function bareHost(host: string): string {
  return host.toLowerCase().replaceAll(/^www\.|[:/].*/g, '')
}

/** For `a/b/c`, returns `a/b/c`, `b/c` and `c`. */
function endingsOf(path: string): string[] {
  const parts = path.split('/')
  return parts.map((_, index) => parts.slice(index).join('/'))
}

function normalised(path: string): string {
  const parts: string[] = []
  for (const part of path.split('/')) {
    if (part === '..') parts.pop()
    else if (part !== '.') parts.push(part)
  }
  return parts.join('/')
}

function decoded(path: string): string {
  try {
    return decodeURIComponent(path).normalize('NFC')
  } catch {
    return path
  }
}
