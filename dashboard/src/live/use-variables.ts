import { useQuery } from '@tanstack/react-query'
import { call } from '../api/http.ts'
import { pollEvery } from '../api/polling.ts'

const EVERY_MS = 10_000

export function useVariables(project: string) {
  return useQuery({
    queryKey: ['project-variables', project],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/variables', { params: { project }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
}
