import type { NodeId } from '../../src/base/cluster/identity.ts'
import type { Member, MemberEvent, Membership, MemberStatus, NodeRecord } from '../../src/base/cluster/member.ts'

/** A membership whose records the test sets. The node itself starts as a worker. */
export class MemberTable implements Membership {
  readonly #self: NodeId
  readonly #members = new Map<NodeId, Member>()
  readonly #listeners = new Set<(event: MemberEvent) => void>()

  constructor(self: NodeId) {
    this.#self = self
    this.set(self)
  }

  /** Replaces a member's record and status. */
  set(nodeId: NodeId, fields: Partial<NodeRecord> = {}, status: MemberStatus = 'alive'): this {
    const record: NodeRecord = {
      nodeId,
      role: 'worker',
      cluster: 'test',
      recordVersion: 1,
      softwareVersion: '4.0.0',
      addresses: [`${nodeId}.test:8001`],
      services: [],
      labels: {},
      capacity: { cpus: 1, memoryBytes: 1 },
      certificateSerial: '01',
      startedAtMs: 1,
      ...fields,
    }
    const previous = this.#members.get(nodeId)?.status
    const member = { record, status, incarnation: 1, sinceMs: 0 }
    this.#members.set(nodeId, member)
    for (const listener of this.#listeners) listener({ member, previous })
    return this
  }

  coordinator(nodeId: NodeId, fields: Partial<NodeRecord> = {}, status: MemberStatus = 'alive'): this {
    return this.set(nodeId, { role: 'coordinator', ...fields }, status)
  }

  self(): Member {
    return this.#members.get(this.#self) as Member
  }

  members(): Member[] {
    return [...this.#members.values()].sort((a, b) => (a.record.nodeId < b.record.nodeId ? -1 : 1))
  }

  get(nodeId: NodeId): Member | undefined {
    return this.#members.get(nodeId)
  }

  onChange(listener: (event: MemberEvent) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}
