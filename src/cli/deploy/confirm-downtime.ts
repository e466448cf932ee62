import { confirm } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { callMethod } from '../../client/session/call-method.ts'
import type { Session } from '../../client/session/connect.ts'

/** Lists the services with data that stop while these nodes restart: `wiki on worker-1`. */
export async function dataOn(session: Session, nodeIds: readonly string[]): Promise<string[]> {
  const { deployments } = await session.call('GET /api/deployments')
  const places = deployments.flatMap(({ deployment: { service }, data }) =>
    (data?.node_ids ?? []).filter((nodeId) => nodeIds.includes(nodeId)).map((nodeId) => ({ service, nodeId })),
  )
  const kept = new Map<string, readonly string[]>()
  for (const node of new Set(places.map(({ nodeId }) => nodeId)))
    kept.set(node, await keptOn(session, node, 'kept_services'))
  return places
    .filter(({ service, nodeId }) => !kept.get(nodeId)?.includes(service))
    .map(({ service, nodeId }) => `${plain(service)} on ${plain(nodeId)}`)
}

/** Lists what keeps running while the node's process restarts. Returns none if the node does not say. */
export async function keptOn(
  session: Session,
  node: string,
  list: 'kept_services' | 'kept_programs',
): Promise<readonly string[]> {
  const program = await callMethod(session, { method: 'program/get_program', params: {}, node }).catch(() => undefined)
  return (program as Partial<Record<typeof list, string[]>> | undefined)?.[list] ?? []
}

/**
 * Warns that services with data will be briefly unavailable. Prompts on a terminal; scripts continue without a prompt.
 * @throws {CliError} P2P_CLI_USAGE if the user declines
 */
export async function confirmDowntime(
  cli: CliContext,
  services: readonly string[],
  flags: { yes?: boolean },
): Promise<void> {
  if (services.length === 0) return
  const text = `These services have data and will be unavailable while their node is stopped: ${services.join(', ')}.`
  if (flags.yes || !cli.input.isTTY) cli.stderr.write(`${text}\n`)
  else await confirm(cli, `${text} Continue?`)
}
