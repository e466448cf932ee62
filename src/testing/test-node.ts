/* The one node on which the services of a test appear to run. */
import type { Principal } from '../base/cluster/identity.ts'
import type { Member, Membership } from '../base/cluster/member.ts'
import type { LogEntry, Logger } from '../base/logging/log.ts'
import { createLogger } from '../platform/index.ts'

export const TEST_NODE = { cluster: 'test', nodeId: 'test-node', role: 'worker' } as const

const SELF: Member = {
  status: 'alive',
  incarnation: 0,
  sinceMs: 0,
  record: {
    ...TEST_NODE,
    recordVersion: 0,
    softwareVersion: '',
    features: ['taskRuns'],
    addresses: [],
    services: [],
    labels: {},
    capacity: { cpus: 1, memoryBytes: 0 },
    certificateSerial: '',
    startedAtMs: 0,
  },
}

export const TEST_MEMBERSHIP: Membership = {
  self: () => SELF,
  members: () => [SELF],
  get: (nodeId) => (nodeId === TEST_NODE.nodeId ? SELF : undefined),
  onChange: () => () => {},
}

export function principalOf(service: string): Principal {
  return { kind: 'node', nodeId: TEST_NODE.nodeId, role: TEST_NODE.role, service }
}

/** Returns a logger that prints nothing. */
export function loggerInto(level: LogEntry['level'], sink: (line: LogEntry) => void): Logger {
  return createLogger({ level, format: 'text', destination: { write: () => {} }, sinks: [sink] })
}
