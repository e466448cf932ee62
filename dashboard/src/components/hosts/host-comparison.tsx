import { call } from '../../api/http.ts'
import { LiveComparison, useLiveComparison } from '../live-comparison.tsx'

/** Shows the effect of routing a host to a project's service, or without `service`, of removing it. */
export function HostComparison(props: { project: string; host: string; service?: string }) {
  const result = useLiveComparison(props.host === '' ? undefined : props, ({ project, ...query }, signal) =>
    call('GET /api/projects/{project}/host-comparison', { params: { project }, query, signal }),
  )
  return <LiveComparison result={result} />
}
