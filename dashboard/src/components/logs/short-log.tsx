import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { type ReactNode, useMemo, useState } from 'react'
import { fetchLogs } from '../../live/fetch-cluster.ts'
import { logQueryOf, NO_FILTER } from '../../live/log-filter.ts'
import { useFilteredLines } from '../../live/use-filtered-lines.ts'
import { useLive } from '../../live/use-live.ts'
import { Empty } from '../empty.tsx'
import { LogView } from './log-view.tsx'
import { Section } from '../section.tsx'

const EARLIER_LINES = 200

/** Live tail of the logs of one node, or of the services in a comma-separated list. The children are further controls. */
export function ShortLog(props: { of: { node: string } | { service: string }; children?: ReactNode }) {
  const { cluster } = useLive()
  const [isFollowing, setFollowing] = useState(true)
  const { node = '', service = '' } = props.of as { node?: string; service?: string }
  const filter = useMemo(() => ({ ...NO_FILTER, nodeId: node, service }), [node, service])
  const earlier = useQuery({
    queryKey: ['lines', filter],
    queryFn: async ({ signal }) => {
      const query = { ...logQueryOf(filter), limit: EARLIER_LINES }
      return cluster.logs.add((await fetchLogs(query, signal)).logs)
    },
    staleTime: 0,
    gcTime: 0,
  })
  const { lines, version } = useFilteredLines(filter)
  return (
    <Section
      title="Recent logs"
      note="live"
      actions={
        <div className="addresses">
          {props.children}
          <Link to="/logs" search={props.of} className="link">
            View all
          </Link>
        </div>
      }
    >
      {lines.length === 0 ? (
        <Empty title="No logs yet" query={earlier}>
          Lines appear here as they are logged.
        </Empty>
      ) : (
        <LogView
          className={`log-short ${node !== '' ? 'log-of-node' : service.includes(',') ? 'log-of-services' : 'log-of-service'}`}
          lines={lines}
          version={version}
          isFollowing={isFollowing}
          onFollow={setFollowing}
        />
      )}
    </Section>
  )
}
