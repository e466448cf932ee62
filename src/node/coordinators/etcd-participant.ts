import { fromBase64Url } from '../../base/binary/bytes.ts'
import { getJson, jsonValue, type StoreWrite, put } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeRole } from '../../base/cluster/identity.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import {
  CA_GUARD,
  ChangeCounter,
  Election,
  dropClusterEntries,
  type EtcdClient,
  EtcdMember,
  type EtcdNeeds,
  type Keyspace,
  type MemberOptions,
  prepareMember,
  type SeenChanges,
  type EtcdTerm,
} from '../../storage/etcd/index.ts'
import { ETCD_MEMBERSHIP_KEY, storeRole } from '../control/stored-role.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { NodeOptions } from '../options.ts'
import { identityOptions } from '../trust/identity-options.ts'
import { canLead, entryOf, type Roster, type SharedStoreKind } from './roster.ts'
import { connectToEtcd, etcdDirectory, keyspaceOf, type StoredEtcdMembership } from './stored-etcd-membership.ts'

/** Separate from the membership record, so that a late write cannot bring back a membership record that was released. */
const SEEN_CHANGES_KEY = 'etcd/seen-changes'
const TOKEN_KEYS_KEY = 'etcd/token-keys'

export interface EtcdParticipantNeeds extends EtcdNeeds {
  storage: NodeStorage
  /** Whether the node's certificate and clock allow it to lead. */
  isFit: () => boolean
  lead: (term: EtcdTerm, keyspace: Keyspace) => Promise<void>
}

/** This node's place among several coordinators: its etcd member or client, and its candidacy in elections. */
export class EtcdParticipant {
  /** Undefined while the node is a worker or the only coordinator. */
  stored: StoredEtcdMembership | undefined
  member: EtcdMember | undefined
  client: EtcdClient | undefined
  election: Election | undefined
  /** Set on a coordinator that uses an external etcd. */
  changes: ChangeCounter | undefined
  /** The public keys of the last leader that this member has seen. With them, it accepts logins after a restart without a quorum. */
  tokenKeys: string | undefined
  readonly #needs: EtcdParticipantNeeds
  readonly #options: NodeOptions
  readonly #queue = new SerialQueue()
  #withdrawals = 0
  #savedChanges: SeenChanges | undefined
  #connectProblem: string | undefined

  constructor(needs: EtcdParticipantNeeds, options: NodeOptions) {
    this.#needs = needs
    this.#options = options
  }

  /** Why this node cannot use etcd, with the fix. */
  get problem(): string | undefined {
    return this.#connectProblem ?? this.member?.problem ?? this.election?.problem
  }

  get keyspace(): Keyspace | undefined {
    const keyspace = this.stored && this.client && keyspaceOf(this.stored, this.client)
    return keyspace && { ...keyspace, changes: this.changes }
  }

  /** Resumes the membership record in the vault, if there is one. Does not wait for etcd. */
  async load(): Promise<void> {
    const { store } = this.#needs.storage.vault
    this.#savedChanges = await getJson<SeenChanges>(store, SEEN_CHANGES_KEY)
    this.#use(await getJson<StoredEtcdMembership>(store, ETCD_MEMBERSHIP_KEY))
    if (!this.stored) return
    this.tokenKeys = await getJson<string>(store, TOKEN_KEYS_KEY)
    await this.connect(this.stored.store).catch((error: unknown) => {
      this.#connectProblem = messageOf(error)
      this.#needs.log.error('Cannot use etcd', { reason: this.#connectProblem })
    })
    await this.updateCandidacy()
  }

  /** Starts the etcd member, or creates the client of an external etcd. @param fresh replaces the member and all its data */
  connect(store: SharedStoreKind, fresh?: Omit<MemberOptions, 'bindAddress'>): Promise<EtcdClient> {
    const { config, signal } = this.#options
    return this.#queue.run(async () => {
      signal.throwIfAborted()
      // The member may be needed for the quorum, so it keeps running unless it is replaced.
      if (this.member && store === 'etcd' && !fresh) return this.member.client
      await this.#disconnect()
      if (store === 'external-etcd') return (this.client = connectToEtcd(this.#needs, store, config))
      const directory = etcdDirectory(config)
      if (fresh) await prepareMember(this.#needs, directory, { ...fresh, bindAddress: config.bindAddress })
      const isLeaving = (): boolean => entryOf(this.stored?.roster ?? [], config.nodeId)?.state === 'leaving'
      this.member = new EtcdMember(this.#needs, { directory, etcdPath: config.etcd.path, isLeaving })
      await this.member.start(signal)
      return (this.client = this.member.client)
    })
  }

  /** Stops the etcd member and the candidacy. The data stays. */
  disconnect(): Promise<void> {
    return this.#queue.run(() => this.#disconnect())
  }

  /** Stores the membership record. From then on, the node never uses its vault for the cluster's state. */
  async take(participant: StoredEtcdMembership): Promise<void> {
    const role = participant.dataKey === undefined ? 'worker' : 'coordinator'
    await this.#commit([{ type: 'put', key: ETCD_MEMBERSHIP_KEY, value: jsonValue(participant) }, CA_GUARD], role)
    this.#use(participant)
  }

  /** Deletes the cluster's entries from the vault of a node that has a membership record. */
  async dropVaultState(): Promise<void> {
    const { vault, rootKeyEntry } = this.#needs.storage
    await vault.store.transact({ operations: [CA_GUARD] })
    await dropClusterEntries(vault.store, rootKeyEntry)
  }

  /** Deletes the stored membership record. @param role `coordinator` only if the vault now holds the cluster's state */
  async release(role: NodeRole): Promise<void> {
    await this.#commit(
      [ETCD_MEMBERSHIP_KEY, SEEN_CHANGES_KEY, TOKEN_KEYS_KEY].map((key) => ({ type: 'delete', key })),
      role,
    )
    this.tokenKeys = undefined
    this.#use(undefined)
  }

  /** Stops the etcd member of a node that is no longer a member, and deletes its data. */
  async discard(): Promise<void> {
    await this.disconnect()
    await this.#needs.files.removeTree(etcdDirectory(this.#options.config))
  }

  async noteRoster(roster: Roster): Promise<void> {
    const { stored } = this
    if (!stored || JSON.stringify(roster) === JSON.stringify(stored.roster)) return
    this.stored = { ...stored, roster }
    const operations: StoreWrite[] = [{ type: 'put', key: ETCD_MEMBERSHIP_KEY, value: jsonValue(this.stored) }]
    // The roster in etcd is authoritative, so a full disk must not stop the node from following it.
    await this.#needs.storage.vault.store.transact({ operations }).catch((error: unknown) => {
      this.#needs.log.warning('Failed to save the list of coordinators', { reason: messageOf(error) })
    })
  }

  /** Never rejects. */
  async noteTokenKeys(keys: string | undefined): Promise<void> {
    if (!this.stored || keys === undefined || keys === this.tokenKeys) return
    this.tokenKeys = keys
    await put(this.#needs.storage.vault.store, TOKEN_KEYS_KEY, jsonValue(keys)).catch((error: unknown) => {
      this.#needs.log.warning("Failed to save the leader's public keys", { reason: messageOf(error) })
    })
  }

  /** Stores the count of changes that this node has seen, so that it notices a restore of etcd while it was stopped. Never rejects. */
  async saveChanges(): Promise<void> {
    const seen = this.changes?.seen
    if (!seen || JSON.stringify(seen) === JSON.stringify(this.#savedChanges)) return
    this.#savedChanges = seen
    await put(this.#needs.storage.vault.store, SEEN_CHANGES_KEY, jsonValue(seen)).catch((error: unknown) => {
      this.#needs.log.debug('Failed to save the count of changes in etcd', { reason: messageOf(error) })
    })
  }

  /** Runs for leader if, and only if, this node is eligible. Must not be awaited during this node's own term. */
  updateCandidacy(): Promise<void> {
    const { config } = this.#options
    return this.#queue.run(async () => {
      const { keyspace, stored } = this
      const isEligible = canLead(stored && entryOf(stored.roster, config.nodeId)) && this.#needs.isFit()
      if (!keyspace || !isEligible || this.#withdrawals > 0) return this.#stopElection()
      if (this.election) return
      const lead = (term: EtcdTerm): Promise<void> => this.#needs.lead(term, keyspace)
      this.election = new Election(this.#needs, keyspace, { nodeId: config.nodeId, lead })
      await this.election.start()
    })
  }

  /** Resigns, and stops standing in elections. @returns a function that lets the node stand again */
  async withdraw(): Promise<() => Promise<void>> {
    this.#withdrawals++
    await this.updateCandidacy()
    return () => {
      this.#withdrawals--
      return this.updateCandidacy()
    }
  }

  #use(participant: StoredEtcdMembership | undefined): void {
    this.stored = participant
    const dataKey = participant?.store === 'external-etcd' ? participant.dataKey : undefined
    this.changes =
      participant && dataKey ? new ChangeCounter({ ...participant, dataKey: fromBase64Url(dataKey) }) : undefined
    this.changes?.adopt(this.#savedChanges)
  }

  /** The membership record and the role change in one commit: a coordinator without a membership record would take its vault for the cluster's state. */
  async #commit(operations: StoreWrite[], role: NodeRole): Promise<void> {
    const { vault, storedRole } = this.#needs.storage
    const { entries } = storedRole ?? identityOptions(this.#options.config)
    await vault.store.transact({ operations: [...operations, storeRole({ role, entries })] })
  }

  async #stopElection(): Promise<void> {
    await this.election?.stop()
    this.election = undefined
  }

  async #disconnect(): Promise<void> {
    await this.#stopElection()
    const { client, member } = this
    this.client = this.member = this.#connectProblem = undefined
    client?.close()
    await member?.stop()
  }
}
