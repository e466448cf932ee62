import { type DockerUpdate, dockerUpdateCommand } from '../../base/system/docker-update.ts'
import type { OutdatedItem } from '../contract/updates.ts'

/** Lists the packages of Docker that have an update on a node's machine, or that apt could not check. */
export function dockerItems(nodeId: string, update: DockerUpdate | undefined): OutdatedItem[] {
  if (!update) return []

  const item = { nodeId, kind: 'runtime' } as const
  if (update.failure !== undefined)
    return [{ ...item, name: 'Docker', state: 'unknown', reason: `${update.failure}. Run "sudo apt update" there` }]

  const reason = `Installing it restarts every container. Run: ${dockerUpdateCommand(nodeId)}`
  return update.packages.map(({ name, installed, available }) => ({
    ...item,
    name,
    state: 'manual',
    running: installed,
    newest: available,
    reason,
  }))
}
