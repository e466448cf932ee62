import { SERVER_LABEL_PREFIX, serverLabels } from '../services/databases.ts'
import { ENGINE_LABEL } from './member.ts'

/** What at least one node of a cluster can run. */
export interface NodeAbilities {
  hasEngine: boolean
  /** Such as `python`. Undefined if a node does not report its own. */
  runtimes?: string[] | undefined
  /** The installed versions of each of those runtimes. */
  versions?: Record<string, string[]> | undefined
  /** The installed servers of databases and buckets, such as `postgres:15`. Undefined if no node reports its own. */
  databases?: string[] | undefined
}

interface NodeFacts {
  labels: Readonly<Record<string, string>>
  runtimes?: Readonly<Record<string, string>> | undefined
  servers?: readonly string[] | undefined
}

/** @param nodes include those that are offline, so that an outage does not change a proposal */
export function abilitiesOf(nodes: readonly NodeFacts[]): NodeAbilities | undefined {
  if (nodes.length === 0) return undefined

  const hasEngine = nodes.some(({ labels }) => ENGINE_LABEL in labels)
  const databases = serversOf(nodes)
  if (nodes.some(({ runtimes }) => runtimes === undefined)) return { hasEngine, databases }

  const installed = nodes.flatMap(({ runtimes = {} }) => Object.keys(runtimes))
  const names = [...new Set(installed)].sort()
  const versionsOf = (name: string): string[] => [...new Set(nodes.flatMap(({ runtimes }) => runtimes?.[name] ?? []))]
  const versions = Object.fromEntries(names.map((name) => [name, versionsOf(name).sort()]))
  return { hasEngine, databases, runtimes: names, versions }
}

function serversOf(nodes: readonly NodeFacts[]): string[] | undefined {
  if (nodes.every(({ servers }) => servers === undefined)) return undefined
  const labels = Object.keys(serverLabels(nodes.flatMap(({ servers = [] }) => servers)))
  return labels.map((label) => label.slice(SERVER_LABEL_PREFIX.length)).sort()
}
