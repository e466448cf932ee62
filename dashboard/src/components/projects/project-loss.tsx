import { useQuery } from '@tanstack/react-query'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { Advice } from '../alerts/advice.tsx'

const EVERY_MS = 20_000

/** Says what losing a machine would cost a project, and what would change that. */
export function ProjectLoss({ project }: { project: string }) {
  const { data, isError } = useQuery({
    queryKey: ['project-loss', project],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/loss', { params: { project }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  // An earlier answer may no longer be true.
  if (isError || !data?.loss) return null

  return (
    <p className="note">
      <Advice text={`${data.loss.text}.`} />
    </p>
  )
}
