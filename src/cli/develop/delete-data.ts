import { DATA_CHANGE_MS_MAX, DATA_LIST_MS_MAX } from '../../data/contract/time-limits.ts'
import type { Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'

/** Removes the projects of a development node, and deletes their databases, volumes and buckets. Secrets stay. */
export async function deleteData(session: Session, signal: AbortSignal): Promise<void> {
  const { projects } = await session.call('GET /api/projects', { signal })
  for (const { name } of projects) await removeProject(session, name, signal)

  const { copies: directories } = await session.call('GET /api/data', { timeoutMs: DATA_LIST_MS_MAX, signal })
  for (const { service, id } of directories)
    await session.call('DELETE /api/data/{service}/{id}', {
      params: { service, id },
      timeoutMs: DATA_CHANGE_MS_MAX,
      signal,
    })
}

export async function removeProject(session: Session, project: string, signal: AbortSignal): Promise<void> {
  await session.call('DELETE /api/projects/{project}', { params: { project }, timeoutMs: PREPARATION_MS_MAX, signal })
}
