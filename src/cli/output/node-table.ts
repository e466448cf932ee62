import type { ApiClusterNode } from '../../api/types.ts'
import { describePaths } from '../../base/cluster/peer-paths.ts'
import { formatAddress } from '../../config/address.ts'
import type { CliContext } from '../../client/context.ts'
import { isBuiltInService } from '../../base/services/service-name.ts'
import { relativeTime } from '../../base/text/relative-time.ts'
import type { Format } from '../../client/terminal/style.ts'
import { type Column, NAME, TEXT_WIDTH_MIN } from '../../client/terminal/table.ts'

/** Width of the longest IPv4 address with a port. */
const IPV4_WIDTH = 21

const ATTENTION: Column<ApiClusterNode> = {
  title: 'ATTENTION',
  value: ({ attention = [] }) => attention.join('; '),
  widthMin: TEXT_WIDTH_MIN,
}

const NETWORK: Column<ApiClusterNode> = {
  title: 'NETWORK',
  value: ({ paths }) => describePaths(paths).join('; '),
  widthMin: TEXT_WIDTH_MIN,
}

const STATUS_STYLES = {
  alive: 'green',
  suspected: 'yellow',
  dead: 'red',
  left: 'dim',
} as const satisfies Record<ApiClusterNode['status'], Format>

/** Returns the node's status, including its drain state. */
export function nodeStatus({ status, drain }: ApiClusterNode): string {
  return drain === undefined ? status : `${status}, ${drain}`
}

export function nodeStyle({ status, drain, attention }: ApiClusterNode): Format {
  return status === 'alive' && (drain !== undefined || attention) ? 'yellow' : STATUS_STYLES[status]
}

/** Returns the columns of `p2p nodes`. The ATTENTION and NETWORK columns appear only if a node has something to show there. */
export function nodeColumns(
  cli: CliContext,
  nodes: readonly ApiClusterNode[],
  showsBuiltIn = false,
): Column<ApiClusterNode>[] {
  const since = (iso: string): string => relativeTime(Date.parse(iso), cli.wallMs())
  return [
    { title: 'NODE', value: (node) => node.node_id, ...NAME },
    { title: 'ROLE', value: (node) => node.role },
    { title: 'STATUS', value: nodeStatus, style: nodeStyle },
    { title: 'LAST SEEN', value: (node) => (node.status === 'alive' ? 'now' : since(node.last_seen)) },
    ...(nodes.some(({ attention }) => attention) ? [ATTENTION] : []),
    ...(nodes.some(({ paths }) => paths) ? [NETWORK] : []),
    {
      title: 'ADDRESS',
      value: (node) => node.address && formatAddress(node.address, node.port),
      widthMin: IPV4_WIDTH,
      isOptional: true,
    },
    { title: 'STARTED', value: (node) => since(node.metadata.started_at), isOptional: true },
    { title: 'VERSION', value: (node) => node.metadata.version, isOptional: true },
    {
      title: 'SERVICES',
      value: (node) => servicesText(node, showsBuiltIn),
      widthMin: TEXT_WIDTH_MIN,
      isOptional: true,
    },
  ]
}

function servicesText({ services }: ApiClusterNode, showsBuiltIn: boolean): string | undefined {
  const names = Object.entries(services).flatMap(([name, { status }]) => {
    if (!isBuiltInService(name)) return name
    if (status === 'failing') return `${name} (failing)`
    return showsBuiltIn ? name : []
  })
  return names.join(', ') || undefined
}
