import { createHash } from 'node:crypto'
import { EnvHttpProxyAgent, fetch } from 'undici'
import { DeployError, deployRefusal, messageOf } from '../../base/errors.ts'
import { isLoopback } from '../../base/net/is-loopback.ts'
import { proxySettings } from '../../base/net/proxy-settings.ts'
import type { Architecture } from '../../base/system/architecture.ts'
import { BUNDLE_LIMITS } from '../../bundles/index.ts'
import { extractNodejs, type NodejsBinary } from './nodejs-archive.ts'

/** Downloads come from the Node.js project, because nobody but it can vouch for a version that this release does not pin. */
const OFFICIAL_SITE = 'https://nodejs.org/dist'
/** nvm and node-gyp read this variable too. */
const MIRROR_VARIABLE = 'NODEJS_ORG_MIRROR'

const CHECKSUM_LINE = /^([0-9a-f]{64}) [ *]node-v(\d+\.\d+\.\d+)-linux-(\w+)\.tar\.gz\r?$/gm
const CHECKSUMS_BYTES_MAX = 1_024 * 1_024
const SILENCE_MS_MAX = 30_000

const OFFLINE_FIX = `Check your connection and HTTPS_PROXY, set ${MIRROR_VARIABLE}, or download the archive yourself and pass it as --nodejs FILE`

/** A published Node.js version. */
export interface NodejsRelease {
  version: string
  /** The SHA-256 of each archive for Linux, by architecture. */
  checksums: ReadonlyMap<string, string>
}

/** Finds and downloads Node.js versions. Its methods throw a {@link DeployError} with the code P2P_DEPLOY_REFUSED. */
export class NodejsDownloads {
  /** The host that the downloads come from. */
  readonly host: string
  readonly #site: string
  readonly #environment: Readonly<Record<string, string | undefined>>

  constructor(environment: Readonly<Record<string, string | undefined>>) {
    const url = URL.parse(environment[MIRROR_VARIABLE] || OFFICIAL_SITE)
    if (!url || !isProtected(url) || url.username !== '' || url.password !== '')
      throw deployRefusal(`${MIRROR_VARIABLE} is not an HTTPS URL without a login. Correct it, or unset it`)

    this.host = url.host
    this.#site = url.href.replace(/\/+$/, '')
    this.#environment = environment
  }

  /** @param requested a version, or a major version, which means its newest */
  async find(requested: string, signal: AbortSignal): Promise<NodejsRelease> {
    const folder = requested.includes('.') ? `v${requested}` : `latest-v${requested}.x`
    const parts: Uint8Array[] = []
    const limits = { what: `Node.js ${requested}`, bytesMax: CHECKSUMS_BYTES_MAX }
    for await (const part of this.#get(`${folder}/SHASUMS256.txt`, limits, signal)) parts.push(part)

    const lines = [...Buffer.concat(parts).toString().matchAll(CHECKSUM_LINE)]
    const version = lines[0]?.[2]
    if (version === undefined || !`${version}.`.startsWith(`${requested}.`))
      throw deployRefusal(`${this.host} lists no archive of Node.js ${requested} for Linux. ${OFFLINE_FIX}`)

    const checksums = new Map(lines.map(([, checksum = '', , architecture = '']) => [architecture, checksum]))
    return { version, checksums }
  }

  /** @param file where to write the binary, which must not be used after an error */
  async download(
    { version, checksums }: NodejsRelease,
    { architecture, file }: { architecture: Architecture; file: string },
    signal: AbortSignal,
  ): Promise<NodejsBinary> {
    const name = `node-v${version}-linux-${architecture}.tar.gz`
    const hash = createHash('sha256')
    const parts = this.#get(`v${version}/${name}`, { what: name, bytesMax: BUNDLE_LIMITS.bundleBytesMax }, signal)
    async function* hashed(): AsyncGenerator<Uint8Array> {
      for await (const part of parts) {
        hash.update(part)
        yield part
      }
    }

    const binary = await extractNodejs(hashed(), { name, file }, signal)
    if (hash.digest('hex') !== checksums.get(architecture))
      throw deployRefusal(
        `${name} from ${this.host} does not match its checksum in SHASUMS256.txt. Try again, or use another mirror`,
      )
    if (binary.version !== version || binary.architecture !== architecture)
      throw deployRefusal(
        `${name} from ${this.host} contains Node.js ${binary.version} for ${binary.architecture}. Use another mirror`,
      )
    return binary
  }

  async *#get(
    path: string,
    { what, bytesMax }: { what: string; bytesMax: number },
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    let dispatcher: EnvHttpProxyAgent | undefined
    try {
      dispatcher = this.#createDispatcher()
      const response = await fetch(`${this.#site}/${path}`, { dispatcher, signal })
      if (response.status === 404) throw deployRefusal(`${this.host} has no ${what}. Check the version`)
      if (!response.ok) throw new Error(`it responded with status ${response.status}`)
      if (!isProtected(new URL(response.url))) throw new Error('it redirects to an address without HTTPS')

      let sizeBytes = 0
      for await (const part of (response.body ?? []) as AsyncIterable<Uint8Array>) {
        sizeBytes += part.length
        if (sizeBytes > bytesMax) throw new Error(`the response exceeds ${bytesMax} bytes`)
        yield part
      }
    } catch (error) {
      signal.throwIfAborted()
      if (error instanceof DeployError) throw error
      // fetch reports every network failure as "fetch failed".
      const reason = messageOf((error as Error).cause ?? error)
      throw deployRefusal(`Cannot download ${what} from ${this.host}: ${reason}. ${OFFLINE_FIX}`)
    } finally {
      await dispatcher?.destroy()
    }
  }

  #createDispatcher(): EnvHttpProxyAgent {
    return new EnvHttpProxyAgent({
      ...proxySettings(this.#environment),
      headersTimeout: SILENCE_MS_MAX,
      bodyTimeout: SILENCE_MS_MAX,
    })
  }
}

/** The checksums come from the same place as the archives, so only the connection protects them. */
function isProtected({ protocol, hostname }: URL): boolean {
  return protocol === 'https:' || (protocol === 'http:' && isLoopback(hostname))
}
