import { useQuery, useQueryClient } from '@tanstack/react-query'
import type { ApiPendingNode } from '../../../../src/api/types.ts'
import { isRejected } from '../../api/polling.ts'
import { call } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useCluster, useLive } from '../../live/use-live.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { groupHexDigits } from '../format.ts'
import { Facts } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { useMayOperate } from '../../live/use-rights.ts'

const EVERY_MS = 4_000
/**
 * Polling interval used while the node is pushing events to the page. Every join request triggers an event, so polling is needed only to
 * notice withdrawn requests.
 */
const EVERY_MS_WITH_EVENTS = 30_000

/** Returns the nodes awaiting approval. Empty unless this node is a coordinator and the user is an operator or admin. */
export function usePending(): ApiPendingNode[] {
  const latest = useCluster(({ events }) => events?.find(({ kind }) => kind === 'member')?.id)
  const isPushed = useCluster(({ events }) => events !== undefined)
  const pending = useQuery({
    queryKey: ['pending', latest],
    queryFn: ({ signal }) => call('GET /api/nodes/pending', { signal }),
    refetchInterval: ({ state: { error } }) => {
      if (isRejected(error)) return false
      return isPushed && !error ? EVERY_MS_WITH_EVENTS : EVERY_MS
    },
    placeholderData: (before) => before,
    enabled: useMayOperate(),
  })
  return pending.data?.pending ?? []
}

/** Approves a node once the user has verified the node's fingerprint. Renders nothing if the user lacks the admin role. */
export function ApproveButton({ node, isLink = false }: { node: ApiPendingNode; isLink?: boolean }) {
  const { session } = useLive()
  const queries = useQueryClient()
  if (!hasRole(session.me, 'admin')) return null
  return (
    <ConfirmButton
      text="Approve…"
      title={`Approve ${escapeInvisible(node.node_id)}`}
      confirm="Approve"
      appearance={isLink ? 'link' : 'plain'}
      perform={() =>
        call('POST /api/nodes/{id}/approve', {
          params: { id: node.request_id },
          body: { fingerprint: node.fingerprint },
        })
      }
      onDone={() => void queries.invalidateQueries()}
    >
      <p>
        Compare this fingerprint with the one shown on the machine. If they differ, the request came from another
        machine and you should reject it.
      </p>
      <p className="fingerprint note">{groupHexDigits(node.fingerprint)}</p>
      <Facts
        facts={[
          ['Role', node.role],
          ['Address', escapeInvisible(node.remote_address)],
          ['Names', escapeInvisible([...node.dns_names, ...node.ip_addresses].join(', '))],
        ]}
      />
    </ConfirmButton>
  )
}

/** Rejects a join request. */
export function RejectButton({ node }: { node: ApiPendingNode }) {
  const { session } = useLive()
  const queries = useQueryClient()
  if (!hasRole(session.me, 'admin')) return null
  return (
    <ConfirmButton
      text="Reject…"
      title={`Reject ${escapeInvisible(node.node_id)}`}
      appearance="quiet"
      isDangerous
      perform={() => call('POST /api/nodes/{id}/reject', { params: { id: node.request_id } })}
      onDone={() => void queries.invalidateQueries()}
    >
      No certificate is issued. The machine can request to join again.
    </ConfirmButton>
  )
}
