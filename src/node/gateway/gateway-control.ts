import { createHash, generateKeyPair } from 'node:crypto'
import { promisify } from 'node:util'
import type { TokenIssuer } from '../../access/coordinator/index.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import { ConfigError } from '../../base/errors.ts'
import { formatGatewayId } from '../../base/cluster/identity.ts'
import type { NodeConfig } from '../../config/index.ts'
import type { GatewayAdmin, HostFinding, PrivateGateways } from '../../gateway/contract/gateway-admin.ts'
import type { HostSignIns } from '../../gateway/contract/host-sign-ins.ts'
import {
  type CertificateSubject,
  CodedSignIns,
  StoredGatewayAdmin,
  createPrivateGateways,
  createSignInMethods,
  type GatewayAdminNeeds,
  type OwnCertificate,
  type PublicAuthority,
} from '../../gateway/coordinator/index.ts'
import { formatHost, HostTable, isDashboard, parseHost } from '../../gateway/index.ts'
import { gatewayHolder, hostHolder } from '../../pki/contract/enrolment.ts'
import { AcmeClient, type CertificateAuthority } from '../../pki/coordinator/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import type { ClusterMetricsNeeds } from '../../telemetry/index.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { NodeOptions } from '../options.ts'
import type { Orchestration } from '../services/orchestration.ts'
import { deleteAccountKey, loadAccountKey } from './acme-account-key.ts'
import { createHostProbes } from './host-probes.ts'
import { zoneFindings } from './zone-findings.ts'
import { SiteWatch } from '../../telemetry/coordinator/index.ts'

/** Time limit for checking a host. Short, because a user is waiting. */
const CHECK_MS_MAX = 15_000

/** The leader's components that manage hosts and gateways. */
export interface GatewayControl {
  /** Start this after services and gossip. */
  admin: StoredGatewayAdmin
  privateGateways: PrivateGateways
  /** Provides the gateways and hosts for which host metrics are calculated. */
  view: NonNullable<ClusterMetricsNeeds['gatewayAdmin']>
  /** Reports the nodes that have rejoined without their gateway, and the problems of DNS zones. */
  findings: () => Finding[]
  sites: SiteWatch
  signIns: HostSignIns
  /** Methods that the leader adds to its `gateway` service. */
  methods: ServiceDefinition['methods']
  /** Checks each step of a client's route to a host. Resolves to undefined for an unknown host. */
  checkHost: (host: string) => Promise<HostFinding[] | undefined>
}

/** @throws {ConfigError} P2P_CONFIG_INVALID if `acme.ca_file` cannot be read */
export async function createGatewayControl(
  { node, coordinator, authority: { ca, tokenIssuer, recovery }, term: { store } }: ControlPlaneNeeds,
  {
    admin: { deployments, projects, databases },
    scopes,
    zoneSecrets,
    isPreviewService,
    deployedBuckets,
  }: Orchestration,
  { config: { acme }, log, projects: { known } }: NodeOptions,
): Promise<GatewayControl> {
  const { identity, signer, verifier } = node
  const admin = new StoredGatewayAdmin(
    {
      clock,
      random,
      log,
      store,
      membership: node.gossip,
      recovery,
      signer,
      verifier,
      calls: node.services,
      probes: createHostProbes(),
      secrets: zoneSecrets,
      isPreview: isPreviewService,
      buckets: { list: deployedBuckets, onChange: (listener) => deployments.onChange(listener) },
      projects: known,
      hasFailed: (nodeId) => coordinator.metrics.gatewayProblem(nodeId) !== undefined,
      publicAuthority: acme && (await publicAuthority(store, acme)),
      authority: gatewayAuthority(ca),
      drains: {
        has: (nodeId) => deployments.drains().has(nodeId),
        onChange: (listener) => deployments.onChange(listener),
      },
    },
    identity,
  )
  const listHosts: GatewayControl['view']['hosts'] = () => {
    const hosts = admin.hosts()
    const table = new HostTable(hosts)
    return hosts.map((host) => ({
      host: formatHost(host),
      name: host.name,
      service: isDashboard(host) ? undefined : host.service,
      isPaused: table.covering(host).some(({ pause }) => pause !== undefined),
      certificate: admin.certificateOf(host.name),
    }))
  }
  const sites = new SiteWatch({
    clock,
    log,
    deployments,
    projects,
    logs: coordinator.logs,
    hosts: listHosts,
    hasFailures: (host) => coordinator.metrics.traffic.hasFailures(host),
    slowRoutes: () => coordinator.metrics.traffic.slowRoutes(),
    dominantClient: (host) => admin.dominantClient(host),
    cpuUse: (service) => coordinator.metrics.cpuUse(service),
    activity: databases.activity,
    failingRoutes: (host) => admin.failingRoutes(host),
    misses: (host) => admin.misses(host),
    makesCalls: (deployment) => scopes.hasOwnCode(deployment),
  })
  return {
    admin,
    privateGateways: createPrivateGateways(
      {
        clock,
        random,
        log,
        signer,
        membership: node.gossip,
        transport: node.transport,
        authority: gatewayAuthority(ca),
        revocations: ca.revocations,
        buckets: deployedBuckets,
      },
      identity,
    ),
    sites,
    ...createHostSignIns(() => admin, tokenIssuer, identity.cluster),
    checkHost: (host) => admin.check(parseHost(host), AbortSignal.timeout(CHECK_MS_MAX)),
    findings: () =>
      admin
        .formerGateways()
        .filter(({ hasRejoined }) => hasRejoined)
        .map(
          ({ nodeId }): Finding => ({
            id: `gateway/${nodeId}`,
            cause: 'gateway-down',
            severity: 'warning',
            title: `${nodeId} is no longer a gateway`,
            detail: `Its gateway was removed when the node was revoked or removed. The node has rejoined, but clients that DNS sends there get no response.`,
            remedy: `Make it a gateway again: p2p gateways add ${nodeId}. Otherwise, remove its address from DNS and run: p2p gateways remove ${nodeId}`,
            node_id: nodeId,
          }),
        )
        .concat(admin.zones.list().flatMap((zone) => zoneFindings(zone, admin.hosts()))),
    view: {
      gateways: () =>
        admin.gateways().map(({ nodeId }) => ({
          nodeId,
          isDrained: deployments.drains().has(nodeId),
          plan: admin.gatewayState(nodeId).plan,
        })),
      hosts: listHosts,
    },
  }
}

/** @throws {ConfigError} P2P_CONFIG_INVALID if `acme.ca_file` cannot be read */
async function publicAuthority(
  store: ControlStore,
  { caFile, ...options }: NonNullable<NodeConfig['acme']>,
): Promise<PublicAuthority> {
  let ca: string | undefined
  try {
    ca = caFile === undefined ? undefined : Buffer.from(await files.readFile(caFile)).toString()
  } catch (error) {
    const message = `acme.ca_file: cannot read ${caFile}`
    throw new ConfigError('P2P_CONFIG_INVALID', message, { path: caFile }, { cause: error })
  }
  const onDeactivated = (): Promise<void> => deleteAccountKey(store, options.directory)
  return AcmeClient.create(clock, { ...options, ca, onDeactivated }, await loadAccountKey(store, options.directory))
}

/** Adapts the cluster's certificate authority for gateway administration. */
export function gatewayAuthority(ca: CertificateAuthority): GatewayAdminNeeds['authority'] {
  return {
    certify: (subject) => certify(ca, subject),
    isOfCurrentCa: (serial) => ca.isOfCurrentCa(serial),
    onTrustChange: (listener) => ca.onTrustChange(listener),
    revokeGateway: (nodeId) => ca.revokeGateway(nodeId),
    isRevoked: (nodeId) => ca.holder(nodeId)?.revoked_at_ms !== undefined,
    onRevocation: (listener) => ca.revocations.onChange(listener),
  }
}

/** Generates a key and has the cluster CA issue a certificate for it. */
async function certify(ca: CertificateAuthority, subject: CertificateSubject): Promise<OwnCertificate> {
  const { publicKey, privateKey } = await promisify(generateKeyPair)('ec', { namedCurve: 'P-256' })
  const publicKeyDer = publicKey.export({ format: 'der', type: 'spki' })
  const csr = { publicKeyDer, keyFingerprint: createHash('sha256').update(publicKeyDer).digest('hex') }
  const { certificateChainPem, trustPem, record } = await ca.issueServer({
    csr,
    ipAddresses: [],
    ...('name' in subject
      ? { holder: hostHolder(subject.name), dnsNames: [subject.name] }
      : {
          dnsNames: [],
          holder: gatewayHolder(subject.gateway),
          gatewayId: formatGatewayId({ cluster: ca.cluster, nodeId: subject.gateway }),
        }),
  })
  return {
    certificateChainPem,
    trustPem,
    keyPem: privateKey.export({ format: 'pem', type: 'pkcs8' }) as string,
    serial: record.serial,
    issuedAtMs: record.not_before_ms,
    notAfterMs: record.not_after_ms,
  }
}

/**
 * Creates the service that signs users in to protected hosts. The dashboard's sign-in page calls this service directly; gateways call it over
 * RPC.
 */
function createHostSignIns(gatewayAdmin: () => GatewayAdmin, tokens: TokenIssuer, cluster: string) {
  const signIns = new CodedSignIns(
    {
      clock,
      random,
      gatewayAdmin: gatewayAdmin,
      sign: (assertion) => tokens.signAssertion(assertion),
      keys: () => (JSON.parse(tokens.publicKeys()) as { keys: object[] }).keys,
      endSession: (sid, endsMs) => tokens.withdraw([{ id: sid, endsMs }]),
    },
    cluster,
  )
  return { signIns, methods: createSignInMethods(signIns) }
}
