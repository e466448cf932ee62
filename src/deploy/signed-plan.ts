import { fromBase64Url, toBase64Url, utf8 } from '../base/binary/bytes.ts'
import type { NodeSigner, NodeVerifier } from '../base/secrets/credentials.ts'
import type { NodePlan } from './model.ts'

/** A signed node plan, as it is sent and stored. It keeps the exact text that was signed. */
export interface SignedPlan {
  /** JSON of a {@link NodePlan}. */
  plan: string
  /** Signature, base64url. */
  signature: string
  /** The signing coordinator's certificate chain in PEM format, leaf first. */
  chain: string
}

/** Maximum size of a plan. A plan must fit in one message between nodes and in one transaction of the vault. */
export const PLAN_BYTES_MAX = 3.5 * 1_024 * 1_024

/** Domain separation prefix, because the same key also signs other data. */
const CONTEXT = 'p2p-core node plan 1\n'

export function signPlan(signer: NodeSigner, plan: NodePlan): SignedPlan {
  const text = JSON.stringify(plan)
  return {
    plan: text,
    signature: toBase64Url(signer.sign(utf8(CONTEXT + text))),
    chain: signer.certificateChainPem,
  }
}

/**
 * Verifies a plan's signature.
 * @param options.isFormerAllowed whether to accept a signer whose certificate has expired or been revoked. Use this only for a plan that a
 * node already runs and that a user will review.
 * @returns undefined if the plan was not signed by a coordinator of `cluster`
 */
export function verifiedPlan(
  verifier: NodeVerifier,
  signed: SignedPlan,
  cluster: string,
  options?: { isFormerAllowed: boolean },
): NodePlan | undefined {
  const bytes = utf8(CONTEXT + signed.plan)
  const signer = verifier.verify(bytes, fromBase64Url(signed.signature), signed.chain, options)
  if (signer?.role !== 'coordinator' || signer.cluster !== cluster) return undefined
  return planOf(signed)
}

/** Parses a plan that has already been verified. */
export function planOf(signed: SignedPlan): NodePlan {
  return JSON.parse(signed.plan) as NodePlan
}
