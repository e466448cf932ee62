import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { messageOf } from '../../../base/errors.ts'
import { CLOSE_PORTS_COMMAND } from '../../../base/services/open-ports.ts'
import { hasPortRule, socketAccessFix } from '../../../runtime/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { EngineCommand } from '../../../project-file/images/engine-command.ts'
import { type DoctorFinding, ok, problem, warning } from './finding.ts'

const CHECK = 'Containers'
/** The first version of Docker that drops packets from other machines to ports on 127.0.0.1. The node's firewall table does that too. */
export const DOCKER_PROTECTS_LOOPBACK = 28
const COMPOSE_MS_MAX = 20_000

/** Checks that the node can use its container engine. Returns nothing if no engine is configured. */
export async function checkEngine(
  socketPath: string | undefined,
  stateDirectory: string,
  hasRule: () => Promise<boolean> = hasPortRule,
): Promise<DoctorFinding[]> {
  if (socketPath === undefined) return []
  const { probeEngine } = await import('../../../node/index.ts')
  return probeEngine(socketPath).then(
    async ({ name, platform, directory }) => [
      ok(CHECK, `${name} (${platform}) at ${socketPath}`),
      ...checkAccess(socketPath, stateDirectory),
      ...checkInstallation(name, directory, await hasRule()),
    ],
    (error: unknown) => [
      problem(CHECK, messageOf(error), `check the engine with: docker --host unix://${socketPath} version`),
    ],
  )
}

/** Root reaches every socket, so this asks as the user who owns the node's state. */
function checkAccess(socketPath: string, stateDirectory: string): DoctorFinding[] {
  if (process.getuid?.() !== 0) return []
  const { uid = 0, gid } = statSync(stateDirectory, { throwIfNoEntry: false }) ?? {}
  if (uid === 0) return []
  const user = [`--reuid=${uid}`, `--regid=${gid}`, '--init-groups']
  const { status, stderr } = spawnSync('setpriv', [...user, 'test', '-w', socketPath], { encoding: 'utf8' })
  if (status === 0) return []
  if (status === 1 && stderr === '')
    return [problem(CHECK, `the node's user (${uid}) may not use ${socketPath}`, socketAccessFix(socketPath))]
  return [warning(CHECK, `cannot tell whether the node's user may use ${socketPath}`, 'run p2p doctor as that user')]
}

function checkInstallation(name: string, directory: string, hasRule: boolean): DoctorFinding[] {
  const findings: DoctorFinding[] = []
  if (directory.startsWith('/var/snap/')) {
    const detail =
      'the Docker snap cannot start containers with no-new-privileges, which is the default outside Compose files'
    findings.push(problem(CHECK, detail, "replace the snap with your distribution's or Docker's own packages"))
  }
  if (!hasRule && Number(/^Docker (\d+)/.exec(name)?.[1]) < DOCKER_PROTECTS_LOOPBACK) {
    const detail = `with ${name}, machines in the same local network can reach ports that are published on 127.0.0.1`
    const remedy = `upgrade to Docker ${DOCKER_PROTECTS_LOOPBACK} or later, or install nftables and run: ${CLOSE_PORTS_COMMAND}`
    findings.push(warning(CHECK, detail, remedy))
  }
  return findings
}

/** Warns if this machine has a Compose that `p2p deploy` cannot use. Most machines need none. */
export async function checkCompose(cli: CliContext): Promise<DoctorFinding[]> {
  const found = await EngineCommand.find(cli, AbortSignal.timeout(COMPOSE_MS_MAX))
    .then((engine) => engine.composeProblem())
    .catch(() => undefined)
  return found?.isInstalled ? [warning('Compose', found.cause, found.fix)] : []
}
