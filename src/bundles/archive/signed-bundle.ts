import { z } from 'zod'
import { fromBase64Url, toBase64Url, utf8 } from '../../base/binary/bytes.ts'
import type { NodeSigner, NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'

/** A coordinator's statement about a bundle that it has accepted. */
export type BundleStatement = z.infer<typeof STATEMENT>

/** A signed {@link BundleStatement}, as it is sent and stored with the bundle. It keeps the exact text that was signed. */
export type SignedBundle = z.infer<typeof SIGNED_BUNDLE>

const SIGNED_BUNDLE = z.strictObject({
  /** JSON of a {@link BundleStatement}. */
  statement: z.string().max(4_096),
  /** Signature, base64url. */
  signature: z.string().max(1_024),
  /** The signing coordinator's certificate chain in PEM format, leaf first, without the root. */
  chain: z.string().max(65_536),
})

const STATEMENT = z.strictObject({
  cluster: z.string(),
  digest: z.string().regex(/^[0-9a-f]{64}$/),
  sizeBytes: z.int().min(1).max(BUNDLE_LIMITS.bundleBytesMax),
  service: z.string(),
  version: z.string(),
})

/** Domain separation prefix, because the same key also signs other data. */
const CONTEXT = 'p2p-core bundle 1\n'

export function signBundle(signer: NodeSigner, statement: BundleStatement): SignedBundle {
  const text = JSON.stringify(statement)
  return {
    statement: text,
    signature: toBase64Url(signer.sign(utf8(CONTEXT + text))),
    chain: signer.certificateChainPem,
  }
}

/**
 * Verifies that a coordinator of this cluster signed the statement. A signature expires with its certificate; coordinators re-sign bundles for
 * nodes that need a fresh signature.
 * @param trustedDigest a digest that the cluster's current state names. That bundle needs no valid signature, because its digest already
 * determines its content. The rest of its statement is then only a claim, which fetching and unpacking compare with that content.
 * @throws {DeployError} P2P_BUNDLE_SIGNATURE_INVALID
 */
export function verifiedStatement(
  verifier: NodeVerifier,
  signed: SignedBundle,
  cluster: string,
  trustedDigest?: ArtifactDigest,
): BundleStatement {
  const statement = claimedStatement(signed)
  if (statement.digest === trustedDigest) return statement
  const bytes = utf8(CONTEXT + signed.statement)
  const signer = verifier.verify(bytes, fromBase64Url(signed.signature), signed.chain)
  if (!signer)
    throw signatureError(
      'signature',
      'its signature is invalid, or the signing certificate has expired or been revoked',
    )
  if (signer.role !== 'coordinator')
    throw signatureError('signer', `it was signed by ${signer.nodeId}, which is not a coordinator`)
  if (signer.cluster !== cluster || statement.cluster !== cluster)
    throw signatureError('cluster', 'it belongs to another cluster')
  return statement
}

/**
 * Parses a statement without verifying it. Like the bundle, it comes from other nodes and is untrusted.
 * @throws {DeployError} P2P_BUNDLE_SIGNATURE_INVALID
 */
export function claimedStatement(signed: SignedBundle): BundleStatement {
  if (!SIGNED_BUNDLE.safeParse(signed).success) throw signatureError('form', 'its signature is malformed')
  const json = tryParseJson(signed.statement)
  if (json === undefined) throw signatureError('signature', 'its signed statement is not JSON')
  const statement = STATEMENT.safeParse(json)
  if (statement.success) return statement.data
  throw signatureError('statement', `its signed statement is invalid: ${statement.error.issues[0]?.message}`)
}

function signatureError(reason: string, why: string): DeployError {
  return new DeployError(
    'P2P_BUNDLE_SIGNATURE_INVALID',
    `Bundle rejected: ${why}. Deploy it again to have it re-signed.`,
    { reason },
  )
}
