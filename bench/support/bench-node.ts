import type { TlsMaterial } from '../../src/base/credentials.ts'
import type { NodeIdentity, NodeRole } from '../../src/base/identity.ts'
import { silentLogger } from '../../src/base/log.ts'
import { freeBuffersEarly, systemClock, systemFiles, systemRandom } from '../../src/platform/index.ts'
import { createAuthenticator } from '../../src/api/auth/authenticator.ts'
import { createHttpApi } from '../../src/api/http-api.ts'
import { type HttpApiNeeds } from '../../src/api/http-needs.ts'
import { createServiceManager } from '../../src/service/index.ts'
import { createPeers, createTransport } from '../../src/transport/index.ts'
import { StubMembership } from '../../test/unit/service/support/node.ts'
import { TestCredentials, TestRevocations } from '../../test/unit/transport/certificates.ts'

export const CLUSTER = 'bench'

/** The real clock, random source and file system, with a silent logger. */
export const needs = { clock: systemClock, random: systemRandom, log: silentLogger, files: systemFiles }

export type BenchNode = ReturnType<typeof createBenchNode>

/**
 * Creates a loopback node for benchmarks, with the real transport, channels and call path but static membership. No component is started.
 * @param connectionsPerAddressMax raises the limit when many nodes share one address
 */
export function createBenchNode(
  nodeId: string,
  role: NodeRole,
  material: TlsMaterial,
  connectionsPerAddressMax?: number,
  bindAddress = '127.0.0.1',
) {
  freeBuffersEarly()
  const identity: NodeIdentity = { cluster: CLUSTER, role, nodeId }
  const tls = { ...needs, credentials: new TestCredentials(material), revocations: new TestRevocations() }
  const transport = createTransport(tls, {
    bindAddress,
    port: 0,
    cluster: CLUSTER,
    ...(connectionsPerAddressMax !== undefined && {
      limits: { connectionsPerAddressMax, connectionsMax: Math.max(connectionsPerAddressMax, 1_024) },
    }),
  })
  const peers = createPeers({ ...tls, transport }, { nodeId, cluster: CLUSTER })
  const membership = new StubMembership(nodeId)
  const manager = createServiceManager({ ...needs, membership, peers }, { identity, sdkUrl: '' })
  return { identity, transport, peers, membership, manager }
}

type Extras = Pick<HttpApiNeeds, 'tokenIssuer' | 'logs' | 'timeline' | 'alerts' | 'dashboard'>

/** Creates the HTTP API for a benchmark node, without rate limits. It accepts tokens from `extras.tokenIssuer`, if set. */
export function createBenchApi({ transport, membership, manager }: BenchNode, extras: Extras = {}) {
  const authenticator = createAuthenticator(
    { clock: systemClock, tokenKeys: () => (extras.tokenIssuer ? [extras.tokenIssuer.publicKeys()] : []) },
    { cluster: () => CLUSTER, securityProfile: 'standard', bindAddress: '127.0.0.1' },
  )
  return createHttpApi(
    {
      ...needs,
      ...extras,
      transport,
      authenticator,
      membership,
      services: manager,
      nodeControl: { control: async () => {} },
      nodeFacts: () => ({}),
    },
    { assetsDirectory: '' },
  )
}
