import { NativeSelect } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { call } from '../../api/http.ts'
import { useBackups } from '../../live/use-backups.ts'
import { useCluster } from '../../live/use-live.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { duration, toUnixMs, zonedTime } from '../format.ts'
import { LiveComparison, useLiveComparison } from '../live-comparison.tsx'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Restores a backup, after saying what it replaces and how much is lost. If the data's node is lost, the user chooses another. */
export function RestoreButton(props: { details: ApiResult<'GET /api/backups/{name}'>; backup: ServiceBackup }) {
  const { name, services, group, node_id: from, restore_node: suggested } = props.details
  const { id, time, unusable } = props.backup
  const queries = useQueryClient()
  const now = useNow()
  const directories = useBackups().data
  const online = useCluster((view) => view.nodes).flatMap((one) => (one.status === 'alive' ? one.node_id : []))
  const [chosen, setChosen] = useState('')
  const node = suggested && [chosen, suggested, ...online].find((one) => online.includes(one))
  const lossSince = (since: string): string => `loses the changes of the last ${duration(now - toUnixMs(since))}`
  const fateOf = (other: string): string => {
    const latest = directories?.find((status) => status.name === other)?.latest_recoverable
    return latest ? `goes back to its newest backup, and ${lossSince(latest)}` : 'has no backup, so it starts empty'
  }
  if (unusable !== undefined) return <span title={escapeInvisible(unusable)}>Other version</span>
  return (
    <ConfirmButton
      text="Restore…"
      title={`Restore ${escapeInvisible(name)}`}
      confirm="Replace the data"
      appearance="link"
      isDangerous
      isWide
      perform={() => call('POST /api/backups/{name}/restore', { params: { name }, body: { id, node } })}
      onDone={() => void queries.invalidateQueries()}
    >
      <div className="form wrap">
        <RestoreComparison name={name} id={id} node={node} />
        <p>
          All data of <b>{escapeInvisible(name)}</b> is replaced with backup {id} from {zonedTime(time)}. It{' '}
          <b>{lossSince(time)}</b>.
        </p>
        {suggested === undefined ? (
          <p>
            {escapeInvisible(services.join(', '))} {services.length === 1 ? 'is' : 'are'} stopped meanwhile. The current
            data is kept on {escapeInvisible(from ?? 'its node')} until an admin deletes it.
          </p>
        ) : (
          <>
            {group.map((other) => (
              <p key={other}>
                <b>{escapeInvisible(other)}</b> must be on the same node. It {fateOf(other)}.
              </p>
            ))}
            <NativeSelect
              label="Restore on"
              description={`${escapeInvisible(from ?? 'Its node')} is offline or has lost the data.`}
              value={node}
              data={online}
              onChange={(event) => setChosen(event.currentTarget.value)}
            />
          </>
        )}
      </div>
    </ConfirmButton>
  )
}

/** Shows only the plan's rows, because the dialog has its own sentences about the loss. */
function RestoreComparison(request: { name: string; id: string; node: string | undefined }) {
  const result = useLiveComparison(request, async (body, signal) => {
    const { comparison } = await call('POST /api/restores/plan', { body, signal })
    return { comparison }
  })
  return <LiveComparison result={result} />
}
