import { Checkbox, NativeSelect } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { useCluster } from '../../live/use-live.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { bytes } from '../format.ts'
import { escapeInvisible } from '../visible-text.ts'
import { useMayOperate } from '../../live/use-rights.ts'

/**
 * Moves a stateful service and its data to another node. Renders nothing if the user lacks the operator role, or if the service is stateless
 * (stateless services move automatically).
 */
export function MoveButton({ status }: { status: ApiDeploymentStatus }) {
  const queries = useQueryClient()
  const nodes = useCluster((view) => view.nodes)
  const places = status.data?.node_ids ?? []
  const [chosenFrom, setFrom] = useState('')
  const [chosenTo, setTo] = useState('')
  const [isWithoutData, setWithoutData] = useState(false)
  if (!useMayOperate(status.deployment) || places.length === 0) return null
  const { service } = status.deployment
  const from = places.includes(chosenFrom) ? chosenFrom : (places[0] as string)
  const isLost = status.data?.lost_on?.includes(from) ?? false
  const others = nodes.filter(
    ({ status, node_id: id }) => status === 'alive' && (!places.includes(id) || (isLost && id === from)),
  )
  // List coordinators last, because automatic placement also prefers workers.
  const ids = others
    .sort((a, b) => Number(a.role !== 'worker') - Number(b.role !== 'worker'))
    .map(({ node_id: id }) => id)
  const to = ids.includes(chosenTo) ? chosenTo : ids[0]
  const { status: state } = nodes.find(({ node_id: id }) => id === from) ?? {}
  const isAway = state !== 'alive' && state !== 'suspected'
  const begins = isLost || (isAway && isWithoutData)
  return (
    <ConfirmButton
      text="Move…"
      title={`Move ${escapeInvisible(service)}`}
      isDisabled={to === undefined}
      isDangerous={begins}
      confirm={begins ? 'Start without data' : 'Move'}
      perform={() =>
        call('POST /api/deployments/{service}/move', {
          params: { service },
          body: {
            from,
            to: to as string,
            ...(begins && { without_data: true }),
          },
        })
      }
      onDone={() => void queries.invalidateQueries()}
    >
      <div className="form">
        {places.length > 1 && (
          <NativeSelect
            label="From"
            value={from}
            data={[...places]}
            onChange={(event) => setFrom(event.currentTarget.value)}
          />
        )}
        <NativeSelect label="To" value={to ?? ''} data={ids} onChange={(event) => setTo(event.currentTarget.value)} />
        {isLost ? (
          <p>
            {escapeInvisible(from)} was reinstalled and no longer has the data. If you cannot restore it, the service
            can start without it.
          </p>
        ) : isAway ? (
          <Checkbox
            label="Start without the data"
            description={`The data is on ${escapeInvisible(from)}, which is unreachable. If that machine is permanently lost, the service can start without it.`}
            checked={isWithoutData}
            onChange={(event) => setWithoutData(event.currentTarget.checked)}
          />
        ) : (
          <p className="muted small">
            The service stops, its data is copied from {escapeInvisible(from)}, and it starts on the new node.
          </p>
        )}
      </div>
    </ConfirmButton>
  )
}

/** Describes the progress of a move. Returns undefined if there is no move or the copy has finished. */
export function moveText({ move }: ApiDeploymentStatus): string | undefined {
  if (move?.state !== 'copying') return undefined
  const { to, copied_bytes: copied, size_bytes: size, reason } = move
  const progressText = `Moving to ${escapeInvisible(to)}`
  if (reason !== undefined) return `${progressText} (waiting): ${escapeInvisible(reason)}.`
  return copied < size
    ? `${progressText}: ${bytes(copied)} of ${bytes(size)} copied.`
    : `${progressText}: data copied, starting.`
}
