import { Button } from '@mantine/core'
import { useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiCa, CaRotation, IssuedCertificate } from '../../../src/api/types.ts'
import { pollEvery } from '../api/polling.ts'
import { ApiError, call, callMethod, messageOf } from '../api/http.ts'
import { hasRole } from '../api/session.ts'
import { PageHeader } from '../components/page-header.tsx'
import { certificateFacts } from '../components/certificate-facts.ts'
import { ConfirmButton } from '../components/confirm-button.tsx'
import { CopyButton } from '../components/copy-button.tsx'
import { DataTable } from '../components/data-table.tsx'
import { Empty, ErrorMessage } from '../components/empty.tsx'
import { formatCount, dateTime, groupHexDigits, shortDigest } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { Facts, Section } from '../components/section.tsx'
import { Segments } from '../components/segments.tsx'
import { State } from '../components/state.tsx'
import { Ago, useNow } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useLive } from '../live/use-live.ts'
import { useMayOperate } from '../live/use-rights.ts'

const CA_EVERY_MS = 5_000

/** Certificates page: the chain of trust, expiry dates and renewal. */
export function CertificatesPage() {
  const { session } = useLive()
  const isOperator = useMayOperate()
  const isAdmin = hasRole(session.me, 'admin')
  const ca = useQuery({
    queryKey: ['ca'],
    queryFn: ({ signal }) => call('GET /api/ca', { signal }),
    // Poll, because nodes renew automatically, and a manual renewal takes a moment to appear.
    refetchInterval: pollEvery(CA_EVERY_MS),
  })
  if (ca.isPending) return <PageLoading />
  return (
    <>
      <PageHeader title="Certificates" lead="Nodes renew their certificates automatically, well before they expire.">
        {ca.error && <ErrorMessage>{messageOf(ca.error)}</ErrorMessage>}
      </PageHeader>
      <div className="page">
        {ca.data && <Chain ca={ca.data} />}
        {ca.data && <Rotation isAdmin={isAdmin} />}
        {ca.data && <Issued ca={ca.data} isAdmin={isAdmin} />}
        {isOperator && <Banned isAdmin={isAdmin} />}
      </div>
    </>
  )
}

/** Chain of trust: the root CA, the issuing CA and the node certificates. */
function Chain({ ca }: { ca: ApiCa }) {
  const now = useNow()
  const root = certificateFacts(ca.ca_certificate)
  const issuing = certificateFacts(ca.issuing_certificate)
  const valid = ca.issued.filter((row) => ['valid', 'expiring'].includes(stateOf(row, now)))
  const next = valid.map(({ not_after_ms: end }) => end).sort((a, b) => a - b)[0]
  return (
    <Section title="Chain of trust">
      <ol className="chain">
        <li>
          <h3>Root CA of {ca.cluster}</h3>
          <Facts
            facts={[
              ['Expires', <Ago at={root?.notAfterMs ?? ca.not_after_ms} />],
              ['Valid until', dateTime(root?.notAfterMs ?? ca.not_after_ms)],
              ['SHA-256', <span className="fingerprint">{groupHexDigits(ca.ca_fingerprint)}</span>],
            ]}
          />
          <SavePem name={`${ca.cluster}-root`} pem={ca.ca_certificate} />
        </li>
        <li>
          <h3>Issuing CA</h3>
          <Facts
            facts={
              issuing
                ? [
                    ['Expires', <Ago at={issuing.notAfterMs} />],
                    ['Valid until', dateTime(issuing.notAfterMs)],
                    ['Serial', <span className="fingerprint">{groupHexDigits(issuing.serial)}</span>],
                  ]
                : [['Expires', '–']]
            }
          />
          <SavePem name={`${ca.cluster}-issuing`} pem={ca.issuing_certificate} />
        </li>
        <li>
          <h3>{formatCount(valid.length, 'valid certificate')}</h3>
          <Facts
            facts={[
              ['Next expiry', next === undefined ? '–' : <Ago at={next} />],
              ['Lifetime', lifetime(ca.leaf_lifetime_ms)],
              ['Renewal', 'automatic, with a new key each time'],
            ]}
          />
        </li>
      </ol>
    </Section>
  )
}

function SavePem({ name, pem }: { name: string; pem: string }) {
  const save = (): void => {
    const link = document.createElement('a')
    link.href = URL.createObjectURL(new Blob([pem], { type: 'application/x-pem-file' }))
    link.download = `${name}.pem`
    link.click()
    URL.revokeObjectURL(link.href)
  }
  return (
    <Button size="compact-sm" variant="default" mt={10} onClick={save}>
      Download PEM
    </Button>
  )
}

function lifetime(ms: number): string {
  const days = ms / 86_400_000
  return days >= 2 ? formatCount(Math.round(days), 'day') : formatCount(Math.round(ms / 3_600_000), 'hour')
}

const ROTATION_EVERY_MS = 3_000
const PHASES: Record<CaRotation['phase'], string> = {
  distributing: 'Distributing the new root',
  renewing: 'Issuing certificates from the new CA',
  dropping: 'Retiring the old CA',
  done: 'Done',
}
const MISSING: Record<string, string> = {
  trust: 'does not trust the new root yet',
  certificate: 'has no new certificate yet',
  drop: 'still trusts the old root',
}

/** Rotates the root or issuing CA without downtime. */
function Rotation({ isAdmin }: { isAdmin: boolean }) {
  const queries = useQueryClient()
  const query = useQuery({
    queryKey: ['ca', 'rotation'],
    queryFn: ({ signal }) => call('GET /api/ca/rotation', { signal }),
    refetchInterval: ({ state }) => (isInProgress(state.data?.rotation) ? ROTATION_EVERY_MS : false),
  })
  const onDone = (): void => void queries.invalidateQueries({ queryKey: ['ca'] })
  const rotation = query.data?.rotation
  if (!query.data) return null
  return (
    <Section
      title="CA rotation"
      actions={
        isAdmin &&
        !isInProgress(rotation) && (
          <>
            <ConfirmButton
              text="Renew all certificates"
              title="Rotate the issuing CA"
              confirm="Rotate"
              perform={() => call('POST /api/ca/rotation', { body: { kind: 'issuing' } })}
              onDone={onDone}
            >
              This creates a new issuing CA, issues a new certificate to every node and revokes the old CA. There is no
              downtime. The rotation waits for nodes that are offline.
            </ConfirmButton>
            <ConfirmButton
              text="Rotate root CA…"
              appearance="harm"
              title="Rotate the root CA"
              confirm="Rotate"
              isDangerous
              perform={() => call('POST /api/ca/rotation', { body: { kind: 'root' } })}
              onDone={onDone}
            >
              This creates a new root CA, distributes it to every node, issues new certificates and then retires the old
              root. Signed-in users are not affected. Clients that store the root certificate need the new one.
            </ConfirmButton>
          </>
        )
      }
    >
      <div className="form" role="status">
        {rotation ? (
          <>
            <div>
              {isInProgress(rotation) ? <State word={PHASES[rotation.phase]} tone="busy" /> : null}
              {rotation.phase === 'done' && (
                <>
                  <State word={`${rotation.kind === 'root' ? 'Root' : 'Issuing'} CA rotated`} tone="ok" />{' '}
                  <span className="muted">
                    <Ago at={rotation.phase_since_ms} />
                  </span>
                </>
              )}
            </div>
            {isInProgress(rotation) && (
              <div>
                {rotation.nodes_followed} of {formatCount(rotation.nodes_total, 'node')} updated
                <progress
                  value={rotation.nodes_followed}
                  max={Math.max(1, rotation.nodes_total)}
                  aria-label="Nodes updated"
                />
              </div>
            )}
            {rotation.waiting_for.map(({ node_id: node, status, missing }) => (
              <p key={node} className="muted wrap">
                {escapeInvisible(node)} ({status}) {MISSING[missing] ?? missing}
              </p>
            ))}
            {rotation.left_behind.length > 0 && (
              <p className="muted wrap">Skipped: {escapeInvisible(rotation.left_behind.join(', '))}</p>
            )}
            {isAdmin && isInProgress(rotation) && rotation.waiting_for.length > 0 && (
              <div>
                <ConfirmButton
                  text="Skip these nodes"
                  title="Continue without the remaining nodes"
                  isDangerous
                  perform={() => call('POST /api/ca/rotation/finish', { body: { force: true } })}
                  onDone={onDone}
                >
                  Other nodes will reject the certificates of the skipped nodes. When a skipped node returns, it fetches
                  the new CA and renews its certificate.
                </ConfirmButton>
              </div>
            )}
          </>
        ) : (
          <p className="muted">The CA has never been rotated.</p>
        )}
      </div>
    </Section>
  )
}

function isInProgress(rotation: CaRotation | null | undefined): rotation is CaRotation {
  return rotation !== null && rotation !== undefined && rotation.phase !== 'done'
}

const DAY_MS = 86_400_000
const LONG_LIFETIME_MS = 90 * DAY_MS
const LONG_MARGIN_MS = 30 * DAY_MS

/** Returns how long before expiry a node renews a certificate. This is 30 days or, for a short-lived certificate, a third of its lifetime. */
function marginOf({ not_before_ms: from, not_after_ms: until }: IssuedCertificate): number {
  return until - from >= LONG_LIFETIME_MS ? LONG_MARGIN_MS : (until - from) / 3
}
const VIEWS = [
  { value: 'present', text: 'In use' },
  { value: 'all', text: 'All issued' },
] as const

function Issued({ ca, isAdmin }: { ca: ApiCa; isAdmin: boolean }) {
  const queries = useQueryClient()
  const now = useNow()
  const [view, setView] = useState<'present' | 'all'>('present')
  const all = [...ca.issued].sort((a, b) => b.not_before_ms - a.not_before_ms)
  const rows = view === 'all' ? all : newestOf(all)
  const onDone = (): void => void queries.invalidateQueries()
  return (
    <Section
      title="Node certificates"
      note={`${rows.length}`}
      actions={<Segments label="Certificate filter" options={VIEWS} value={view} onChange={setView} />}
    >
      <DataTable
        label="Issued certificates"
        rows={rows}
        keyOf={({ serial }) => serial}
        empty={<Empty title="No certificates issued yet">Each node gets a certificate when it joins.</Empty>}
        columns={[
          {
            title: 'Node',
            cell: (row) => <span className="name">{escapeInvisible(row.names?.join(', ') ?? row.node_id)}</span>,
            sortBy: (row) => row.node_id,
          },
          { title: 'State', cell: (row) => <State word={stateOf(row, now)} />, sortBy: (row) => stateOf(row, now) },
          { title: 'Role', kind: 'wide', cell: ({ role }) => role, sortBy: ({ role }) => role },
          {
            title: 'Lifetime',
            kind: 'wide',
            cell: (row) => <LifetimeBar certificate={row} now={now} />,
            sortBy: (row) => elapsedFraction(row, now),
          },
          {
            title: 'Expires',
            kind: 'num',
            cell: (row) => <Ago at={row.not_after_ms} />,
            sortBy: (row) => row.not_after_ms,
          },
          {
            title: 'Renewal',
            kind: 'num wide',
            cell: (row) =>
              row.revoked_at_ms === undefined && now < row.not_after_ms ? (
                <Ago at={row.not_after_ms - marginOf(row)} />
              ) : (
                '–'
              ),
          },
          {
            title: 'Serial',
            kind: 'wide grow',
            cell: ({ serial }) => (
              <span title={serial}>
                <span className="mono muted">{shortDigest(serial)}</span> <CopyButton text={serial} />
              </span>
            ),
          },
          {
            title: '',
            kind: 'num wide',
            cell: (row) =>
              isAdmin &&
              row.role !== 'server' && (
                <span className="buttons">
                  {row.revoked_at_ms === undefined && (
                    <ConfirmButton
                      text="Renew"
                      appearance="link"
                      title={`Renew the certificate of ${escapeInvisible(row.node_id)}`}
                      perform={() => renew(row.node_id)}
                      onDone={onDone}
                    >
                      The node generates a new key and renews its certificate now instead of waiting until it is due.
                      There is no downtime.
                    </ConfirmButton>
                  )}
                  {row.revoked_at_ms === undefined && (
                    <ConfirmButton
                      text="Revoke…"
                      appearance="quiet"
                      title={`Revoke the certificates of ${escapeInvisible(row.node_id)}`}
                      isDangerous
                      perform={() => call('DELETE /api/nodes/{id}/certificates', { params: { id: row.node_id } })}
                      onDone={onDone}
                    >
                      All certificates of this node are revoked. Other nodes reject this node immediately, and it must
                      join again. Its services start on other nodes, but also keep running on its machine until you stop
                      P2P Core there.
                    </ConfirmButton>
                  )}
                  <ConfirmButton
                    text="Ban…"
                    appearance="quiet"
                    title={`Ban ${escapeInvisible(row.node_id)}`}
                    isDangerous
                    perform={() => call('POST /api/nodes/{id}/ban', { params: { id: row.node_id }, body: {} })}
                    onDone={onDone}
                  >
                    All certificates of this node are revoked, and its name and keys are rejected from now on, even with
                    valid credentials.
                  </ConfirmButton>
                </span>
              ),
          },
        ]}
      />
    </Section>
  )
}

/** @throws {ApiError} if the node is unreachable or rejects the request */
async function renew(nodeId: string): Promise<void> {
  const { error } = await callMethod(nodeId, 'system/renew_certificate', {})
  if (error) throw new ApiError(200, 'RPC', error.message)
}

/** Returns the newest certificate for each node or server name, soonest expiry first. */
function newestOf(newestFirst: IssuedCertificate[]): IssuedCertificate[] {
  const byHolder = new Map<string, IssuedCertificate>()
  for (const row of newestFirst) {
    const holder = `${row.node_id} ${row.names?.join() ?? ''}`
    if (!byHolder.has(holder)) byHolder.set(holder, row)
  }
  return [...byHolder.values()].sort((a, b) => a.not_after_ms - b.not_after_ms)
}

function elapsedFraction({ not_before_ms: from, not_after_ms: until }: IssuedCertificate, now: number): number {
  return Math.min(1, Math.max(0, (now - from) / Math.max(1, until - from)))
}

function LifetimeBar({ certificate, now }: { certificate: IssuedCertificate; now: number }) {
  const part = elapsedFraction(certificate, now)
  const lifetimeMs = Math.max(1, certificate.not_after_ms - certificate.not_before_ms)
  return (
    <span className="life" title={`${Math.round(part * 100)} % of lifetime elapsed`}>
      <span
        className="life-renewal"
        style={{ left: `${((1 - marginOf(certificate) / lifetimeMs) * 100).toFixed(1)}%` }}
      />
      <span
        className={stateOf(certificate, now) === 'expiring' ? 'life-over warn' : 'life-over'}
        style={{ width: `${(part * 100).toFixed(1)}%` }}
      />
      <span className="hidden-text">{Math.round(part * 100)} % elapsed</span>
    </span>
  )
}

/** A certificate counts as expiring once its renewal is clearly overdue. */
function stateOf(certificate: IssuedCertificate, now: number) {
  if (certificate.revoked_at_ms !== undefined) return 'revoked'
  if (now > certificate.not_after_ms) return 'expired'
  return now > certificate.not_after_ms - marginOf(certificate) * 0.9 ? 'expiring' : 'valid'
}

function Banned({ isAdmin }: { isAdmin: boolean }) {
  const queries = useQueryClient()
  const banned = useQuery({
    queryKey: ['banned'],
    queryFn: ({ signal }) => call('GET /api/nodes/banned', { signal }),
  })
  const rows = banned.data?.banned ?? []
  if (rows.length === 0) return null
  return (
    <Section title="Banned nodes" note={`${rows.length}`}>
      <DataTable
        label="Banned nodes"
        rows={rows}
        keyOf={(row) => row.node_id}
        empty={null}
        columns={[
          { title: 'Node', cell: (row) => <span className="name">{escapeInvisible(row.node_id)}</span> },
          { title: 'Since', cell: (row) => <Ago at={row.banned_at_ms} /> },
          { title: 'Reason', kind: 'wide grow', cell: ({ reason }) => escapeInvisible(reason ?? '') },
          {
            title: '',
            cell: (row) =>
              isAdmin && (
                <span className="buttons">
                  <ConfirmButton
                    text="Unban"
                    appearance="link"
                    title={`Unban ${escapeInvisible(row.node_id)}`}
                    perform={() => call('DELETE /api/nodes/{id}/ban', { params: { id: row.node_id } })}
                    onDone={() => void queries.invalidateQueries()}
                  >
                    To rejoin, the node needs a new key and either approval or a newly created join token.
                  </ConfirmButton>
                </span>
              ),
          },
        ]}
      />
    </Section>
  )
}
