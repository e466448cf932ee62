import { generateKeyPairSync } from 'node:crypto'
import type { Random } from '../../base/random.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import { canonicalAddress } from '../address.ts'
import { createLeafSigner } from '../x509/leaf.ts'
import { serialFrom } from '../x509/serial.ts'
import type { CaMaterial, Validity } from '../x509/ca-material.ts'

/*
 * etcd members trust a CA of their own. Under the cluster's CA, any worker could write to etcd, and the quorum would depend on short-lived
 * certificates that only a quorum can renew.
 */

const LIFETIME_MS = 20 * 365 * DAY_MS
/** A wrong clock must not cost the quorum. */
const BACKDATE_MS = 365 * DAY_MS

interface Needs {
  clock: Clock
  random: Random
}

/** Creates the CA for the connections between etcd members. */
export async function createPeerAuthority({ clock, random }: Needs): Promise<CaMaterial> {
  const { createRoot } = await import('../x509/signing.ts')
  return createRoot('P2P Core etcd peer CA', serialFrom(random.bytes(20)), validityFrom(clock))
}

/** Generates a key and a certificate for the etcd member at `host`, which is a DNS name or an IP address. */
export async function issuePeerCertificate(
  { clock, random }: Needs,
  authority: CaMaterial,
  host: string,
): Promise<{ caPem: string; certificatePem: string; keyPem: string }> {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const address = canonicalAddress(host)
  const certificatePem = createLeafSigner(authority).sign({
    publicKeyDer: publicKey.export({ type: 'spki', format: 'der' }),
    identity: { cluster: 'etcd', role: 'coordinator', nodeId: 'etcd-peer' },
    dnsNames: address === undefined ? [host] : [],
    ipAddresses: address === undefined ? [] : [address],
    serial: serialFrom(random.bytes(20)),
    validity: validityFrom(clock),
    crlUrl: undefined,
  })
  const keyPem = privateKey.export({ type: 'pkcs8', format: 'pem' })
  return { caPem: authority.certificatePem, certificatePem, keyPem }
}

function validityFrom(clock: Clock): Validity {
  const nowMs = Math.floor(clock.wallMs() / 1000) * 1000
  return { notBeforeMs: nowMs - BACKDATE_MS, notAfterMs: nowMs + LIFETIME_MS }
}
