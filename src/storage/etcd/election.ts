import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { delay } from '../../base/time.ts'
import { problemOf } from './failure.ts'
import { keysOf } from './key-names.ts'
import { type Keyspace, stateProblem } from './keyspace.ts'
import { grantLease, revokeLease } from './leases.ts'
import type { EtcdNeeds } from './needs.ts'
import { LEASE_S, EtcdTerm } from './term.ts'
import {
  changedAt,
  createdAt,
  decode,
  type KeyValue,
  prefixRange,
  putRequest,
  type RangeResponse,
  revisionOf,
  type TxnResponse,
} from './wire.ts'

/** How often a standby checks whether the leader key is free. This adds to the time that a failover takes. */
const POLL_MS = 300
/** Limit for one check. A read that was forwarded to a failed etcd leader is never answered, so it is better to ask again. */
const READ_MS = 2_000
/** A leader that resigned lets the others stand first, because its reason may still apply. */
const PAUSE_MS = 2_000
/** etcd is briefly unavailable whenever it starts or elects a leader of its own, which deserves no warning. */
const WARN_AFTER_MS = 5_000

export interface ElectionOptions {
  nodeId: NodeId
  /**
   * Runs the control plane until `term.signal` aborts, and resolves once it has stopped. The node does not stand again before that. If the
   * promise settles early, the node resigns.
   */
  lead: (term: EtcdTerm) => Promise<void>
}

type ElectionNeeds = Pick<EtcdNeeds, 'clock' | 'random' | 'log'>
type Ballot = Record<'leader' | 'term' | 'successor' | 'ready', KeyValue | undefined>

/** Stands for election whenever there is no leader. `start` does not wait for etcd and never fails. */
export class Election implements Component {
  readonly name = 'election'
  /** The leader, as etcd last showed it. Undefined if there is none or etcd does not respond. */
  leader: { nodeId: NodeId; term: number } | undefined
  /** Why this node cannot take part in elections, with the fix. */
  problem: string | undefined
  readonly #needs: ElectionNeeds
  readonly #keyspace: Keyspace
  readonly #options: ElectionOptions
  readonly #listeners = new Listeners()
  readonly #stopped = new AbortController()
  #term: EtcdTerm | undefined
  #warnAtMs: number | undefined
  #running: Promise<void> | undefined

  constructor(needs: ElectionNeeds, keyspace: Keyspace, options: ElectionOptions) {
    this.#needs = needs
    this.#keyspace = keyspace
    this.#options = options
  }

  async start(): Promise<void> {
    this.#running = this.#run(this.#stopped.signal)
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    await this.#term?.resign('the node is stopping')
    await this.#running
  }

  /** @returns a function that removes the listener */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  async #run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      let term: EtcdTerm | undefined
      try {
        term = await this.#runForLeader(signal)
      } catch (error) {
        if (!signal.aborted) this.#show(undefined, problemOf(error, this.#keyspace.client.isExternal))
      }
      if (term) await this.#serve(term)
      await delay(this.#needs.clock, term?.hasResigned ? PAUSE_MS : POLL_MS, signal).catch(() => {})
    }
  }

  async #runForLeader(signal: AbortSignal): Promise<EtcdTerm | undefined> {
    const { nodeId } = this.#options
    const ballot = await this.#read(signal)
    const problem = stateProblem(this.#keyspace, ballot.ready)
    const holder = textOf(ballot.leader)
    if (problem !== undefined) this.#show(undefined, problem)
    else if (holder !== undefined && holder !== nodeId)
      this.#show({ nodeId: holder, term: Number(textOf(ballot.term)) })
    else if ((textOf(ballot.successor) ?? nodeId) !== nodeId) this.#show(undefined)
    else {
      // A key with this node's own ID is left from before a crash. Nobody needs to wait for its lease to expire.
      if (ballot.leader?.lease) await revokeLease(this.#keyspace.client, ballot.leader.lease, { signal })
      return this.#campaign(ballot, signal)
    }
    return undefined
  }

  async #read(signal: AbortSignal): Promise<Ballot> {
    const keys = keysOf(this.#keyspace)
    const options = { isRepeatable: true, timeoutMs: READ_MS, signal }
    const { kvs } = await this.#keyspace.client.call<RangeResponse>('kv/range', prefixRange(keys.election), options)
    const find = (name: string): KeyValue | undefined => kvs?.find(({ key }) => decode(key).toString() === name)
    const { changes } = this.#keyspace
    // A state that another set of coordinators wrote has a count of its own.
    if (changes && stateProblem(this.#keyspace, find(keys.ready)) === undefined) changes.observe(kvs ?? [])
    return {
      leader: find(keys.leader),
      term: find(keys.term),
      successor: find(keys.successor),
      ready: find(keys.ready),
    }
  }

  /** Creates the leader key and raises the term in one transaction, provided that nothing has changed since the ballot was read. */
  async #campaign(ballot: Ballot, signal: AbortSignal): Promise<EtcdTerm | undefined> {
    const { client } = this.#keyspace
    const keys = keysOf(this.#keyspace)
    const number = Number(textOf(ballot.term) ?? 0) + 1
    const sinceMs = this.#needs.clock.nowMs()
    const leaseId = await grantLease(client, LEASE_S, { signal })
    const unchanged = (['term', 'successor', 'ready'] as const).map((name) =>
      changedAt(keys[name], Number(ballot[name]?.mod_revision ?? 0)),
    )
    const response = await client.call<TxnResponse>('kv/txn', {
      compare: [createdAt(keys.leader, 0), ...unchanged],
      success: [putRequest(keys.leader, this.#options.nodeId, leaseId), putRequest(keys.term, String(number))],
    })
    if (!response.succeeded) return undefined
    const electionResult = { number, leaseId, sinceMs, createRevision: revisionOf(response) }
    return new EtcdTerm(this.#needs, this.#keyspace, electionResult)
  }

  async #serve(term: EtcdTerm): Promise<void> {
    const { log } = this.#needs
    const { nodeId, lead } = this.#options
    this.#term = term
    term.begin()
    if (term.isCurrent() && !this.#stopped.signal.aborted) {
      log.info('Elected as leader', { term: term.number })
      term.signal.addEventListener('abort', () => this.#show(undefined), { once: true })
      this.#show({ nodeId, term: term.number })
      await Promise.try(lead, term).catch((error: unknown) => {
        if (term.isCurrent()) log.error('Control plane failed', { term: term.number, error })
        else log.warning('Control plane was interrupted', { term: term.number, reason: messageOf(error) })
      })
    }
    await term.resign('its control plane has stopped')
    this.#term = undefined
  }

  #warnIfPersistent(problem: string | undefined): void {
    const nowMs = this.#needs.clock.nowMs()
    this.#warnAtMs = problem === undefined ? undefined : (this.#warnAtMs ?? nowMs + WARN_AFTER_MS)
    if (nowMs < (this.#warnAtMs ?? Infinity)) return
    this.#warnAtMs = Infinity
    this.#needs.log.warning('Cannot elect a leader', { reason: problem })
  }

  #show(leader: Election['leader'], problem?: string): void {
    this.#warnIfPersistent(problem)
    if (leader?.nodeId === this.leader?.nodeId && leader?.term === this.leader?.term && problem === this.problem) return
    this.leader = leader
    this.problem = problem
    this.#listeners.emit()
  }
}

function textOf(stored: KeyValue | undefined): string | undefined {
  return stored && decode(stored.value).toString()
}
