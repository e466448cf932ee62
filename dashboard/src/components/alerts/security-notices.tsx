import { useQuery } from '@tanstack/react-query'
import { isAdvisory } from '../../../../src/telemetry/contract/advisories.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'

const NOTICES_EVERY_MS = 60_000

/** The services whose image, and the nodes whose Node.js, has a published vulnerability. As in `p2p status`, the advice for each is given once. */
export function SecurityNotices() {
  const { data: notices = [] } = useQuery({
    queryKey: ['notices'],
    queryFn: async ({ signal }) => (await call('GET /api/status', { signal })).notices ?? [],
    refetchInterval: pollEvery(NOTICES_EVERY_MS),
  })

  const advisories = notices.filter(isAdvisory)
  const byAdvice = Map.groupBy(advisories, ({ detail, remedy }) => `${detail} ${remedy}`)
  return Array.from(byAdvice, ([advice, affected]) => (
    <div key={advice} className="note note-warn" role="note" aria-label="Security notice">
      {affected.map(({ id, title }) => (
        <div key={id}>
          <b>{title}</b>
        </div>
      ))}
      {advice}
    </div>
  ))
}
