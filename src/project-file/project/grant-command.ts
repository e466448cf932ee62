import type { ApiProjectPlan } from '../../api/types.ts'
import { PRIVILEGE } from '../../base/services/privileges.ts'
import { commandLine } from '../../client/run-tool.ts'
import type { ProjectFileService } from './project.ts'

/**
 * Replaces the `--grant` flag in each refusal of a Compose file with one command. The flag replaces the grants of every service, so the
 * command also lists those of the services that were not refused.
 * @param argv the command that was refused
 */
export function withGrantCommand(
  plan: ApiProjectPlan,
  members: readonly Pick<ProjectFileService, 'grants'>[],
  argv: readonly string[],
): { plan: ApiProjectPlan; advice: string } {
  const refused = plan.services.flatMap(({ refusals }) => refusals.flatMap(({ grant }) => grant ?? []))
  if (refused.length === 0 || !members.some(({ grants }) => grants)) return { plan, advice: '' }
  const all = [...new Set([...members.flatMap(({ grants }) => grants ?? []), ...refused])]
  const others = argv.filter((word, at) => !/^--grant(?:=|$)/.test(word) && argv[at - 1] !== '--grant')
  const command = commandLine(['p2p', ...others, '--grant', all.join(',')])
  const who = refused.some((grant) => PRIVILEGE.test(grant)) ? ' as an admin' : ''
  const services = plan.services.map((each) => ({
    ...each,
    refusals: each.refusals.map((refusal) => ({ ...refusal, message: refusal.problem ?? refusal.message })),
  }))
  return { plan: { ...plan, services }, advice: `To grant all these permissions, run${who}: ${command}` }
}
