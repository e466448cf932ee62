import { z } from 'zod'
import { CERTIFICATE_NAMES_MAX } from '../../base/services/bounds.ts'
import { isNodeId, ROLES } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

/* Bodies of the HTTP API's routes for certificates. Times are in Unix milliseconds. */

export const PENDING_NODE = z.object({
  request_id: z.string(),
  node_id: z.string(),
  role: z.enum(ROLES),
  fingerprint: z.string().register(SCHEMA_DOCS, {
    description:
      "SHA-256 of the CSR's public key, in hex. Before you approve the node, compare this value with the fingerprint that the node shows",
  }),
  remote_address: z.string(),
  ip_addresses: z.array(z.string()),
  dns_names: z.array(z.string()),
  requested_at_ms: z.number(),
})

export const JOIN_TOKEN_FACTS = z.object({
  token_id: z.string(),
  role: z.enum(ROLES),
  uses_left: z.int(),
  expires_at_ms: z.number(),
  created_at_ms: z.number(),
})

export const ISSUED_CERTIFICATE = z.object({
  serial: z.string(),
  node_id: z
    .string()
    .register(SCHEMA_DOCS, { description: 'For a server certificate, this is `acme:` followed by the ACME account' }),
  /** `server` means that the ACME server issued the certificate to a machine or application that is not a node. */
  role: z.enum([...ROLES, 'server']),
  /** Names and addresses in a server's certificate. */
  names: z.array(z.string()).optional(),
  /** Earlier versions do not report it. */
  issued_at_ms: z.number().optional(),
  /** Backdated by a few minutes, to tolerate nodes whose clock is behind. */
  not_before_ms: z.number(),
  not_after_ms: z.number(),
  revoked_at_ms: z.number().optional(),
  revocation_reason: z
    .int()
    .optional()
    .register(SCHEMA_DOCS, { description: 'Reason code (RFC 5280 section 5.3.1), if an ACME client supplied one' }),
  recalled_at_ms: z.number().optional().register(SCHEMA_DOCS, {
    description:
      'When a worker reported this revocation to the coordinator. Present only if the coordinator was restored from a backup',
  }),
})

export const NODE_BAN = z.object({
  node_id: z.string(),
  /** Fingerprints of the node's keys (SHA-256, lower-case hex). These keys cannot join under another name either. */
  key_fingerprints: z.array(z.string()),
  reason: z.string().optional(),
  banned_at_ms: z.number(),
})

export const CA_ROTATION = z.object({
  kind: z.enum(['root', 'issuing']),
  phase: z.enum(['distributing', 'renewing', 'dropping', 'done']),
  started_at_ms: z.number(),
  phase_since_ms: z.number(),
  /** SHA-256 of the old and new root keys in lower-case hex, or of the issuing CA keys if only the issuing CA is rotated. */
  old_fingerprint: z.string(),
  new_fingerprint: z.string(),
  /** Number of nodes with a valid certificate. */
  nodes_total: z.int(),
  nodes_followed: z.int().register(SCHEMA_DOCS, { description: 'Number of nodes that have completed this phase' }),
  waiting_for: z.array(
    z.object({
      node_id: z.string(),
      status: z.enum(['alive', 'suspect', 'dead', 'left', 'absent']),
      missing: z.enum(['trust', 'certificate', 'drop']).register(SCHEMA_DOCS, {
        description:
          '`trust` means that the node does not trust the new root yet. `certificate` means that the node has no new certificate yet. `drop` means that the node still trusts the old root',
      }),
    }),
  ),
  /** Nodes that the rotation skips because an admin chose not to wait for them. */
  left_behind: z.array(z.string()),
})

export const ACME_CREDENTIAL = z.object({
  /** Key identifier for the client's configuration. */
  kid: z.string(),
  /** Human-readable note, such as which application on which machine uses the credential. */
  label: z.string(),
  /** Allowed names: exact names, `*.DOMAIN` for all names under a domain, and IP addresses. If empty, any validated name is allowed. */
  names: z.array(z.string()),
  uses_left: z.int(),
  created_at_ms: z.number(),
  /** After this time the credential cannot create accounts. Existing accounts remain valid. */
  expires_at_ms: z.number(),
})

const MAC = z.string().regex(/^[0-9a-f]{64}$/, 'must be 64 lower-case hex digits')

const JOIN_PROOF = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('none') }),
  z.object({ kind: z.literal('token'), token_id: z.string().min(1).max(128), mac: MAC }),
  z.object({ kind: z.literal('plot'), mac: MAC }),
  z.object({ kind: z.literal('host'), mac: MAC }),
])

export const CERTIFICATE_REQUEST = z.object({
  node_id: z.string().refine(isNodeId, 'is not a valid node ID'),
  role: z.enum(ROLES),
  csr: z.string().max(16_384).register(SCHEMA_DOCS, { description: 'PKCS#10, PEM' }),
  ip_addresses: z.array(z.string().max(64)).max(CERTIFICATE_NAMES_MAX),
  dns_names: z.array(z.string().max(253)).max(CERTIFICATE_NAMES_MAX),
  /** Base64url. When asked for this challenge, the requester's challenge server responds with the key authorization. */
  challenge: z.string().min(32).max(128),
  challenge_port: z.int().min(1).max(65_535),
  nonce: z.string().min(1).max(256),
  proof: JOIN_PROOF,
})

export const CERTIFICATE_RESPONSES = {
  200: z.object({
    status: z.literal('issued'),
    cluster: z.string(),
    certificate_chain: z.string().register(SCHEMA_DOCS, {
      description: "The node's certificate followed by the issuing CA's certificate, in PEM format",
    }),
    ca_certificate: z.string(),
    trusted_roots: z.array(z.string()).optional(),
  }),
  202: z.object({ status: z.literal('pending'), request_id: z.string(), fingerprint: z.string() }),
}

export const CA = z.object({
  cluster: z.string(),
  ca_certificate: z.string(),
  issuing_certificate: z.string(),
  ca_fingerprint: z.string(),
  not_after_ms: z.number(),
  leaf_lifetime_ms: z.number(),
  issued: z.array(ISSUED_CERTIFICATE),
})

export const LATEST_CA_ROTATION = z.object({ rotation: CA_ROTATION.nullable() })

export const PENDING_NODES = z.object({ pending: z.array(PENDING_NODE) })

export const REVOKED_CERTIFICATES = z.object({ revoked: z.array(ISSUED_CERTIFICATE) })

export const BANNED_NODES = z.object({ banned: z.array(NODE_BAN) })

export const JOIN_TOKENS = z.object({ tokens: z.array(JOIN_TOKEN_FACTS) })

export const CREATED_JOIN_TOKEN = z.object({
  token: z.string(),
  facts: JOIN_TOKEN_FACTS,
  addresses: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description: 'The `HOST:PORT` addresses at which other machines can reach this coordinator, in order of preference',
  }),
  public_addresses: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description: "The `addresses` that are not on the coordinator's interfaces, but at which workers have reached it",
  }),
  standby_addresses: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description: 'One `HOST:PORT` address of each other coordinator. Present only if there are several coordinators',
  }),
  key_pins: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description:
      "This coordinator's current and next public keys, in the format of curl's `--pinnedpubkey`. Present only if the coordinator can install P2P Core on new machines through `GET /install`",
  }),
  install_obstacle: z.string().optional().register(SCHEMA_DOCS, {
    description: "Why this coordinator's Node.js binary would not run on other machines, and how to fix the problem",
  }),
})

export const ACME_CREDENTIALS = z.object({ credentials: z.array(ACME_CREDENTIAL) })

export const CREATED_ACME_CREDENTIAL = z.object({ hmac_key: z.string(), directory: z.string(), facts: ACME_CREDENTIAL })

export const TRUST = z.object({
  cluster: z.string(),
  /** The root certificate and the issuing CA certificate, in PEM format. */
  ca_certificate: z.string(),
  issuing_certificate: z.string(),
  ca_fingerprint: z.string().register(SCHEMA_DOCS, { description: "SHA-256 of the root's public key, hex" }),
  trusted_roots: z.array(z.string()).optional().register(SCHEMA_DOCS, {
    description: 'All currently trusted root certificates, in PEM format. Present only if there is more than one',
  }),
  /** Oldest first. Absent when there has been only one root. */
  succession: z
    .array(z.object({ root: z.string(), link: z.string() }))
    .optional()
    .register(SCHEMA_DOCS, {
      description:
        'Earlier root certificates, in PEM format. Each root is paired with a certificate that it issued for the key of the next root',
    }),
})

export const CERTIFICATE_NONCE = z.object({
  nonce: z.string(),
  expires_in_ms: z.number(),
  /** The coordinator's wall clock, so that a node can report clock skew. */
  time_ms: z.number(),
  /**
   * Proves that the coordinator has the same key file. It is the hex HMAC of the TLS exporter value, client nonce and CA fingerprint,
   * keyed with the key file's join key.
   */
  plot_proof: z.string().optional(),
})
