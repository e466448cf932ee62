import type { TlsMaterial } from '../../src/base/secrets/credentials.ts'
import type { NodeIdentity, NodeRole } from '../../src/base/cluster/identity.ts'
import { silentLogger } from '../../src/base/logging/log.ts'
import { freeBuffersEarly, systemClock, systemFiles, systemRandom } from '../../src/platform/index.ts'
import { createAuthenticator } from '../../src/api/auth/authenticator.ts'
import { HttpApi } from '../../src/api/http-api.ts'
import { ServiceManager } from '../../src/runtime/index.ts'
import { ChannelRegistry, Transport } from '../../src/transport/index.ts'
import { StubMembership } from '../../test/unit/service/support/node.ts'
import { TestCredentials, TestRevocations } from '../../test/unit/transport/certificates.ts'

export const CLUSTER = 'bench'

/** The real clock, random source and file system, with a silent logger. */
export const needs = { clock: systemClock, random: systemRandom, log: silentLogger, files: systemFiles }

export type BenchNode = ReturnType<typeof createBenchNode>

/** Creates a loopback node for benchmarks, with the real transport, channels and call path but static membership. No component is started. */
export function createBenchNode(nodeId: string, role: NodeRole, material: TlsMaterial, bindAddress = '127.0.0.1') {
  freeBuffersEarly()
  const identity: NodeIdentity = { cluster: CLUSTER, role, nodeId }
  const tls = { ...needs, credentials: new TestCredentials(material), revocations: new TestRevocations() }
  const transport = new Transport(tls, { bindAddress, port: 0, cluster: CLUSTER })
  const peers = new ChannelRegistry({ ...tls, transport }, { nodeId, cluster: CLUSTER })
  const membership = new StubMembership(nodeId)
  const manager = new ServiceManager({ ...needs, membership, peers }, { identity, sdkUrl: '' })
  return { identity, transport, peers, membership, manager }
}

/** Creates the HTTP API for a benchmark node, without rate limits. */
export function createBenchApi({ transport, membership, manager }: BenchNode) {
  const authenticator = createAuthenticator(
    { clock: systemClock, tokenKeys: () => [] },
    { cluster: () => CLUSTER, securityProfile: 'standard', bindAddress: '127.0.0.1' },
  )
  return new HttpApi(
    {
      ...needs,
      transport,
      authenticator,
      membership,
      services: manager,
      nodeFacts: () => ({}),
    },
    { assetsDirectory: '' },
  )
}
