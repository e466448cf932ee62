import { RpcError } from '../../base/errors.ts'
import type { SilenceWire, AlertsApi } from '../../telemetry/contract/alert-schemas.ts'
import type { Rights } from '../rights/rights.ts'
import { coversSilence, type Sources } from '../rights/visible-sources.ts'

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED if a member's choice could match an alert of another project */
export function requireOwnAlerts(
  needs: Pick<Sources, 'alerts'>,
  rights: Rights,
  choice: Pick<SilenceWire, 'service' | 'alert_id'> = {},
): void {
  const permit = rights.own()
  if (coversSilence(needs, rights, permit, choice)) return
  throw permit.denial('can handle only the alerts there. Name one of those alerts or services')
}

/** Returns the targets that a name may mean for the caller. An owner may omit the project. Without a name, those of the caller's own level. */
export function targetsNamed(alerts: Pick<AlertsApi, 'list'>, rights: Rights, name: string | undefined): string[] {
  const { hasProject } = rights.owned()
  const all = alerts.list().targets.filter(({ project }) => !rights.isMember || hasProject(project))
  if (name === undefined) return all.flatMap((each) => (rights.isMember || each.project === undefined ? each.name : []))
  const found = all.filter((each) => each.name === name || (rights.isMember && each.name === `${each.project}/${name}`))
  if (found.length === 1) return found.map((each) => each.name)
  throw new RpcError('P2P_HTTP_NOT_FOUND', `Notification target "${name}" not found. Use a name from: p2p alerts`)
}
