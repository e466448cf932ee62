import { createHash } from 'node:crypto'
import type { NodeSigner, NodeVerifier } from '../base/secrets/credentials.ts'
import { formatSpiffeId, type NodeId, type NodeIdentity, parseSpiffeId } from '../base/cluster/identity.ts'
import type { SignedRecord } from '../network/index.ts'

/** Length of a real certificate in Base64 characters. */
const CERTIFICATE_CHARS = 800

/** Signs with a plain hash, which is fast. It proves nothing outside a simulation. */
export function simulatedSigner(identity: NodeIdentity): NodeSigner {
  const spiffeId = formatSpiffeId(identity)
  return {
    sign: (bytes) => digest(spiffeId, bytes),
    // Matches the size and compressibility of a real chain: a leaf plus the issuing CA that all nodes share.
    certificateChainPem: `${spiffeId}\n${pseudoRandomText(spiffeId)}\n${pseudoRandomText(identity.cluster)}`,
  }
}

export const simulatedVerifier: NodeVerifier = {
  verify: (bytes, signature, certificateChainPem) => {
    const spiffeId = certificateChainPem.split('\n', 1)[0] as string
    return digest(spiffeId, bytes).equals(signature) ? parseSpiffeId(spiffeId) : undefined
  },
}

/** Makes all nodes share a single object for each node's newest record, so that one process has enough memory to simulate a thousand nodes. */
export function shareRecords(): (opened: SignedRecord) => SignedRecord {
  const newest = new Map<NodeId, SignedRecord>()
  return (opened) => {
    const { nodeId, recordVersion } = opened.record
    const known = newest.get(nodeId)
    if (known && Buffer.compare(known.envelope.signature, opened.envelope.signature) === 0) return known
    if (!known || recordVersion > known.record.recordVersion) newest.set(nodeId, opened)
    return opened
  }
}

function digest(spiffeId: string, bytes: Uint8Array): Buffer {
  return createHash('sha512').update(spiffeId).update(bytes).digest()
}

function pseudoRandomText(seed: string): string {
  let text = ''
  for (let i = 0; text.length < CERTIFICATE_CHARS; i++)
    text += createHash('sha256').update(`${seed}${i}`).digest('base64')
  return text.slice(0, CERTIFICATE_CHARS)
}
