import { principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { Belongings, DeletionRequest, ProjectDeletions } from '../../deploy/contract/project-deletion.ts'
import type { GatewayAdmin } from '../../gateway/contract/gateway-admin.ts'
import { formatHost } from '../../gateway/index.ts'
import type { Previews, PreviewStatus } from '../../pushes/contract/previews.ts'
import type { Proposals } from '../../pushes/contract/proposal.ts'
import type { Repositories } from '../../pushes/contract/repository.ts'
import type { AlertsApi } from '../../telemetry/contract/alert-schemas.ts'
import type { Oidc } from '../oidc/oidc.ts'
import { knownProjects, type Rights, type RightsNeeds } from '../rights/rights.ts'
import { membersOf, tokensOf } from './project-accounts.ts'
import { requireItsPreviews } from './repository-rights.ts'

const PREVIEW_WAIT_MS_MAX = 120_000
const PREVIEW_POLL_MS = 250

/** Only the leader has the optional parts. */
interface BelongingsNeeds extends RightsNeeds {
  clock: Clock
  deletions?: ProjectDeletions
  previews?: Previews
  proposals?: Proposals
  repositories?: Repositories
  gatewayAdmin?: GatewayAdmin
  alerts?: AlertsApi
  oidc?: Pick<Oidc, 'projects'>
}

/**
 * Collects all that is tied to a project's name outside its deploys. Whatever is missing here would pass to the next
 * project with that name.
 * @throws {RpcError} P2P_DEPLOY_UNKNOWN_SERVICE, P2P_DEPLOY_REFUSED, P2P_RPC_ACCESS_DENIED
 */
export function deletionRequest(needs: BelongingsNeeds, rights: Rights, project: string): DeletionRequest {
  const known = knownProjects(needs)
  if (!known.includes(project) && !needs.deletions?.hasRecord(project) && !rights.grant?.owns?.includes(project))
    throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', `There is no project ${project}. List them with: p2p projects`)

  const preview = needs.previews?.list().find(({ runsAs }) => runsAs === project)
  if (preview) {
    const message = `${project} is a preview. Delete it with: p2p previews remove ${preview.project} ${preview.name}`
    throw new RpcError('P2P_DEPLOY_REFUSED', message)
  }

  const by = principalLabel(rights.caller)
  const owners = [...(needs.projects?.owners() ?? [])]
  const services = owners.flatMap(([service, owner]) => (owner === project ? service : []))
  return {
    project,
    by,
    knownProjects: known,
    belongings: [
      ...pushesOf(needs, rights, project),
      ...previewsOf(needs, project, by),
      ...hostsOf(needs, project, services),
      ...alertsOf(needs, project, services),
      ...tokensOf(needs, project, services),
    ],
    access: () => membersOf(needs, rights, project),
  }
}

/** @param list is asked again at the deletion, because stopping the services takes a while */
function belongings<Item>(
  what: string,
  list: () => Item[],
  nameOf: (item: Item) => string,
  remove: (item: Item) => Promise<unknown>,
): Belongings {
  return {
    what,
    names: list().map(nameOf),
    async delete() {
      for (const item of list()) await remove(item)
    },
  }
}

function pushesOf({ repositories, proposals }: BelongingsNeeds, rights: Rights, project: string): Belongings[] {
  if (!repositories || !proposals) return []
  const connected = () => repositories.list().filter(({ name }) => name === project)
  const proposed = () => proposals.list().filter((proposal) => proposal.project === project)
  requireItsPreviews(rights.owned(), connected()[0], 'disconnect the repository')

  return [
    belongings(
      'Repository connection',
      connected,
      ({ url }) => url || 'its stored file',
      () => repositories.remove(project),
    ),
    belongings(
      'Proposals',
      proposed,
      ({ id }) => id,
      ({ id }) => proposals.remove(id),
    ),
  ]
}

function previewsOf({ previews, clock }: BelongingsNeeds, project: string, by: string): Belongings[] {
  if (!previews) return []
  const remaining = (): PreviewStatus[] => previews.list().filter((preview) => preview.project === project)

  const deleteAll = async (): Promise<void> => {
    if (previews.settings().some((settings) => settings.project === project)) await previews.disallow(project)
    for (const { name, state } of remaining()) if (state !== 'removing') await previews.remove(project, name, by)

    const deadlineMs = clock.nowMs() + PREVIEW_WAIT_MS_MAX
    while (remaining().length > 0 && clock.nowMs() < deadlineMs) await delay(clock, PREVIEW_POLL_MS)

    const [left] = remaining()
    if (left) throw new Error(`its preview ${left.name} is still being removed (see p2p previews)`)
  }

  // Those previews would get the data of the next project with this name.
  const isSeed = previews.settings().some((settings) => settings.seed === project && settings.project !== project)
  const refusals = isSeed ? ["another project's previews are seeded from it: ask an admin to change their --seed"] : []
  return [{ what: 'Previews and their data', names: remaining().map(({ name }) => name), refusals, delete: deleteAll }]
}

function hostsOf({ gatewayAdmin }: BelongingsNeeds, project: string, services: readonly string[]): Belongings[] {
  if (!gatewayAdmin) return []
  const { domainGrants } = gatewayAdmin
  const hosts = () =>
    gatewayAdmin
      .hosts()
      .filter((host) => (host.service === undefined ? host.project === project : services.includes(host.service)))
  const grants = () => domainGrants.list().filter((grant) => grant.project === project)

  return [
    belongings('Hosts', hosts, formatHost, (host) => gatewayAdmin.removeHost(host)),
    belongings(
      'Domain grants',
      grants,
      ({ domain }) => domain,
      (grant) => domainGrants.remove(grant),
    ),
  ]
}

function alertsOf({ alerts }: BelongingsNeeds, project: string, services: readonly string[]): Belongings[] {
  if (!alerts) return []
  const targets = () => alerts.list().targets.filter((target) => target.project === project)
  const silences = () => alerts.list().silences.filter(({ service = '' }) => services.includes(service))

  return [
    belongings(
      'Alert targets',
      targets,
      ({ name }) => name,
      ({ name }) => alerts.removeTarget(name),
    ),
    belongings(
      'Silences',
      silences,
      ({ id }) => id,
      ({ id }) => alerts.endSilence(id),
    ),
  ]
}
