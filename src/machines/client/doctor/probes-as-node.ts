/* Runs the probes in a process like the node's. Root would pass them where the node fails, because AppArmor and the kernel exempt it. */
import { statSync } from 'node:fs'
import { messageOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { runChild, tryChild } from '../../../platform/os/index.ts'
import { APPARMOR_REMEDY, profilesOf } from '../../../runtime/index.ts'
import { needsProfile } from '../system-service/apparmor-profile.ts'
import { ownCommand } from '../system-service/install-plan.ts'
import { findUser, identityOf } from '../system-service/machine-user.ts'
import type { SystemServiceState } from '../system-service/service-manager.ts'
import { PROFILE_NAME, SERVICE_NAME } from '../system-service/systemd-unit.ts'
import { type DoctorFinding, parseFindings, warning } from './finding.ts'
import { runProbes } from './probe-checks.ts'

const PROBES_S_MAX = 120
/** The settings of a unit that decide what its processes may do. `Environment=` is left out, because it may hold secrets. */
const RESTRICTIONS =
  /^(?:User|Group|SupplementaryGroups|EnvironmentFile|AppArmorProfile|NoNewPrivileges|\w*Capabilit\w+|\w+Paths|(?:Protect|Private|Lock|SystemCall|MemoryDeny)\w+|Restrict\w+)=.*/gm

/** The node to try. */
export interface ProbeTarget {
  /** With the absolute path of its file. */
  node: { file: string; config: NodeConfig } | undefined
  /** Set if it runs as the systemd service. */
  service: SystemServiceState | undefined
}

/** Runs the probes as the node's user, and with the label and restrictions of its service. A probe that cannot run is a warning. */
export async function runProbesAsNode(
  cli: Pick<CliContext, 'platform'>,
  { node, service }: ProbeTarget,
): Promise<DoctorFinding[]> {
  const isRoot = cli.platform === 'linux' && process.getuid?.() === 0
  if (service && !isRoot) return [notTried("only root can start a process like the node's", 'sudo p2p doctor')]

  const owner = isRoot && node ? statSync(node.config.stateDirectory, { throwIfNoEntry: false })?.uid : undefined
  if (!service && !owner) return runProbes(cli.platform, node?.config)

  try {
    const prefix = service ? await likeService() : ['setpriv', ...identityOf(findUser(owner as number)), '--']
    const findings = await runElsewhere(prefix, node?.file)
    return [...findings, ...checkRunningLabel(service?.pid)]
  } catch (error) {
    return [notTried(messageOf(error), "make sure that the node's user can run this p2p and read the config file")]
  }
}

/** Returns a command prefix that starts a temporary unit with the service's settings, including those of its drop-ins. */
async function likeService(): Promise<string[]> {
  const { stdout: unit } = await runChild('systemctl', ['cat', `${SERVICE_NAME}.service`])
  const settings = [...(unit.match(RESTRICTIONS) ?? []), `RuntimeMaxSec=${PROBES_S_MAX}`]
  const properties = settings.map((setting) => `--property=${setting.replaceAll('%%', '%')}`)
  return ['systemd-run', '--quiet', '--wait', '--pipe', '--collect', ...properties, '--']
}

/** @throws with the last line of the command's errors, if it reports no findings */
async function runElsewhere(prefix: readonly string[], file: string | undefined): Promise<DoctorFinding[]> {
  const flags = ['--trials-here', '--output', 'json', ...(file === undefined ? [] : ['--config', file])]
  const [command = '', ...args] = [...prefix, ...ownCommand(), 'doctor', ...flags]
  const options = { cwd: '/', input: '', timeout: PROBES_S_MAX * 1_000 }
  const { error, stdout, stderr } = await tryChild(command, args, options)

  const findings = parseFindings(stdout)
  if (findings) return findings

  const lastLine = stderr.trim().split('\n').at(-1)
  throw new Error(lastLine || `${command} exited with ${error?.code ?? 'no result'}`)
}

/** The probes get the profile as it is now. A node that started before it was loaded does not have it. */
function checkRunningLabel(pid: number | undefined): DoctorFinding[] {
  if (pid === undefined || !needsProfile() || profilesOf(pid).includes(PROFILE_NAME)) return []
  return [warning('AppArmor', `the node has started without the profile ${PROFILE_NAME}`, APPARMOR_REMEDY)]
}

function notTried(reason: string, remedy: string): DoctorFinding {
  return warning('Trials', `sandboxes, overlays and containers were not tried: ${reason}`, remedy)
}
