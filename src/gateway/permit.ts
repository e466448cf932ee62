import { fromBase64Url, toBase64Url, utf8 } from '../base/binary/bytes.ts'
import type { NodeSigner, NodeVerifier } from '../deploy/index.ts'

/** Domain separation prefix, because the same key also signs other data. */
const CONTEXT = 'p2p-core gateway permit 1\n'

/**
 * Signs a permit that lets gateways reach a service. A permit is issued only if some host routes to the service, and nodes refuse to open a
 * tunnel without a permit. A compromised gateway therefore cannot reach an internal service such as a database.
 */
export function signPermit(signer: NodeSigner, cluster: string, service: string): string {
  const signature = toBase64Url(signer.sign(utf8(`${CONTEXT}${cluster}\n${service}`)))
  return `${signature}.${toBase64Url(utf8(signer.certificateChainPem))}`
}

/** Reuses the permits of the last plan, because signing thousands again for each change takes too long. */
export class SignedPermits {
  readonly #signer: NodeSigner
  readonly #cluster: string
  #last: { chain: string; permits: ReadonlyMap<string, string> } | undefined

  constructor(signer: NodeSigner, cluster: string) {
    this.#signer = signer
    this.#cluster = cluster
  }

  for(services: Iterable<string>): Record<string, string> {
    const chain = this.#signer.certificateChainPem
    const known = this.#last?.chain === chain ? this.#last.permits : undefined

    const permits = new Map<string, string>()
    for (const service of services)
      permits.set(service, known?.get(service) ?? signPermit(this.#signer, this.#cluster, service))
    this.#last = { chain, permits }
    return Object.fromEntries(permits)
  }
}

export function isPermitted(verifier: NodeVerifier, cluster: string, service: string, permit: string): boolean {
  const [signature = '', chain = ''] = permit.split('.')
  const bytes = utf8(`${CONTEXT}${cluster}\n${service}`)
  const signer = verifier.verify(bytes, fromBase64Url(signature), Buffer.from(chain, 'base64url').toString())
  return signer?.role === 'coordinator' && signer.cluster === cluster
}
