import { createHash } from 'node:crypto'
import { type ControlStore, jsonValue } from '../../src/base/store/control-store.ts'
import { transactSteps } from '../../src/base/store/transact-steps.ts'

const DAY_MS = 86_400_000
/** The product's own limits, minus one so that another entry can still be added. */
const TOKENS_MAX = 999
const USERS_MAX = 999
const SECRETS_MAX = 1_023
const CREDENTIALS_MAX = 999
/** Maximum number of valid certificates per node, and of uses per token. */
const OF_ONE_MAX = 1_000

const hex = (text: string): string => createHash('sha256').update(text).digest('hex')

/**
 * Fills each table in a coordinator's store with `entries` entries, or up to its limit. The data includes the node `laptop` with a thousand
 * valid certificates, the token `0000000000000000` used by as many nodes, `credential-0` with every ACME account, and `user-0`.
 */
export async function fillTables(store: ControlStore, entries: number, nowMs: number): Promise<void> {
  const table = (prefix: string, count: number, entry: (i: number) => [key: string, value: unknown]) =>
    transactSteps(
      store,
      Array.from({ length: count }, (_, i) => {
        const [key, value] = entry(i)
        return { operations: [{ type: 'put', key: prefix + key, value: jsonValue(value) }] }
      }),
    )
  const fill = (prefix: string, entry: (i: number) => [key: string, value: unknown], max = Infinity) =>
    table(prefix, Math.min(entries, max), entry)
  const holderOf = (i: number): string => (i < Math.min(entries / 2, OF_ONE_MAX) ? 'laptop' : `worker-${i}`)
  const validity = { not_before_ms: nowMs - DAY_MS, not_after_ms: nowMs + 300 * DAY_MS }

  await fill('pki/issued/', (i) => {
    const serial = hex(`serial ${i}`).slice(0, 40)
    const isRevoked = i % 2 === 1 && holderOf(i) !== 'laptop'
    const facts = { serial, node_id: holderOf(i), role: 'worker', key_fingerprint: hex(`key ${i}`), ...validity }
    return [serial, { ...facts, ...(isRevoked && { revoked_at_ms: nowMs - i }) }]
  })
  await fill('pki/nodes/', (i) => {
    const nodeId = i === 0 ? 'laptop' : `worker-${i}`
    return [nodeId, { node_id: nodeId, role: 'worker', key_fingerprint: hex(`key ${i}`), approved_dns_names: [] }]
  })
  await fill(
    'pki/bans/',
    (i) => {
      return [`banned-${i}`, { node_id: `banned-${i}`, key_fingerprints: [hex(`ban ${i}`)], banned_at_ms: nowMs - i }]
    },
    9_999,
  )
  await fill('pki/pending/', (i) => {
    const id = hex(`request ${i}`).slice(0, 32)
    const asked = { node_id: `worker-${i}`, role: 'worker', fingerprint: hex(`key ${i}`), remote_address: '10.0.0.1' }
    const names = { ip_addresses: [], dns_names: [] }
    return [id, { request_id: id, ...asked, ...names, requested_at_ms: nowMs - 2 * DAY_MS, decision: 'issued' }]
  })
  const tokenId = (i: number): string => i.toString(16).padStart(16, '0')
  await fill(
    'pki/tokens/',
    (i) => {
      const times = { created_at_ms: nowMs - DAY_MS, expires_at_ms: nowMs + DAY_MS }
      return [tokenId(i), { token_id: tokenId(i), role: 'worker', uses_left: 1, mac_key: hex(`token ${i}`), ...times }]
    },
    TOKENS_MAX,
  )
  await fill('pki/redeemed/', (i) => [`${tokenId(Math.floor(i / OF_ONE_MAX))}/${hex(`joined ${i}`)}`, true])

  const session = { role: 'viewer', kind: 'program', from: '10.0.0.1', created_at_ms: nowMs, spent: [] }
  await fill(
    'auth/users/',
    (i) => {
      return [`user-${i}`, { name: `user-${i}`, role: 'viewer', created_at_ms: nowMs, created_by: 'person:operator' }]
    },
    USERS_MAX,
  )
  await fill('auth/sessions/', (i) => {
    const name = `user-${Math.floor(i / 50)}`
    return [hex(`session ${i}`).slice(0, 22), { name, ends_at_ms: nowMs + DAY_MS / 2, ...session }]
  })
  await fill('auth/revoked/', (i) => [hex(`revoked ${i}`).slice(0, 22), { expires_at_ms: nowMs - 2 * DAY_MS }])

  const kid = 'credential-0'
  await fill(
    'acme/credential/',
    (i) => {
      const facts = { kid: `credential-${i}`, label: `host ${i}`, names: [], uses_left: 1, hmac_key: 'AAAA' }
      return [facts.kid, { ...facts, created_at_ms: nowMs, expires_at_ms: nowMs + DAY_MS }]
    },
    CREDENTIALS_MAX,
  )
  await fill('acme/account/', (i) => {
    const account = { id: `a${i}`, thumbprint: `t${i}`, jwk: {}, contact: [], status: 'valid', kid, names: [] }
    return [account.id, { ...account, createdMs: nowMs }]
  })
  await fill('acme/thumbprint/', (i) => [`t${i}`, `a${i}`])
  await fill('acme/certificate/', (i) => {
    const facts = { serial: hex(`web ${i}`).slice(0, 40), accountId: `a${i}`, chainPem: '', identifiers: [] }
    return [facts.serial, { ...facts, keyFingerprint: '', notBeforeMs: 0, notAfterMs: nowMs - 400 * DAY_MS }]
  })

  await fill(
    'secrets/',
    (i) => {
      const newest = { version: 1, value: 'value', atMs: nowMs, by: 'person:operator' }
      return [`secret-${i}`, { lastVersion: 1, versions: [newest] }]
    },
    SECRETS_MAX,
  )
  await fill('deploy/removed/', (i) => [`removed-${i}`, 3])
  await fill('deploy/drained/', (i) => [`gone-${i}`, true])
  await fill('deploy/node/', (i) => [`gone-${i}`, { revision: 1, digest: hex(`plan ${i}`) }])
  await fill('deploy/callers/', (i) => [`removed-${i}`, { 'orders/list': { web: Math.floor(nowMs / DAY_MS) } }])
  await fill('agent/secrets/', (i) => [`secret-${i}%401`, { version: 1, value: 'value' }])
  await fill('agent/artifacts/', (i) => [`removed-${i}`, [hex(`artifact ${i}`)]])
  await fill('alerts/outbox/', (i) => {
    return [String(i + 1).padStart(12, '0'), { target: 'no more there', message: { text: 'old' }, sinceMs: nowMs }]
  })
}
