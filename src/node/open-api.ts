import { coordinatorOnly } from '../base/cluster/coordinator-only.ts'
import { createAuthenticator, HttpApi, type HttpApiNeeds, loadHttpApp, type RateLimits } from '../api/index.ts'
import { FollowedRevocations } from '../access/tokens/followed-revocations.ts'
import { signInFacts } from '../access/tokens/sign-in-facts.ts'
import { codeOf, RpcError } from '../base/errors.ts'
import { isLeadershipDisputed, trackLeaderRecord } from '../base/cluster/leader.ts'
import type { Member, ServiceAccountRecord } from '../base/cluster/member.ts'
import { withDeadline } from '../base/time.ts'
import type { NodeConfig } from '../config/index.ts'
import { contextOfNode } from '../service/index.ts'
import type { Gossip } from '../network/index.ts'
import { rootFingerprint } from '../pki/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random, whileLoading } from '../platform/index.ts'
import { RateLimiter } from '../transport/index.ts'
import type { BuiltNode } from './build-services.ts'
import type { Control } from './control/control.ts'
import { singleCoordinatorView } from './control/single-coordinator.ts'
import type { ComponentStack } from './lifecycle.ts'
import type { NodeOptions } from './options.ts'
import { assetsDirectory } from '../platform/release-files.ts'
import { operatorFilePath, readOperatorFile } from './trust/state-files.ts'
import { UnlistedAccounts } from '../access/tokens/unlisted-accounts.ts'

const FETCH_TIMEOUT_MS = 10_000
/** A worker serves without a coordinator, so it waits only briefly for one before it reports that it is ready. */
const FIRST_CONTACT_MS = 2_000

/** Phase 5: starts serving DNS and HTTP, and reports that the node is ready. */
export async function openApi(stack: ComponentStack, node: BuiltNode, options: NodeOptions): Promise<void> {
  const { identity, trust, gossip, services, deployments, control } = node
  const { config, log, onEvent } = options
  const { nodeId, cluster } = identity
  const dns =
    config.dns &&
    (await stack.start(
      new (
        await import('../network/dns/index.ts')
      ).DnsServer({ membership: gossip, clock, random, log }, { ...config.dns, cluster }),
    ))
  const revokedTokens = await stack.start(
    new FollowedRevocations({
      store: node.vault.store,
      clock,
      log,
      membership: gossip,
      async fetchAll(coordinator, signal) {
        const context = contextOfNode({ clock, random }, identity, 'trust', FETCH_TIMEOUT_MS, signal)
        const response = await services.call('system/list_revoked_tokens', {}, context, coordinator)
        return (response as { revoked: string[] }).revoked
      },
    }),
  )
  const issuer = {
    revokedIds: () => control.authority?.tokenIssuer.revokedIds() ?? [],
    onKeysChange: (listener: () => void) => followTokenIssuer(control, listener),
  }
  await stack.start(node.gatewayParts.signInRelay(signInFacts({ membership: gossip, followed: revokedTokens, issuer })))
  const always = { ...apiNeeds(node, options, revokedTokens), ...(dns && { dnsStats: () => dns.stats() }) }
  const current = (): HttpApiNeeds => ({
    ...always,
    ...(control.coordinator && {
      logs: control.coordinator.logs,
      timeline: control.coordinator.timeline,
      coordinators: coordinatorAdmin(node),
    }),
    ...control.serving?.api,
  })
  const api = new HttpApi(current(), { assetsDirectory: assetsDirectory() }, (needs) =>
    whileLoading(() => loadHttpApp(needs)),
  )
  control.onChange(() => api.replace(current()))
  await stack.start(api)

  await services.settled()
  deployments.ready()
  const contact = firstContact(gossip)
  // A script that sees "Ready" expects the coordinator to know this worker.
  if (identity.role === 'worker') {
    const limit = { signal: options.signal, late: () => new Error('no coordinator responded') }
    await withDeadline(clock, FIRST_CONTACT_MS, limit, () => contact).catch(() => {})
  }
  onEvent({
    type: 'ready',
    nodeId,
    role: identity.role,
    cluster,
    url: node.url(),
    caFingerprint: rootFingerprint(trust.credentials.current().trustPem),
    ...(identity.role === 'coordinator' && { operatorFile: operatorFilePath(config.stateDirectory) }),
  })
  void contact.then((met) => onEvent({ type: 'joined', nodeId, met }))
}

function coordinatorAdmin({ coordination, gossip, control }: BuiltNode): NonNullable<HttpApiNeeds['coordinators']> {
  return {
    view: async () => coordination.loaded?.view() ?? singleCoordinatorView(gossip, control),
    add: async (request) => (await coordination.load()).add(request),
    remove: async (request) => (await coordination.load()).remove(request),
  }
}

/** A leader that has just resumed after a freeze must not answer from its memory, which may be out of date. */
function whileCurrent(control: Control, authenticator: HttpApiNeeds['authenticator']): HttpApiNeeds['authenticator'] {
  return {
    authenticate(request, options) {
      if (!control.serving || control.isLeading) return authenticator.authenticate(request, options)
      return Promise.reject(new RpcError('P2P_CLUSTER_NO_LEADER', 'This node has just lost the leadership. Try again'))
    },
  }
}

/** A member that has restarted without a leader knows no service accounts, so it must not claim that a token is invalid. */
function unlessUnknown(
  { gossip, coordination }: BuiltNode,
  knowsLeader: () => boolean,
  authenticator: HttpApiNeeds['authenticator'],
): HttpApiNeeds['authenticator'] {
  return {
    authenticate(request, options) {
      const result = authenticator.authenticate(request, options)
      if (!coordination.loaded) return result
      return result.catch((error: unknown) => {
        const isUnknown = codeOf(error) === 'P2P_AUTH_TOKEN_INVALID' && !knowsLeader()
        throw isUnknown && coordination.loaded?.leaderlessView() ? coordinatorOnly(gossip, 'check this token') : error
      })
    },
  }
}

/** Calls the listener when the token keys or revocations of this node's current token issuer change. */
function followTokenIssuer(control: Control, listener: () => void): () => void {
  let unsubscribe = control.authority?.tokenIssuer.onKeysChange(listener)
  const unwatch = control.onChange(() => {
    unsubscribe?.()
    unsubscribe = control.authority?.tokenIssuer.onKeysChange(listener)
  })
  return () => {
    unwatch()
    unsubscribe?.()
  }
}

/** Returns the dependencies of the HTTP API that do not depend on the node's role. */
function apiNeeds(
  node: BuiltNode,
  { config, log, logSpool }: NodeOptions,
  revokedTokens: FollowedRevocations,
): HttpApiNeeds {
  const { trust, gossip, services, metrics, audit, control } = node
  const followedRecord = trackLeaderRecord(gossip)
  // A restored coordinator has no term, so the lost leader outranks it until gossip declares that leader dead.
  const leaderRecord = () => (control.isLeading ? gossip.self().record : followedRecord())
  const unlisted = new UnlistedAccounts(async (leader) => {
    const signal = AbortSignal.timeout(FETCH_TIMEOUT_MS)
    const context = contextOfNode({ clock, random }, node.identity, 'trust', FETCH_TIMEOUT_MS, signal)
    const response = await services.call('system/list_service_accounts', {}, context, leader)
    return (response as { accounts: ServiceAccountRecord[] }).accounts
  })
  return {
    clock,
    random,
    log,
    files,
    transport: node.transport,
    ...(config.publicAddress !== undefined && { publicUrl: node.publicUrl() }),
    connectToPort: node.connectToPort,
    isLeading: () => control.isLeading,
    leaderBlocker: () => node.coordination.loaded?.obstacle,
    leaderlessView: () => node.coordination.loaded?.leaderlessView(),
    ownOperatorCredential: async () => (await readOperatorFile(files, config.stateDirectory))?.credential,
    async forwardAcme(call) {
      // Only a node that is or was one of several coordinators can be in the directory URL of a client.
      if (!node.storedRole && !node.coordination.loaded) throw coordinatorOnly(gossip, 'issue certificates')
      return (await node.coordination.load()).forwardAcme(call)
    },
    authenticator: whileCurrent(
      control,
      unlessUnknown(
        node,
        () => leaderRecord() !== undefined,
        createAuthenticator(
          {
            clock,
            tokenKeys: () => {
              const keys = leaderRecord()?.tokenKeys ?? node.coordination.loaded?.lastTokenKeys
              return keys === undefined ? [] : [keys]
            },
            isLeadershipDisputed: () => !control.isLeading && isLeadershipDisputed(gossip),
            programs: () => [
              ...(leaderRecord()?.programs ?? []),
              ...(control.authority?.people.admin.temporaryAccounts() ?? []),
            ],
            unlistedAccounts: () => unlisted.of(leaderRecord()),
            get recovery() {
              return control.authority?.recovery
            },
            isRevoked: (id) => revokedTokens.isRevoked(id) || control.authority?.tokenIssuer.isRevoked(id) === true,
          },
          {
            cluster: () => node.identity.cluster,
            securityProfile: config.securityProfile,
            bindAddress: config.bindAddress,
          },
        ),
      ),
    ),
    membership: gossip,
    services,
    serviceHost: services.host,
    machines: metrics.machines,
    traffic: node.gatewayParts.traffic,
    audit,
    auditReader: audit,
    nodeFacts() {
      const refusal = trust.credentials.refusal()
      const { redis: sharedCache } = node.cache.stats()
      return {
        certificateNotAfterMs: trust.credentials.certificate().notAfterMs,
        ...(refusal && { refusal }),
        memoryRssBytes: node.host.processMemoryBytes(),
        storageBytes: node.vault.status().bytes,
        ...(sharedCache && { sharedCache }),
        ...(control.serving && {
          backup: control.serving.backupStatus(),
          recoverySinceMs: control.authority?.recovery.pendingSinceMs,
        }),
      }
    },
    ...(config.rateLimits && { limits: createRateLimits(config.rateLimits) }),
    gossipStats: () => gossip.stats(),
    logStats: () => ({
      spool: logSpool.stats(),
      ...(control.coordinator && { store: control.coordinator.logs.stats() }),
    }),
  }
}

function createRateLimits(limits: NonNullable<NodeConfig['rateLimits']>): RateLimits {
  const make = ({ requestsPerMinute, burst }: { requestsPerMinute: number; burst: number }) =>
    new RateLimiter({ clock }, { perMinute: requestsPerMinute, burst })
  return {
    rpc: make(limits.rpc),
    health: make(limits.health),
    default: make(limits.default),
    reads: make(limits.reads),
  }
}

/** Resolves with the ID of the first other node that is seen alive. */
function firstContact(gossip: Gossip): Promise<string> {
  const own = gossip.self().record.nodeId
  const isOther = ({ record, status }: Member): boolean => record.nodeId !== own && status === 'alive'
  const met = gossip.members().find(isOther)
  if (met) return Promise.resolve(met.record.nodeId)
  return new Promise((resolve) => {
    const unsubscribe = gossip.onChange(({ member }) => {
      if (!isOther(member)) return
      unsubscribe()
      resolve(member.record.nodeId)
    })
  })
}
