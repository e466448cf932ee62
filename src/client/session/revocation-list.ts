import { hash, verify, X509Certificate } from 'node:crypto'
import { appendFileSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { DetailedPeerCertificate, PeerCertificate } from 'node:tls'
import { DER, type DerElement, readDer } from '../../base/binary/der.ts'
import { codeOf, messageOf, PkiError } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'
import { type ApiTarget, download } from './api-client.ts'
import { DEFAULT_PROFILE, profileFiles } from './sign-in/login-file.ts'

const DOWNLOAD_MS_MAX = 3_000
/** After a failed download, commands do not try again for this long, so that an unreachable leader does not slow down each of them. */
const RETRY_MS = 60_000
const CHAIN_LENGTH_MAX = 8
/** Allows a list of up to 16 MiB. */
const LENGTH_BYTES_MAX = 3

/** `ca` is a CA certificate in base64, whose list is downloaded. `version` is the `p2p-revocations` header for which that was last done. */
type EntryKind = 'revoked' | 'ca' | 'version' | 'failed'

/**
 * The revoked certificates of a cluster, as far as this machine knows them. All profiles share one file for each root CA. Lines are only ever
 * appended to it, so neither an older list nor a concurrent command can undo a revocation.
 */
export class KnownRevocations {
  readonly #cli: CliContext
  readonly #roots: string[]
  readonly #paths: string[]
  /** The certificates of the last server that was accepted, in DER. */
  #chain: Buffer[] = []
  /** The lines that would have been appended, if nothing may be stored. */
  #unsaved: string | undefined

  /** @param caCertificate the trusted root certificates, PEM */
  constructor(
    cli: CliContext,
    caCertificate: string,
    { storesNothing = false }: { storesNothing?: boolean | undefined } = {},
  ) {
    if (storesNothing) this.#unsaved = ''
    const folder = dirname(profileFiles(cli, DEFAULT_PROFILE).login)
    this.#cli = cli
    this.#roots = [...caCertificate.matchAll(/-----BEGIN CERTIFICATE-----([^-]+)/g)].map(([, body = '']) =>
      body.replace(/\s/g, ''),
    )
    this.#paths = this.#roots.map((root) => join(folder, `revoked-${hash('sha256', root, 'hex').slice(0, 16)}.txt`))
  }

  /** Returns an error if the server's certificate, or that of its CA, has been revoked. */
  check(url: string, certificate: PeerCertificate): Error | undefined {
    const chain = chainOf(certificate as DetailedPeerCertificate)
    try {
      const revoked = new Set(this.#read().revoked)
      const serial = chain.map(({ serialNumber }) => normalSerial(serialNumber)).find((each) => revoked.has(each))
      if (serial === undefined) {
        this.#chain = chain.map(({ raw }) => raw)
        return undefined
      }
      const message = `${url} presented a revoked certificate, so nothing was sent to it. Its node may have been removed or banned. Use the address of a current coordinator. Only if you restored it from a backup that is older than a CA rotation, delete ${this.#paths.join(' and ')}`
      return new PkiError('P2P_PKI_REVOKED', message, { url, serial })
    } catch (error) {
      const message = `Cannot check the certificate of ${url}, because the revocation list cannot be read: ${messageOf(error)}`
      return new PkiError('P2P_PKI_UNTRUSTED_COORDINATOR', message, { url }, { cause: error })
    }
  }

  /**
   * Downloads the signed lists from the leader, unless that has been done for this version. Never rejects: the command's own request has
   * succeeded, and a later command tries again.
   */
  async refresh(version: string, leader: ApiTarget): Promise<void> {
    const nowMs = this.#cli.wallMs()
    const added: [EntryKind, string][] = []
    try {
      const known = this.#read()
      if (known.version.at(-1) === version) return
      const [failedUrl, failedMs] = known.failed.at(-1)?.split(' ') ?? []
      if (failedUrl === leader.url && Math.abs(nowMs - Number(failedMs)) < RETRY_MS) return
      const revoked = new Set(known.revoked)
      // Earlier CAs are included, because their certificates stay valid during a rotation.
      const candidates = [...this.#chain.map((der) => der.toString('base64')), ...known.ca]
      for (const [text, ca] of trustedCas(this.#roots, candidates)) {
        if (!known.ca.includes(text) && !this.#roots.includes(text)) added.push(['ca', text])
        for (const serial of await revokedBy(ca, leader)) if (!revoked.has(serial)) added.push(['revoked', serial])
      }
      added.push(['version', version])
    } catch {
      added.push(['failed', `${leader.url} ${nowMs}`])
    }
    this.#append(added)
  }

  #read(): Record<EntryKind, string[]> {
    const entries: Record<EntryKind, string[]> = { revoked: [], ca: [], version: [], failed: [] }
    for (const text of [...this.#paths.map(readIfPresent), this.#unsaved ?? '']) {
      // A line without its final dot was cut short by a full disk.
      for (const [, kind, value = ''] of text.matchAll(/^(revoked|ca|version|failed) (.+) \.$/gm))
        entries[kind as EntryKind].push(value)
    }
    return entries
  }

  #append(entries: readonly [EntryKind, string][]): void {
    const lines = entries.map(([kind, value]) => `\n${kind} ${value} .`).join('')
    if (this.#unsaved !== undefined) {
      this.#unsaved += lines
      return
    }
    for (const path of this.#paths) {
      try {
        mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
        appendFileSync(path, lines, { mode: 0o600 })
      } catch (error) {
        this.#cli.stderr.write(`warning: could not save the revoked certificates in ${path}: ${messageOf(error)}\n`)
      }
    }
  }
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes((error as NodeJS.ErrnoException).code ?? '')) return ''
    throw error
  }
}

function chainOf(leaf: DetailedPeerCertificate): DetailedPeerCertificate[] {
  const chain = new Set([leaf])
  for (const { issuerCertificate } of chain)
    if (issuerCertificate && chain.size < CHAIN_LENGTH_MAX) chain.add(issuerCertificate)
  return [...chain]
}

/** Returns the roots, and the candidates that are CAs under them, by their base64 text. */
function trustedCas(roots: readonly string[], candidates: readonly string[]): Map<string, X509Certificate> {
  const parse = (text: string) => [text, new X509Certificate(Buffer.from(text, 'base64'))] as const
  const trusted = new Map(roots.map(parse))
  const others = candidates.map(parse)
  for (const { publicKey } of trusted.values()) {
    for (const [text, other] of others) if (other.ca && other.verify(publicKey)) trusted.set(text, other)
  }
  return trusted
}

/** Downloads a CA's revocation list (RFC 5280 section 5.1) and verifies its signature. @returns the serial numbers */
async function revokedBy({ publicKey }: X509Certificate, leader: ApiTarget): Promise<string[]> {
  const path = `/internal/crl?issuer=${hash('sha256', publicKey.export({ type: 'spki', format: 'der' }), 'hex')}`
  const bytes = await download(leader, { method: 'GET', path, timeoutMs: DOWNLOAD_MS_MAX }).catch((error: unknown) => {
    // The CA was removed at the end of a rotation.
    if (codeOf(error) !== 'P2P_PKI_REQUEST_UNKNOWN') throw error
  })
  if (!bytes) return []
  const [content, , signature] = partsOf(readDer(bytes, LENGTH_BYTES_MAX)[0])
  if (!content || !signature || !verify('sha256', content.encoded, publicKey, signature.contents.subarray(1)))
    throw new Error('The revocation list has an invalid signature')
  // Order of the elements: version, algorithm, issuer, this update, next update, entries. An empty list has no entries.
  const entries = partsOf(content)[5]
  if (entries?.tag !== DER.sequence) return []
  return partsOf(entries).map((entry) => normalSerial(Buffer.from(partsOf(entry)[0]?.contents ?? []).toString('hex')))
}

function partsOf(element: DerElement | undefined): DerElement[] {
  return element ? readDer(element.contents, LENGTH_BYTES_MAX) : []
}

function normalSerial(hex: string): string {
  return hex.toLowerCase().replace(/^0+/, '')
}
