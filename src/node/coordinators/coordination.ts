import { once } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { preloadHttpApp } from '../../api/index.ts'
import type { ApiChangedCoordinators, ApiCoordinators } from '../../api/types.ts'
import { assert } from '../../base/assert.ts'
import { fromBase64Url } from '../../base/binary/bytes.ts'
import { getJson } from '../../base/store/control-store.ts'
import { codeOf, messageOf, RpcError, StorageError } from '../../base/errors.ts'
import type { NodeId, Principal } from '../../base/cluster/identity.ts'
import { leaderOf, mayLead } from '../../base/cluster/leader.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { delay } from '../../base/time.ts'
import { contextOfNode } from '../../service/index.ts'
import type { AcmeCall, AcmeResult } from '../../pki/contract/acme.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { type EtcdNeeds, type Keyspace, type EtcdTerm, writeClusterBackup } from '../../storage/etcd/index.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import { alertSenders, LeaderAlert, readStoredTargets } from '../../telemetry/coordinator/index.ts'
import type { BuiltNode } from '../build-services.ts'
import type { Control } from '../control/control.ts'
import { closableStore } from '../control/term.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { NodeOptions } from '../options.ts'
import type { CoordinatorAction, Actions, SendAction } from './actions.ts'
import { addCoordinators } from './add.ts'
import type { AddRequest } from './add-checks.ts'
import { replicateBundle } from './bundle-mirror.ts'
import { DiskCheck } from './disk-check.ts'
import { forwardAcme, forwardedCall } from './forward-acme.ts'
import { dialUnknownMembers, type Group, isPresent, requireLeadership, waitUntil } from './group.ts'
import { noticeRestore } from './etcd-restore.ts'
import { Leadership } from './leadership.ts'
import { MemberActions } from './member-actions.ts'
import { describeOutage, type OutageWitness, reporterAmong } from './outage.ts'
import { finishRemoval, removeCoordinators } from './remove.ts'
import { retireFormerCoordinators } from './retire.ts'
import { canLead, entryOf, JOIN_KEY, type Roster, ROSTER_KEY } from './roster.ts'
import { EtcdParticipant } from './etcd-participant.ts'
import {
  neededForControl,
  coordinatorsView,
  isClockOutvoted,
  leaderlessView,
  survey,
  type SurveyedMember,
} from './status.ts'

/** How often a member asks for the roster, and how often the leader checks the members. */
const ROUND_MS = 3_000
/** Pause after the leader has failed to finish a change. Moving to the vault interrupts control, so it is not retried in every round. */
const RETRY_MS = 30_000
const CALL_MS = 5_000
const TERM_MS = 10_000
const CRL_CACHE_MS = 10_000

/** The actions that only the leader may ask for. */
const ORDERS: ReadonlySet<CoordinatorAction> = new Set(['inspect', 'reach', 'release', 'join', 'sync'])
/** The actions that a worker may ask for. A former coordinator still gets the requests of its ACME clients. */
const OPEN_ACTIONS: ReadonlySet<CoordinatorAction> = new Set(['roster', 'acme'])

/** Loading these modules takes longer than loading the state, so a standby does it before it is elected. Never rejects. */
async function preloadControlPlane(): Promise<void> {
  const loads = [() => import('../trust/authority.ts'), () => import('../control/control-plane.ts'), preloadHttpApp]
  for (const load of loads) {
    await load().catch(() => {})
    // Each load blocks the event loop, so the node responds to its peers in between.
    await nextTurn()
  }
}

/** Everything that a node does as one of several coordinators. A node loads this module only once it is involved. */
export class Coordination {
  readonly #storage: NodeStorage
  readonly #control: Control
  readonly #options: NodeOptions
  readonly #needs: EtcdNeeds
  readonly #participant: EtcdParticipant
  readonly #stopped = new AbortController()
  /** Changes to the roster run one at a time. */
  readonly #changes = new SerialQueue()
  readonly #lists = new Map<string | undefined, { der: Uint8Array; atMs: number }>()
  /** Set once the node has joined its cluster. */
  #joined: { group: Group; actions: MemberActions } | undefined
  #isCertified = (): boolean => true
  #isClockWrong = false
  #isDiskUnhealthy = false
  #leadership: Leadership | undefined
  #problems: Finding[] = []
  #rounds: Promise<void> | undefined
  #retryAtMs = 0

  constructor(storage: NodeStorage, control: Control, options: NodeOptions) {
    this.#storage = storage
    this.#control = control
    this.#options = options
    this.#needs = { clock, files, random, log: options.log.child('Coordinators') }
    this.#participant = new EtcdParticipant(
      {
        ...this.#needs,
        storage,
        isFit: () => this.#isCertified() && !this.#isClockWrong && !this.#isDiskUnhealthy,
        lead: (term, keyspace) => this.#lead(term, keyspace),
      },
      options,
    )
  }

  /** Why this node cannot take part in elections. */
  get obstacle(): string | undefined {
    return this.#participant.problem
  }

  /** The keys that verify access tokens until this node has seen a leader. Undefined unless it is a member. */
  get lastTokenKeys(): string | undefined {
    return this.#participant.tokenKeys
  }

  /** Starts etcd and runs for leader, if the node has a membership record. The node needs no certificate for this. */
  async start(): Promise<void> {
    // An interrupted move leaves entries behind. They are never read, so a full disk need not stop the node.
    if (this.#storage.hasEtcdMembership) await this.#participant.dropVaultState().catch(() => {})
    await this.#participant.load()
  }

  /** Makes the candidacy depend on the node's certificate. Call this again whenever the result of `isCertified` may have changed. */
  certified(isCertified: () => boolean): void {
    this.#isCertified = isCertified
    void this.#participant.updateCandidacy()
  }

  /** Call this once gossip has started. */
  joined(node: BuiltNode): void {
    const leadership = (): Leadership | undefined => this.#leadership
    const group: Group = {
      ...this.#needs,
      config: this.#options.config,
      node,
      participant: this.#participant,
      disk: new DiskCheck(this.#needs, this.#options.config.stateDirectory),
      leaderAlert: new LeaderAlert(
        {
          ...this.#needs,
          store: this.#storage.vault.store,
          senders: alertSenders(clock, this.#options.config.alerts),
          webhookSecret: this.#options.config.alerts.webhookSecret,
        },
        node.identity,
      ),
      ask: this.#ask,
      signal: this.#stopped.signal,
      get leadership() {
        return leadership()
      },
    }
    this.#joined = { group, actions: new MemberActions(group) }
    this.#rounds = this.#runRounds()
  }

  /** Ends any change in progress and hands over to another coordinator. The etcd member keeps its vote until {@link stop}. */
  async withdraw(): Promise<void> {
    this.#stopped.abort(new StorageError('P2P_CLUSTER_NO_LEADER', 'The node is stopping'))
    await this.#participant.withdraw()
  }

  async stop(): Promise<void> {
    await this.withdraw()
    await Promise.all([this.#rounds, this.#changes.settled, this.#joined?.actions.stop()])
    await this.#joined?.group.leaderAlert.stop()
    await this.#participant.disconnect()
    await this.#participant.saveChanges()
  }

  view(): Promise<ApiCoordinators> {
    return coordinatorsView(this.#active.group)
  }

  /** Returns the members as far as gossip knows them. Undefined if there is a leader, or if this node is not a member. */
  leaderlessView(): ApiCoordinators | undefined {
    const group = this.#joined?.group
    return group && !leaderOf(group.node.gossip) ? leaderlessView(group) : undefined
  }

  forwardAcme(call: AcmeCall): Promise<AcmeResult> {
    return forwardAcme(this.#active.group.node.gossip, this.#ask, call)
  }

  add(addition: AddRequest): Promise<ApiChangedCoordinators> {
    return this.#changes.run(() => addCoordinators(this.#active.group, addition))
  }

  remove({ nodes }: { nodes: readonly NodeId[] }): Promise<ApiChangedCoordinators> {
    return this.#changes.run(() => removeCoordinators(this.#active.group, nodes))
  }

  /** Serves `system/coordinate`. @throws {RpcError} P2P_RPC_ACCESS_DENIED, P2P_RPC_INVALID_PARAMS */
  async serve(name: string, params: unknown, caller: Extract<Principal, { kind: 'node' }>): Promise<unknown> {
    const { group, actions } = this.#active
    if (!Object.hasOwn(actions.handlers, name)) throw new RpcError('P2P_RPC_INVALID_PARAMS', `Unknown action "${name}"`)
    const action = name as CoordinatorAction
    const isCoordinator = caller.role === 'coordinator'
    if (!isCoordinator && !OPEN_ACTIONS.has(action)) {
      throw new RpcError('P2P_RPC_ACCESS_DENIED', `${caller.nodeId} is not a coordinator`)
    }
    // A new leader's first call can arrive before the gossip that announces its term.
    if (ORDERS.has(action) && !(await waitUntil(group, TERM_MS, () => mayLead(group.node.gossip, caller.nodeId)))) {
      throw new RpcError('P2P_CLUSTER_NO_LEADER', `${caller.nodeId} is not known as the leader`)
    }
    if (action === 'acme') return actions.handlers.acme(forwardedCall(params, caller), caller.nodeId)
    const result = await actions.handlers[action](params as never, caller.nodeId)
    const listed = action === 'roster' && !isCoordinator && (result as Actions['roster'][1])
    return listed ? { roster: listed.roster, bundles: [], alertTargets: [] } : result
  }

  /** Returns the leader's revocation list or, while there is no leader, the last one that this node has seen. */
  async revocationList(issuer: string | undefined): Promise<Uint8Array | undefined> {
    const cached = this.#lists.get(issuer)
    const leader = this.#joined && leaderOf(this.#joined.group.node.gossip)?.record.nodeId
    if (leader === undefined || (cached && clock.nowMs() - cached.atMs < CRL_CACHE_MS)) return cached?.der
    try {
      const der = fromBase64Url(await this.#ask(leader, 'crl', issuer === undefined ? {} : { issuer }))
      this.#lists.set(issuer, { der, atMs: clock.nowMs() })
      return der
    } catch (error) {
      if (codeOf(error) === 'P2P_PKI_REQUEST_UNKNOWN') throw error
      return cached?.der
    }
  }

  get #active(): { group: Group; actions: MemberActions } {
    if (this.#joined) return this.#joined
    throw new RpcError('P2P_HTTP_STARTING', 'The node is starting')
  }

  readonly #ask: SendAction = async (nodeId, action, params, timeoutMs = CALL_MS) => {
    const { group, actions } = this.#active
    const { identity, services } = group.node
    if (nodeId === identity.nodeId) return actions.handlers[action](params, nodeId)
    const context = contextOfNode(group, identity, 'system', timeoutMs, group.signal)
    return (await services.call('system/coordinate', { action, params }, context, nodeId)) as never
  }

  /** Runs the control plane for one term. Returning early resigns. */
  async #lead(term: EtcdTerm, keyspace: Keyspace): Promise<void> {
    const { config } = this.#options
    const { unlock, rootKeyEntry } = this.#storage
    const roster = await getJson<Roster>(term.store, ROSTER_KEY)
    assert(roster, 'the roster must be moved into etcd with the state')
    await this.#participant.noteRoster(roster)
    // The roster in the vault may be out of date, for example if the node was removed while it was down.
    if (!canLead(entryOf(roster, config.nodeId))) return void this.#participant.updateCandidacy()
    if (await noticeRestore(this.#needs, term, keyspace)) return
    const leadership = new Leadership(term, roster)
    const failure = Promise.withResolvers<unknown>()
    const joinKey = (await term.store.get(JOIN_KEY))?.value
    this.#leadership = leadership
    try {
      await this.#control.lead({
        ...closableStore(term.store),
        number: term.number,
        onFailure: failure.resolve,
        backup: async (targetPath) => {
          const options = { vaultPath: config.storagePath, unlock, targetPath, rootKeyEntry }
          return (await writeClusterBackup(this.#needs, keyspace, options)).entries
        },
        group: {
          joinKey,
          isCurrent: () => term.isCurrent(),
          has: (nodeId) => entryOf(leadership.roster, nodeId) !== undefined,
          standbyAddresses: () =>
            leadership.roster.filter((one) => canLead(one) && one.nodeId !== config.nodeId).map((one) => one.address),
          roleOf: (nodeId, current) => leadership.roleOf(nodeId, current),
          replicate: (digest) => replicateBundle(this.#active.group, digest),
          prepareRestart: (nodeId) => this.#prepareRestart(nodeId),
          neededForControl: () => this.#neededForControl(leadership),
          problems: () => this.#problems,
        },
      })
      void this.#participant.noteTokenKeys(this.#joined?.group.node.gossip.self().record.tokenKeys)
      const ended = term.signal.aborted ? Promise.resolve() : once(term.signal, 'abort').then(() => {})
      const error = await Promise.race([failure.promise, ended])
      if (error !== undefined) throw error
    } finally {
      await this.#control.stepDown()
      this.#leadership = undefined
      this.#problems = []
    }
  }

  /** Uses gossip and the last survey, so that a deploy never waits for a member. */
  #neededForControl({ roster }: Leadership): NodeId[] {
    const isHealthy = (nodeId: NodeId): boolean =>
      isPresent(this.#active.group, nodeId) &&
      !this.#problems.some(
        ({ id, node_id: of, severity }) => of === nodeId && severity === 'error' && !id.endsWith('/joining'),
      )
    const members = roster.map((entry) => ({ ...entry, isHealthy: isHealthy(entry.nodeId) }))
    return neededForControl(members, this.#participant.stored?.store === 'etcd')
  }

  /** An upgrade restarts a member only while all others are healthy, and restarts the leader only after it has handed over. */
  async #prepareRestart(nodeId: NodeId): Promise<void> {
    const { group } = this.#active
    const { roster, term } = requireLeadership(group)
    if (!entryOf(roster, nodeId)) return
    const others = (await survey(group)).filter((member) => member.state === 'active' && member.nodeId !== nodeId)
    const unhealthy = others.find(({ isHealthy }) => !isHealthy)
    if (unhealthy) {
      group.log.warning('Upgrade is waiting for a coordinator to recover', { node: unhealthy.nodeId, next: nodeId })
      throw new StorageError('P2P_CLUSTER_ETCD_UNAVAILABLE', `${unhealthy.nodeId} is not healthy`)
    }
    const successor = nodeId === group.config.nodeId && others.find(canLead)
    if (!successor) return
    await term.resign('this node is about to be upgraded', successor.nodeId)
    throw term.signal.reason
  }

  /** Never rejects. */
  async #runRounds(): Promise<void> {
    const { group, actions } = this.#active
    const { signal, log, node } = group
    await group.leaderAlert.start().catch((error: unknown) => {
      log.error('Failed to load alerts', { reason: messageOf(error) })
    })
    while (!signal.aborted) {
      const leader = leaderOf(node.gossip)?.record.nodeId
      if (this.#participant.stored) void group.disk.run()
      void this.#participant.saveChanges()
      dialUnknownMembers(group)
      try {
        if (this.#control.serving) await this.#leaderRound(group)
        else if (leader !== undefined && leader !== node.identity.nodeId) await actions.sync(leader)
      } catch (error) {
        log.debug('Failed to synchronise with the other coordinators', { reason: messageOf(error) })
      }
      const isStandby =
        !this.#control.term && canLead(entryOf(this.#participant.stored?.roster ?? [], node.identity.nodeId))
      const members = isStandby ? await survey(group) : undefined
      if (members) this.#checkFitness(members)
      if (!signal.aborted) await this.#reportOutage(members)
      await this.#participant.updateCandidacy()
      if (this.#participant.election) await preloadControlPlane()
      await delay(clock, ROUND_MS, signal).catch(() => {})
    }
  }

  /** Never rejects. @param surveyed undefined on a node that does not query the other members */
  async #reportOutage(surveyed: readonly OutageWitness[] | undefined): Promise<void> {
    const { group } = this.#active
    const { leaderAlert, config, node } = group
    const { stored } = this.#participant
    if (!stored || leaderOf(node.gossip)) return leaderAlert.evaluate(undefined)
    const members =
      surveyed ??
      stored.roster.map((entry): OutageWitness => {
        const own = entry.nodeId === config.nodeId && leaderAlert.state
        return { ...entry, status: isPresent(group, entry.nodeId) ? { ...(own && { leaderAlert: own }) } : undefined }
      })
    const isReporter = leaderAlert.state === 'firing' || reporterAmong(members) === config.nodeId
    await leaderAlert.evaluate(isReporter ? describeOutage(members, config.nodeId, stored.store) : undefined)
  }

  #checkFitness(members: readonly SurveyedMember[]): void {
    this.#checkClock(members)
    this.#checkDisk(members)
  }

  /** Keeps a node from leading while its disk accepts no writes, provided that another coordinator is in better shape. */
  #checkDisk(members: readonly SurveyedMember[]): void {
    const { problem } = this.#active.group.disk
    const isSuccessor = (member: SurveyedMember): boolean =>
      canLead(member) && member.isHealthy && !member.problems.some(({ kind }) => kind === 'disk')
    const others = members.filter(({ nodeId }) => nodeId !== this.#options.config.nodeId)
    const isUnfit = problem !== undefined && others.some(isSuccessor)
    if (isUnfit === this.#isDiskUnhealthy) return
    this.#isDiskUnhealthy = isUnfit
    if (!isUnfit) return this.#needs.log.info('Standing for leader again')
    this.#needs.log.warning('Disk accepts no writes; not standing for leader', { reason: problem })
    void this.#leadership?.term.resign('its disk accepts no writes')
  }

  /**
   * Keeps a node with a wrong clock from leading: the other nodes would reject its certificates, and it would run cron jobs at the wrong time.
   * The result stands while there is no majority to compare with, which is the case once the leader has failed.
   */
  #checkClock(members: readonly SurveyedMember[]): void {
    const { nodeId } = this.#options.config
    const isWrong = isClockOutvoted(members, nodeId) ?? this.#isClockWrong
    if (isWrong === this.#isClockWrong) return
    const hasSuccessor = members.some((member) => member.nodeId !== nodeId && canLead(member) && member.isHealthy)
    if (isWrong && !hasSuccessor) return
    this.#isClockWrong = isWrong
    if (!isWrong) return this.#needs.log.info('Clock agrees with the other coordinators again')
    this.#needs.log.warning('Clock differs from the other coordinators; not standing for leader')
    void this.#leadership?.term.resign('its clock is wrong')
  }

  /** Finishes interrupted removals, turns the members' problems into alerts and checks for a restore of etcd. */
  async #leaderRound(group: Group): Promise<void> {
    // The survey waits for a running change, whose intermediate states are no problems.
    await this.#changes.run(async () => {
      if (clock.nowMs() < this.#retryAtMs || !this.#control.serving) return
      try {
        if (this.#leadership?.roster.some(({ state }) => state === 'leaving')) await finishRemoval(group)
        await retireFormerCoordinators(group)
      } catch (error) {
        // The next leader carries on.
        if (!this.#control.isLeading) return
        this.#retryAtMs = clock.nowMs() + RETRY_MS
        group.log.warning('Failed to finish removing a coordinator', { reason: messageOf(error) })
      }
    })
    const plane = this.#control.serving
    if (!plane || !this.#leadership) return
    await this.#participant.noteTokenKeys(group.node.gossip.self().record.tokenKeys)
    const members = await survey(group)
    if (plane !== this.#control.serving) return
    this.#checkFitness(members)
    this.#problems = members.flatMap(({ nodeId, problems, isHealthy }) =>
      problems.map(({ kind, text }) => ({
        id: `coordinators/${nodeId}/${kind}`,
        cause: 'coordinator',
        severity: isHealthy ? 'warning' : 'error',
        title: `Coordinator ${nodeId} ${isHealthy ? 'needs attention' : 'cannot take over'}`,
        detail: text,
        node_id: nodeId,
        causedBy: [`node/${nodeId}`],
      })),
    )
    const { keyspace } = this.#participant
    const term = this.#leadership?.term
    if (keyspace && term) await noticeRestore(this.#needs, term, keyspace, members)
    if (term) await group.leaderAlert.noteTargets(await readStoredTargets(term.store))
  }
}
