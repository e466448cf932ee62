import { dataNamed, riskLines } from '../../machines/contract/data-risks.ts'
import type { ServiceBackups } from '../../backups/contract/service-backups.ts'
import { earlierBackupsText } from '../../backups/contract/backup-progress.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { addressForDns } from '../../base/net/private-address.ts'
import { pageFailure } from '../../base/services/pages.ts'
import { unstyled } from '../../base/text/plain.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import { pageLines } from '../../deploy/contract/text/page-lines.ts'
import { additionsOf } from '../../deploy/contract/text/plan-additions.ts'
import type { GatewayAdmin, Host } from '../../gateway/contract/gateway-admin.ts'
import { addressLine, dnsAdvice, loginWarnings, NO_GATEWAY } from '../../gateway/contract/host-lines.ts'
import type { Zones } from '../../gateway/contract/zones.ts'
import { formatHost } from '../../gateway/index.ts'
import type { PlannedPush } from '../../pushes/contract/push-account.ts'
import type { PushSummary } from '../../pushes/coordinator/repositories/watcher-needs.ts'
import { parseHostPort } from '../../transport/index.ts'
import type { NodeCheck } from '../../machines/contract/node-check.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'

/** Enough for an error message and its stack. */
const JOB_LINES_MAX = 20

interface SummaryNeeds {
  membership: Membership
  projects: Pick<Projects, 'servicesOf'>
  deployments: Pick<Orchestrator, 'list'>
  serviceBackups: Pick<ServiceBackups, 'list'>
  gatewayAdmin: Pick<GatewayAdmin, 'hosts' | 'gateways' | 'certificateOf'>
  nodeCheck: Pick<NodeCheck, 'ofProject' | 'dataSafety'>
  zones: Pick<Zones, 'list'>
  logs: ControlPlaneNeeds['coordinator']['logs']
}

/** Ends a push's log with the facts that end the output of `p2p deploy`. */
export function createPushSummary(needs: SummaryNeeds): PushSummary {
  return {
    ofOperation: (operation) => operationText(needs, operation),
    ofProject: (project, planned) => (planned ? adviceText(needs, planned) : '') + siteText(needs, project),
  }
}

async function operationText({ logs, nodeCheck }: SummaryNeeds, operation: OperationStatus): Promise<string> {
  const { state, steps, message, atMs: sinceMs } = operation
  const lines: string[] = []

  // A step that fails after its rollout has succeeded ran a one-off job.
  const failedJobs = steps.filter((step) => step.state === 'failed' && step.rollout?.state === 'succeeded')
  for (const service of failedJobs.flatMap((step) => step.service ?? [])) {
    const page = await logs.query({ service, sinceMs }, { limit: JOB_LINES_MAX }).catch(() => undefined)
    lines.push(...(page?.lines.toReversed().map((line) => line.message) ?? []))
  }

  lines.push(...steps.flatMap(({ rollout }) => rollout?.warnings ?? []).map((text) => `warning: ${text}`))

  const isDone = state === 'succeeded' && !steps.some(({ rollout }) => pageFailure(rollout?.pages))
  if (message !== undefined) lines.push(isDone ? `Done: ${message}` : message)

  const loss = isDone ? await nodeCheck.ofProject(operation.subject) : undefined
  if (loss) lines.push(loss.text)
  return lines.join('\n')
}

function siteText({ projects, deployments, gatewayAdmin }: SummaryNeeds, project: string): string {
  // A bucket has no page to open.
  const apps = deployments.list(projects.servicesOf(project)).filter(({ deployment }) => !deployment.bucket)
  const services = apps.map(({ deployment }) => deployment.service)
  const [gateway] = gatewayAdmin.gateways()

  const hosts = gatewayAdmin.hosts().filter(({ service = '' }) => services.includes(service))
  const addresses = hosts.map((host) => {
    const isSecure = host.login !== undefined || gatewayAdmin.certificateOf(host.name)?.isPublic === true
    return addressLine(formatHost(host), isSecure, gateway)
  })

  const checked = apps.map(({ deployment: { service }, pages }) => ({ service, pages }))
  return addresses.join('') + pageLines(checked, unstyled)
}

function adviceText(needs: SummaryNeeds, { request, plan }: PlannedPush): string {
  const { addsData, routed, withNewAccess } = additionsOf(toSnakeCase(plan.services))
  const hosts = needs.gatewayAdmin.hosts()

  const added = hosts.filter(({ service = '' }) => routed.includes(service))
  const ofBackups = addsData && !request.preview ? backupLines(needs, request.project) : []
  const lines = [
    ...ofBackups,
    ...added.map((host) => `${formatHost(host)} routes to ${host.service}`),
    ...dnsLines(needs, added),
  ]

  const rules = hosts.map((host) => ({ ...host, host: formatHost(host), has_password: Boolean(host.passwordHash) }))
  return lines.map((line) => `${line}\n`).join('') + loginWarnings(rules, withNewAccess)
}

function backupLines({ serviceBackups, nodeCheck }: SummaryNeeds, project: string): string[] {
  const directories = serviceBackups.list().filter((each) => each.project === project)
  const ofDefaults = directories
    .filter((each) => each.is_default)
    .map(({ name, has_unrestored: hasUnrestored }) =>
      hasUnrestored ? earlierBackupsText(name) : `${name} gets the default backups. Check them with: p2p backups`,
    )
  return [...ofDefaults, ...riskLines(dataNamed(nodeCheck.dataSafety(), project), ['no-backup'])]
}

function dnsLines({ gatewayAdmin, zones, membership }: SummaryNeeds, hosts: readonly Host[]): string[] {
  const gateways = gatewayAdmin.gateways()
  if (hosts.length === 0) return []
  if (gateways.length === 0) return [NO_GATEWAY]

  const records = zones.list().flatMap(({ names }) => names)
  const managed = hosts.flatMap((host) => records.find(({ name }) => name === host.name) ?? [])
  const warnings = [...new Set(managed.flatMap(({ problem }) => (problem ? `warning: ${problem}` : [])))]
  if (managed.length === hosts.length) return warnings.length > 0 ? warnings : ['DNS records are managed automatically']

  const addresses = gateways.flatMap(({ nodeId }) => {
    const advertised = membership.get(nodeId)?.record.addresses ?? []
    return addressForDns(advertised.flatMap((address) => parseHostPort(address)?.host ?? [])) ?? []
  })
  const isBehindProxy = gateways.every(
    ({ trustedProxies, proxyProtocol }) => trustedProxies.length > 0 || proxyProtocol,
  )
  return [...warnings, ...(addresses.length > 0 ? dnsAdvice(addresses, isBehindProxy) : [])]
}
