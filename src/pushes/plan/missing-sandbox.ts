/* Decides whether code that no admin has seen may run on the cluster's nodes. See docs/adr/0113-nothing-public-by-a-guess.md. */
import { isOnline, type MemberStatus } from '../../base/cluster/member.ts'
import type { RepositorySettings } from '../contract/repository.ts'

export interface SandboxFacts {
  nodeId: string
  status: MemberStatus
  lacksSandbox?: true | undefined
}

const NODES_SHOWN_MAX = 3

/** Returns why a repository's commits may not run, or undefined if they may. A project that has only a stored file gets no pushes. */
export function pushRefusal(
  nodes: readonly SandboxFacts[],
  { url, name, project, environment, withoutSandbox }: RepositorySettings & { name: string },
): string | undefined {
  if (withoutSandbox || url === '') return undefined

  const command = ['p2p', 'repos', 'add', url, '--project', project]
  if (environment !== undefined) command.push('--environment', environment)
  if (environment !== undefined && name !== `${project}-${environment}`) command.push('--name', name)
  return refusalText(nodes, `Pushes of ${name}`, `run: ${command.join(' ')} --without-sandbox`)
}

/** Returns why a project's previews may not run, or undefined if they may. */
export function previewRefusal(
  nodes: readonly SandboxFacts[],
  { project, withoutSandbox }: { project: string; withoutSandbox?: boolean | undefined },
): string | undefined {
  if (withoutSandbox) return undefined

  const acceptance = `repeat "p2p previews allow ${project}" with its settings and --without-sandbox`
  return refusalText(nodes, `Previews of ${project}`, acceptance)
}

/** Every node counts, because the project file chooses where its services are built and run. */
function refusalText(nodes: readonly SandboxFacts[], subject: string, acceptance: string): string | undefined {
  const names = nodes.filter((node) => node.lacksSandbox && isOnline(node)).map(({ nodeId }) => nodeId)
  if (names.length === 0) return undefined

  const more = names.length > NODES_SHOWN_MAX ? ` and ${names.length - NODES_SHOWN_MAX} more` : ''
  const shown = names.sort().slice(0, NODES_SHOWN_MAX).join(', ') + more
  return [
    `${subject} are refused, because there is no sandbox on ${shown}, so their code could read a node's keys and other projects' data`,
    'Install bubblewrap there and restart the node, or see why it fails with p2p doctor',
    `To accept the risk instead, an admin can ${acceptance}`,
  ].join('. ')
}
