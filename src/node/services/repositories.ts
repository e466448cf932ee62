import { abilitiesOf } from '../../base/cluster/node-abilities.ts'
import { openPushAccount } from '../../access/projects/push-accounts.ts'
import { ClusterRepositories } from '../../pushes/coordinator/repositories/cluster-repositories.ts'
import { findForge, sendCommitStatus } from '../../pushes/coordinator/repositories/forge.ts'
import { forgeChecks } from '../../pushes/coordinator/repositories/forge-checks.ts'
import { listBranches } from '../../pushes/coordinator/repositories/git-remote.ts'
import { runPushJob } from '../../pushes/coordinator/jobs/push-job.ts'
import type { GatewayControl } from '../gateway/gateway-control.ts'
import { dashboardOrigin, httpsPortOf } from '../../gateway/index.ts'
import { diskFacts, systemClock as clock, systemRandom as random } from '../../platform/index.ts'
import type { ExternalHosts } from '../../base/net/external-hosts.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import { formatHostPort } from '../../transport/index.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { NodeOptions } from '../options.ts'
import { pushClient } from '../../platform/release-files.ts'
import type { Orchestration } from './orchestration.ts'
import { createPushSummary } from './push-summary.ts'
import { repositoryProblems } from './repository-problems.ts'

/** Creates the component that deploys pushes, and the detector of its problems. Leader only. */
export function createRepositories(
  {
    node,
    coordinator: { checkouts: directory, logs },
    authority: { ca, recovery, people },
    term,
    external,
  }: ControlPlaneNeeds & { external: ExternalHosts },
  { admin, pushVariables }: Orchestration,
  { admin: gateways, sites }: Pick<GatewayControl, 'admin' | 'sites'>,
  { config, log }: NodeOptions,
): { repositories: ClusterRepositories; findings: () => Finding[] } {
  const connection = (): Record<string, string> => {
    // A node behind NAT may be unable to reach the address that it advertises.
    const address = { '0.0.0.0': '127.0.0.1', '::': '127.0.0.1' }[config.bindAddress] ?? config.bindAddress
    const url = `https://${formatHostPort(address, node.transport.address().port)}`
    return { P2P_URL: url, P2P_FINGERPRINT: ca.trust.ca_fingerprint }
  }
  const jobNeeds = { clock, nodeId: config.nodeId, host: node.services.host, connection, disk: diskFacts, directory }
  const { projects, operations, previews, databases } = admin
  const cluster = {
    ...admin,
    clock,
    random,
    people,
    membership: node.gossip,
    gatewayAdmin: gateways,
    zones: gateways.zones,
  }

  const repositories: ClusterRepositories = new ClusterRepositories({
    clock,
    random,
    recovery,
    projects,
    operations,
    previews,
    pushVariables,
    external,
    members: () => people.admin.projectsByMember(),
    sourceOrigin: admin.sourceOrigin,
    listBranches,
    findForge,
    sendCommitStatus,
    checks: forgeChecks,
    siteFailure: (project) => sites.failureOf(projects.servicesOf(project)),
    log: log.child('Repositories'),
    store: term.store,
    runJob: (job) => runPushJob({ ...jobNeeds, client: pushClient() }, job),
    openAccount: (...target) => openPushAccount({ ...cluster, repositories, audit: node.audit }, ...target),
    summary: createPushSummary({ ...cluster, logs }),
    publicUrl: () => dashboardOrigin(gateways) ?? node.publicUrl(),
    proposalDefaults: () => ({
      domain: gateways.defaultDomain(),
      databaseVersions: databases.suggestedVersions(),
      nodes: abilitiesOf(node.gossip.members().flatMap(({ status, record }) => (status === 'left' ? [] : record))),
    }),
    hostUrl(host) {
      const [gateway] = gateways.gateways()
      return `https://${host.replace(/(?=\/|$)/, gateway ? httpsPortOf(gateway) : '')}`
    },
    nodes: () =>
      node.gossip.members().map(({ status, record: { nodeId, lacksSandbox } }) => ({ nodeId, status, lacksSandbox })),
  })
  return { repositories, findings: () => repositoryProblems(repositories, clock.wallMs()) }
}
