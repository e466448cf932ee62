import { fromBase64Url, toBase64Url } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { type ControlStore, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Member, MemberEvent, NodeRecord } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import type { FormerMember, Gossip } from '../../network/index.ts'

const PREFIX = 'cluster/members/'
/** Grace period for machines that boot at the same time as this one, for example after a power cut. */
const REJOIN_GRACE_MS = 60_000
const decoder = new TextDecoder()

export interface SavedMembersNeeds {
  store: ControlStore
  gossip: Pick<Gossip, 'members' | 'get' | 'self' | 'onChange' | 'former' | 'recall'>
  clock: Clock
  log: Logger
}

/**
 * Persists the member list across coordinator restarts. A machine that is gone stays listed with its last-seen time, even if no other node has
 * a record of it. A member that was alive and does not return is marked dead.
 */
export function createSavedMembers({ store, gossip, clock, log }: SavedMembersNeeds): Component {
  const self = gossip.self().record.nodeId
  /** The stored state of each member, without fields that change often. */
  const stored = new Map<NodeId, string>()
  const due = new Map<NodeId, StoreWrite>()
  const unsubscribe: (() => void)[] = []
  let writing: Promise<void> | undefined

  /** Runs one write at a time. Changes made during a write are batched into the next write. A failed write is retried after the next change. */
  async function write(): Promise<void> {
    while (due.size > 0) {
      const steps = [...due].map(([nodeId, operation]) => ({
        operations: [operation],
        onDurable: () => void (due.get(nodeId) === operation && due.delete(nodeId)),
      }))
      await transactSteps(store, steps)
    }
  }

  function change(nodeId: NodeId, operation: StoreWrite): void {
    due.set(nodeId, operation)
    writing ??= write()
      .catch((error: unknown) => log.warning('Failed to save cluster members', { error }))
      .finally(() => {
        writing = undefined
      })
  }

  function save(member: Member): void {
    const { nodeId } = member.record
    const former = gossip.former(nodeId)
    // Do not save the `suspect` status, because it changes to alive or dead within seconds.
    if (!former || nodeId === self || member.status === 'suspect' || stored.get(nodeId) === stableState(member)) return
    stored.set(nodeId, stableState(member))
    change(nodeId, { type: 'put', key: PREFIX + nodeId, value: encode(former) })
  }

  function remove(nodeId: NodeId): void {
    if (stored.delete(nodeId)) change(nodeId, { type: 'delete', key: PREFIX + nodeId })
  }

  const onChange = ({ member, isRemoved }: MemberEvent): void =>
    isRemoved ? remove(member.record.nodeId) : save(member)

  /** Marks members that are still missing as dead. Members whose certificate has expired cannot rejoin, so they are deleted instead. */
  function markMissingDead(awaited: ReadonlyMap<NodeId, FormerMember>, sinceMs: number): void {
    for (const [nodeId, former] of awaited) {
      if (!gossip.get(nodeId)) gossip.recall({ ...former, status: 'dead', sinceMs })
    }
    for (const nodeId of stored.keys()) if (!gossip.get(nodeId)) remove(nodeId)
  }

  return {
    name: 'kept members',
    async start() {
      const startedMs = clock.wallMs()
      const awaited = new Map<NodeId, FormerMember>()
      for (const { key, value } of await store.range(PREFIX)) {
        const nodeId = key.slice(PREFIX.length)
        const former = decode(value)
        const { status, envelope } = former
        stored.set(nodeId, stableState({ status, record: JSON.parse(decoder.decode(envelope.bytes)) as NodeRecord }))
        if (status === 'dead' || status === 'left') gossip.recall({ ...former, status })
        else awaited.set(nodeId, former)
      }
      unsubscribe.push(gossip.onChange(onChange))
      gossip.members().forEach(save)
      const timer = clock.after(REJOIN_GRACE_MS, () => markMissingDead(awaited, startedMs))
      unsubscribe.push(() => timer.cancel())
    },
    async stop() {
      for (const stop of unsubscribe.splice(0)) stop()
      await writing
    },
  }
}

/** Returns the records of the members among a vault's entries. */
export function savedRecords(entries: ReadonlyMap<string, Uint8Array>): NodeRecord[] {
  return [...entries].flatMap(([key, value]) =>
    key.startsWith(PREFIX) ? (JSON.parse(decoder.decode(decode(value).envelope.bytes)) as NodeRecord) : [],
  )
}

/** Omits services and their health, which change often and are of little use once the member is gone. */
function stableState({ status, record }: Pick<Member, 'status' | 'record'>): string {
  return [status, record.startedAtMs, record.certificateSerial].join(' ')
}

interface Stored extends Omit<FormerMember, 'envelope'> {
  /** The node record, in base64url like its signature. */
  record: string
  signature: string
  /** The certificate chain in PEM, leaf first. */
  chain: string
}

function encode({ envelope, ...former }: FormerMember): Uint8Array {
  const { bytes, signature, certificateChainPem: chain } = envelope
  const stored: Stored = { ...former, record: toBase64Url(bytes), signature: toBase64Url(signature), chain }
  return jsonValue(stored)
}

function decode(value: Uint8Array): FormerMember {
  const { record, signature, chain, ...former } = JSON.parse(decoder.decode(value)) as Stored
  const envelope = { bytes: fromBase64Url(record), signature: fromBase64Url(signature), certificateChainPem: chain }
  return { ...former, envelope }
}
