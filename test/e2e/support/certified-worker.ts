import { silentLogger } from '../../../src/base/logging/log.ts'
import type { RevocationList } from '../../../src/base/secrets/credentials.ts'
import { createWorkerCredentials, type CredentialRenewer } from '../../../src/pki/index.ts'
import { systemClock, systemRandom } from '../../../src/platform/index.ts'
import { ChannelRegistry, dialUnverified, Transport } from '../../../src/transport/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import type { Cleanup } from './node-process.ts'

/** The real clock, real randomness and a silent logger. */
export const realNeeds = { clock: systemClock, random: systemRandom, log: silentLogger }

/** Obtains a worker's key and certificate through the normal join, without running a node. */
export async function certifyWorker(
  t: Cleanup,
  { port, nodeId, token }: { port: number; nodeId: string; token: string },
): Promise<CredentialRenewer> {
  const identity = createWorkerCredentials(
    { ...realNeeds, store: new MemoryStore(), dial: dialUnverified },
    {
      nodeId,
      role: 'worker',
      dnsNames: () => [],
      ipAddresses: () => [],
      coordinatorAddresses: [`127.0.0.1:${port}`],
      challengePort: 0,
      challengeAddress: '127.0.0.1',
      join: { token },
    },
  )
  await identity.start(new AbortController().signal)
  t.after(() => identity.stop())
  return identity
}

const REVOKES_NOTHING: RevocationList = { isRevoked: () => false, onChange: () => () => {} }

/** Opens the worker's peer transport, with real TLS and no restrictions on what it sends. */
export async function openPeersOf(t: Cleanup, identity: Pick<CredentialRenewer, 'current' | 'onChange' | 'identity'>) {
  const { cluster, nodeId } = identity.identity()
  const needs = { ...realNeeds, credentials: identity, revocations: REVOKES_NOTHING }
  const transport = new Transport(needs, { bindAddress: '127.0.0.1', port: 0, cluster })
  const peers = new ChannelRegistry({ ...needs, transport }, { nodeId, cluster })
  const { signal } = new AbortController()
  await transport.start(signal)
  await peers.start(signal)
  t.after(async () => {
    await peers.stop()
    await transport.stop()
  })
  return { transport, peers, cluster, needs }
}
