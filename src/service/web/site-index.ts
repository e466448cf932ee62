import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { percentDecode } from '../../base/text/percent-decode.ts'
import { isWebAppManifest } from '../definition/web-app-manifest.ts'

/** Maximum number of files in a site, the same as the limit for a bundle. */
const FILES_MAX = 32_768
const DEPTH_MAX = 32
/** Directory for well-known URIs, such as `security.txt` (RFC 8615). */
const WELL_KNOWN = '.well-known'
/** Top-level entries of a service's directory that are never served. */
const OF_SERVICE: ReadonlySet<string> = new Set(['package.json', 'package-lock.json', 'node_modules'])

/** Result of a lookup: a file, or the canonical URL path to redirect to. */
export type SiteLookup = { file: string } | { address: string }

/**
 * Maps a site's URL paths to files. `about.html` is also served as `about`, and `docs/index.html` as `docs/`. Only files inside the site's
 * directory are indexed, so no URL can reach a file outside that directory. Names are compared in Unicode normal form C.
 */
export class SiteIndex {
  /** Maps each URL path, without its leading "/", to the path on disk. */
  readonly #files = new Map<string, string>()
  /** Maps each lower-cased URL path to its canonical spelling. */
  readonly #spelled = new Map<string, string>()

  /** @param isService whether `folder` is the service's root directory, in which case files such as `package.json` are not served */
  static async read(folder: string, isService: boolean): Promise<SiteIndex> {
    const index = new SiteIndex()
    const hidden = isService ? new Set([...OF_SERVICE, ...(await serviceManifestIn(folder))]) : new Set()
    const look = async (path: string, depth: number): Promise<void> => {
      for (const entry of await readdir(join(folder, path), { withFileTypes: true })) {
        const { name } = entry
        if (isPrivate(name) || (depth === 0 && hidden.has(name))) continue
        const below = path === '' ? name : `${path}/${name}`
        if (entry.isDirectory() && depth < DEPTH_MAX) await look(below, depth + 1)
        else if (entry.isFile() && index.#files.size < FILES_MAX) index.#add(below)
      }
    }
    await look('', 0)
    return index
  }

  /** @param file path relative to the site's directory */
  has(file: string): boolean {
    return this.#files.get(file.normalize('NFC')) === file
  }

  /** @param address percent-encoded URL path, with its leading "/" */
  find(address: string): SiteLookup | undefined {
    const path = percentDecode(address.slice(1))?.normalize('NFC')
    if (path === undefined) return undefined
    const file = this.#files.get(path)
    if (file !== undefined) return { file }
    const bare = path.replace(/\/$/, '')
    const spelled = [path, `${bare}/`, bare]
      .map((each) => this.#spelled.get(fold(each)))
      .find((each) => each !== undefined)
    return spelled === undefined ? undefined : { address: `/${spelled.split('/').map(encodeURIComponent).join('/')}` }
  }

  #add(path: string): void {
    const address = path.normalize('NFC')
    const page = address.replace(/(^|\/)index\.html$/, '$1').replace(/\.html$/, '')
    for (const each of new Set([address, page])) {
      // An exact file path takes precedence over a page's short URL.
      if (each !== address && this.#files.has(each)) continue
      this.#files.set(each, path)
      this.#spelled.set(fold(each), each)
    }
  }
}

function isPrivate(name: string): boolean {
  return (name.startsWith('.') && name !== WELL_KNOWN) || name === 'p2p-bundle.json' || isCredentialName(name)
}

/**
 * Returns a list that contains `manifest.json` if that file is a service manifest, which must not be served. A web app manifest is served
 * normally.
 */
async function serviceManifestIn(folder: string): Promise<string[]> {
  const text = await readFile(join(folder, 'manifest.json'), 'utf8').catch(() => undefined)
  try {
    return text === undefined || isWebAppManifest(JSON.parse(text.trimStart())) ? [] : ['manifest.json']
  } catch {
    return ['manifest.json']
  }
}

function fold(address: string): string {
  return address.toLowerCase()
}
