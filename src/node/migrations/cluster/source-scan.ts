/* What the text of a service's code shows about its events and methods. Whatever it cannot show for certain counts as possible. */
import { Readable } from 'node:stream'
import { text as readText } from 'node:stream/consumers'
import { type ArtifactFacts, readBundle } from '../../../bundles/index.ts'

const CODE_FILE = /\.(?:[cm]?[jt]sx?|py)$/
const PACKAGE_FILE = /(?:^|\/)(?:node_modules|site-packages)\//
/** Each use of the word, with its first argument if that is a plain string. */
const PUBLISH = /\bpublish\b(?:\(\s*(?:topic\s*=\s*)?(["'`])([\w.-]+)\1\s*[,)])?/g
/** Many packages have a `publish` of their own, so only ours counts there. */
const SDK_PUBLISH = new RegExp(String.raw`\bevents\??\.${PUBLISH.source}`, 'g')
const PYTHON_METHOD = /@(?:\w+\.)*service_method\b([^]*?)\bdef\s+(\w+)/g

export interface ScannedCode {
  /** The topics that it publishes. Undefined if it may publish any, because it computes one. */
  topics: ReadonlySet<string> | undefined
  /** The Python methods that have `public=True` wherever they are defined. */
  markedMethods: ReadonlySet<string>
}

export const UNKNOWN_SOURCE: ScannedCode = { topics: undefined, markedMethods: new Set() }

/** @throws {DeployError} as {@link readBundle} does */
export async function scanBundle(
  bytes: AsyncIterable<Uint8Array>,
  { digest, sizeBytes }: ArtifactFacts,
  signal: AbortSignal,
): Promise<ScannedCode> {
  const scan = new SourceScan()
  await readBundle(bytes, {
    digest,
    sizeBytes,
    signal,
    async onFile({ path }, content) {
      if (CODE_FILE.test(path) && !path.endsWith('.d.ts')) scan.add(path, await readText(Readable.from(content)))
      else for await (const _part of content) continue
    },
  })
  return scan.facts()
}

/** Collects the facts of one service, file by file. */
export class SourceScan {
  readonly #marked = new Set<string>()
  readonly #unmarked = new Set<string>()
  #topics: Set<string> | undefined = new Set()

  add(path: string, text: string): void {
    const isOfPackage = PACKAGE_FILE.test(path)
    for (const [, , topic] of text.matchAll(isOfPackage ? SDK_PUBLISH : PUBLISH)) {
      if (topic === undefined) this.#topics = undefined
      else this.#topics?.add(topic)
    }

    if (!path.endsWith('.py')) return
    for (const [, options = '', name = ''] of text.matchAll(PYTHON_METHOD)) {
      const methods = /\bpublic\s*=\s*True\b/.test(options) ? this.#marked : this.#unmarked
      methods.add(name)
    }
  }

  facts(): ScannedCode {
    return { topics: this.#topics, markedMethods: this.#marked.difference(this.#unmarked) }
  }
}
