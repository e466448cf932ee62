import { SERVER_LABEL_PREFIX } from '../services/databases.ts'
import { ENGINE_LABEL } from './member.ts'

/** What at least one node of a cluster can run. */
export interface NodeAbilities {
  hasEngine: boolean
  /** Such as `python`. Undefined if a node does not report its own. */
  runtimes?: string[] | undefined
  /** The installed versions of each of those runtimes. */
  versions?: Record<string, string[]> | undefined
  /** The installed database servers, such as `postgres:15`. */
  databases?: string[] | undefined
}

interface NodeFacts {
  labels: Readonly<Record<string, string>>
  runtimes?: Readonly<Record<string, string>> | undefined
}

/** @param nodes include those that are offline, so that an outage does not change a proposal */
export function abilitiesOf(nodes: readonly NodeFacts[]): NodeAbilities | undefined {
  if (nodes.length === 0) return undefined

  const hasEngine = nodes.some(({ labels }) => ENGINE_LABEL in labels)
  const labels = [...new Set(nodes.flatMap((node) => Object.keys(node.labels)))]
  const servers = labels.filter((label) => label.startsWith(SERVER_LABEL_PREFIX))
  const databases = servers.map((label) => label.slice(SERVER_LABEL_PREFIX.length)).sort()
  if (nodes.some(({ runtimes }) => runtimes === undefined)) return { hasEngine, databases }

  const installed = nodes.flatMap(({ runtimes = {} }) => Object.keys(runtimes))
  const names = [...new Set(installed)].sort()
  const versionsOf = (name: string): string[] => [...new Set(nodes.flatMap(({ runtimes }) => runtimes?.[name] ?? []))]
  const versions = Object.fromEntries(names.map((name) => [name, versionsOf(name).sort()]))
  return { hasEngine, databases, runtimes: names, versions }
}
