import { amountText } from '../../src/base/cluster/limit-use.ts'
import { CLUSTER_LIMITS, type Limit, NODE_LIMITS } from '../../src/base/cluster/limits.ts'
import { formatBytes } from '../../src/base/binary/bytes.ts'
import { MEMBER_PROJECTS_RULE } from '../../src/base/secrets/account-rules.ts'
import { DEPLOYED_SERVICE } from '../../src/base/services/bounds.ts'
import { USES_MAX } from '../../src/base/services/uses.ts'
import { BACKUPS_MAX } from '../../src/backups/contract/backup-task.ts'
import { BUNDLE_LIMITS } from '../../src/bundles/archive/bundle-limits.ts'
import { PROJECT_SERVICES_MAX } from '../../src/deploy/contract/project-schemas.ts'
import { PROJECT_VARIABLES_MAX } from '../../src/deploy/contract/project-variables.ts'
import { SECRET_BYTES_MAX } from '../../src/deploy/secrets/secret-store.ts'
import { type Regions, table } from './markdown.ts'

export function limitRegions(): Regions {
  const single = [
    ['A project', `${PROJECT_SERVICES_MAX} services in its file, and ${PROJECT_VARIABLES_MAX} variables`],
    ['A service', `${DEPLOYED_SERVICE.perNodeMax} instances on each node, and ${USES_MAX} entries in \`uses\``],
    ['A secret', formatBytes(SECRET_BYTES_MAX)],
    ['A bundle', formatBytes(BUNDLE_LIMITS.bundleBytesMax)],
    ['An image layer', formatBytes(BUNDLE_LIMITS.layerBytesMax)],
    ['A data directory', `${BACKUPS_MAX.toLocaleString('en-US')} listed backups`],
    ['A member', capitalised(MEMBER_PROJECTS_RULE)],
  ]
  return { cluster: tableOf(CLUSTER_LIMITS), node: tableOf(NODE_LIMITS), single: table(['Item', 'Limit'], single) }
}

function tableOf(limits: Record<string, Limit>): string {
  const rows = Object.values(limits).map((limit) => {
    const { noun, max, note = '', remedy } = limit
    return [capitalised(noun), amountText(limit, max), note, remedy.replace(/p2p .*/, '`$&`')]
  })
  return table(['What', 'Limit', 'Notes', 'Remedy'], rows)
}

function capitalised(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}
