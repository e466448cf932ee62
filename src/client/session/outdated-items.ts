import type { ApiResult } from '../../api/types.ts'
import type { Session } from './connect.ts'
import { PREPARATION_MS_MAX } from './deployment-path.ts'

export type ApiOutdatedItem = ApiResult<'GET /api/outdated'>['items'][number]

/** Lists the images and runtimes of some projects, or without any, of all. With POST, the leader checks them first. */
export async function outdatedItems(
  session: Session,
  method: 'GET' | 'POST',
  projects: readonly string[],
  forAll: { nodes?: 'true' } = {},
): Promise<ApiOutdatedItem[]> {
  const queries = projects.length > 0 ? [...new Set(projects)].map((project) => ({ project })) : [forAll]
  const items: ApiOutdatedItem[] = []
  for (const query of queries) {
    const response = await session.call(`${method} /api/outdated`, { query, timeoutMs: PREPARATION_MS_MAX })
    items.push(...response.items)
  }
  return items
}
