import { messageOf } from '../../../base/errors.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { firstForeignFile, planInstall, requireReadable } from '../system-service/install-plan.ts'
import type { SystemServiceManager, SystemServiceState } from '../system-service/service-manager.ts'
import { type DoctorFinding, ok, problem, warning } from './finding.ts'

const LOG_LINES = 10

/** Checks that the system service is running. If the service has failed, the finding includes its last log lines. */
export function checkService(
  manager: Pick<SystemServiceManager, 'name' | 'logCommand' | 'lastLogLines'>,
  {
    state,
    isRunning,
    isEnabled,
    configurationFile,
  }: Pick<SystemServiceState, 'state' | 'isRunning' | 'isEnabled' | 'configurationFile'>,
): DoctorFinding {
  const check = 'System service'
  const install = `sudo p2p service install --config ${configurationFile ?? 'FILE'}`
  if (isRunning) return ok(check, `the node is running under ${manager.name}`)
  if (state === 'inactive' && !isEnabled) return warning(check, 'installed, but neither running nor enabled', install)
  const lines = manager.lastLogLines(LOG_LINES)
  const log =
    lines.length > 0 ? `Its last log lines:\n${lines.join('\n')}` : 'Its log is empty or readable only by root'
  const detail = `the node is not running: ${manager.name} reports "${state}". ${log}`
  return problem(check, detail, `fix the cause (full log: ${manager.logCommand}), then start the node: ${install}`)
}

/**
 * Checks that the system service's user can access the node's files. When the other checks run as root, they cannot detect missing access.
 * This check requires root.
 */
export function checkServiceUser(config: NodeConfig, file: string, user: string): DoctorFinding {
  const check = 'Service user'
  const remedy = `sudo p2p service install --config ${file} --user ${user}`
  const plan = planInstall(config, file, user)
  try {
    requireReadable(plan, config)
  } catch (error) {
    return problem(check, messageOf(error), remedy)
  }
  const foreign = plan.handOver.map(({ path }) => path)
  if (foreign.length === 0) return ok(check, `${user} can access the node's files`)
  const first = plan.user.ids && firstForeignFile(config.stateDirectory, plan.user.ids.uid)
  const places = `${foreign.join(', ')}${first && first !== config.stateDirectory ? `, such as ${first}` : ''}`
  return problem(check, `the service runs as ${user}, which does not own everything in ${places}`, remedy)
}
