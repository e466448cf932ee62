import type { DeployedBucket } from '../../base/services/buckets.ts'
import type { Host } from '../contract/gateway-admin.ts'

/** Marks the hosts of buckets for a gateway's plan. */
export function withBuckets(hosts: readonly Host[], buckets: readonly DeployedBucket[]): Host[] {
  const byService = Map.groupBy(hosts, ({ service }) => service)
  const bucketsByService = new Map(buckets.map((bucket) => [bucket.service, bucket]))

  return hosts.map((host) => {
    const bucket = bucketsByService.get(host.service ?? '')
    if (!bucket) return host

    const names = bucket.apps.flatMap((app) => byService.get(app) ?? []).map(({ name }) => name)
    // A host may have these options from before its service was a bucket.
    const { port: _port, compress: _compress, grpc: _grpc, sticky: _sticky, stripPrefix: _stripPrefix, ...plain } = host
    return { ...plain, bucket: { isPublic: bucket.isPublic, sites: [...new Set(names)] } }
  })
}
