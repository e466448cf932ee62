import { createHmac } from 'node:crypto'
import type { NodeId } from '../../base/cluster/identity.ts'
import { BUCKET_REGION, BUCKET_SECRETS } from '../../base/services/buckets.ts'
import { upstreamTarget } from '../../base/services/uses.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { CONTAINER_PORTS, CONTAINER_STORE, STORE_FOLDER } from '../contract/garage.ts'
import type { BucketLayout } from '../contract/layout.ts'

/** How long a request waits for a server that has died, at most. */
export const GARAGE_RPC_TIMEOUT_MS = 5_000

/** The file in which Garage keeps its own layout, within the data directory. */
export const LAYOUT_FILE = `${STORE_FOLDER}/meta/cluster_layout`

const VARIABLES = {
  GARAGE_CONFIG_FILE: '{file:garage.toml}',
  // At the default level, Garage logs every request, with the signatures of presigned links.
  // It would also log hundreds of lines whenever another server restarts, which the bucket's status shows.
  RUST_LOG: 'warn,garage_api_common=error,garage_table=error,garage_net=off',
  NO_COLOR: '1',
  // Otherwise the memory of each password hash stays with the process.
  MALLOC_MMAP_THRESHOLD_: '1048576',
}

/** Returns the token of the admin API. Garage would misread a secret with a dot. */
export function adminTokenOf(spec: Pick<ServiceSpec, 'secrets'>): string {
  return derivedSecret(spec, 'admin API')
}

/** Returns the target with which a node's server reaches the copy at a position of the layout. */
export function peerTarget(nodeId: NodeId, position: number): string {
  return upstreamTarget('rpc', nodeId, position)
}

/** Adds Garage's configuration and its tunnels to a bucket's spec. @param layout undefined for a server that runs alone */
export function bucketSpec(spec: ServiceSpec, nodeId: NodeId, layout?: BucketLayout): ServiceSpec {
  const uses = { ...spec.uses }
  for (const [position, copy] of layout?.copies.entries() ?? [])
    if (copy.nodeId !== nodeId) uses[`p2p-copy-${position}`] = peerTarget(nodeId, position)

  // A server that still takes writes must not connect to those that merge.
  const group = layout ? `${layout.epoch} ${layout.phase === 'merging'}` : nodeId
  const secrets = { ...spec.secrets, 'p2p.rpc': derivedSecret(spec, `RPC ${group}`), 'p2p.admin': adminTokenOf(spec) }

  const { exec, container, env } = spec.manifest
  const files = { 'garage.toml': configuration(spec, layout) }
  const manifest = { ...spec.manifest, env: { ...VARIABLES, ...env } }
  if (exec) manifest.exec = { ...exec, files }
  if (container) manifest.container = { ...container, files }
  return { ...spec, uses, secrets, manifest }
}

function derivedSecret({ secrets }: Pick<ServiceSpec, 'secrets'>, purpose: string): string {
  const secret = secrets[BUCKET_SECRETS.admin]
  if (!secret) throw new Error(`the secret ${BUCKET_SECRETS.admin} is empty. Deploy the project's p2p.yaml again`)
  return createHmac('sha256', secret).update(purpose).digest('hex')
}

function configuration({ manifest }: ServiceSpec, layout: BucketLayout | undefined): string {
  const store = manifest.container ? CONTAINER_STORE : `{data}/${STORE_FOLDER}`
  const address = (port: keyof typeof CONTAINER_PORTS): string =>
    manifest.container ? `0.0.0.0:${CONTAINER_PORTS[port]}` : `127.0.0.1:{port:${port}}`

  const lines = [
    `metadata_dir = "${store}/meta"`,
    `data_dir = "${store}/blocks"`,
    `replication_factor = ${layout?.copies.length ?? 1}`,
    'consistency_mode = "consistent"',
    // With the defaults, a power cut can corrupt the index and the blocks. Commits are still not synced: see ADR 93.
    'db_engine = "sqlite"',
    'metadata_fsync = true',
    'data_fsync = true',
    `rpc_timeout_msec = ${GARAGE_RPC_TIMEOUT_MS}`,
    `rpc_bind_addr = "${address('rpc')}"`,
    `rpc_public_addr = "${address('rpc').replace('0.0.0.0', '127.0.0.1')}"`,
    'rpc_secret = "{secret:p2p.rpc}"',
    `admin.api_bind_addr = "${address('admin')}"`,
    'admin.admin_token = "{secret:p2p.admin}"',
    'admin.metrics_token = "{secret:p2p.admin}"',
    'admin.metrics_require_token = true',
    `s3_api.s3_region = "${BUCKET_REGION}"`,
  ]
  if (layout?.phase !== 'merging') lines.push(`s3_api.api_bind_addr = "${address('s3')}"`)
  if (manifest.managedBucket?.access === 'public')
    lines.push(`s3_web.bind_addr = "${address('website')}"`, 's3_web.root_domain = ".invalid"')
  return `${lines.join('\n')}\n`
}
